//! Applier: tunes the C library's memory allocator with mallopt(3). That needs unsafe code, which
//! the daemon's own crate does not contain, so the module is here.
//!
//! Apply the settings before starting any threads. [`trim`] may be called at any time.

/// Makes the allocator return large blocks to the kernel when they are freed.
///
/// glibc does that for blocks above its mmap threshold. By default, it raises the threshold to the
/// size of the largest block ever freed. Large response buffers would then end up on the heap and
/// fragment it, so this sets a constant threshold.
pub fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    set(libc::M_MMAP_THRESHOLD, 128 * 1024);
}

/// Makes all threads share one malloc arena.
///
/// With one arena per thread, freed memory cannot be reused by other threads, and each arena grows
/// to its thread's peak usage. The cost is that a thread may have to wait for a descheduled thread
/// that holds the arena's lock.
pub fn share_among_threads() {
    #[cfg(target_env = "gnu")]
    set(libc::M_ARENA_MAX, 1);
}

/// Returns free pages from anywhere in the heap to the kernel; by default, glibc only returns those
/// at the top. Other threads cannot allocate meanwhile.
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
