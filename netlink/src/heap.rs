//! Applier: the settings of the C library's allocator (mallopt(3)). They are here because the daemon has no unsafe
//! code. Make them before threads start; [`trim`] may be called at any time.

/// Makes large blocks of memory go back to the kernel when they are freed.
///
/// glibc does so at first, but raises its limit to the largest block that was ever freed, unless one was set.
/// Long answers then come from the heap, and leave ever more holes there.
pub fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    set(libc::M_MMAP_THRESHOLD, 128 * 1024);
}

/// Makes all threads share one heap.
///
/// With one each, what a thread has freed is of no use to the others, and each heap grows to the most that its
/// thread has ever needed. The price is that a thread may have to wait for another one that is not running.
pub fn share_among_threads() {
    #[cfg(target_env = "gnu")]
    set(libc::M_ARENA_MAX, 1);
}

/// Gives the free pages inside the heap back to the kernel. By itself, glibc only returns those at its end. No
/// other thread can use the heap meanwhile.
#[cfg_attr(
    target_env = "gnu",
    expect(unsafe_code, reason = "nix does not have malloc_trim")
)]
pub fn trim() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the argument is a number, and only memory that is free is given back.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "nix does not have mallopt")]
fn set(parameter: libc::c_int, value: libc::c_int) {
    // SAFETY: the arguments are two numbers, which glibc checks.
    unsafe { libc::mallopt(parameter, value) };
}
