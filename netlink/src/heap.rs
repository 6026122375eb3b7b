//! Applier: the one setting of the C library's allocator. It is here because the daemon has no unsafe code.

/// Makes large blocks of memory go back to the kernel when they are freed. Call it before threads start.
///
/// glibc does so at first, but raises its limit to the largest block that was ever freed, unless one was set
/// (mallopt(3)). Long answers then come from the heaps of the threads, and leave ever more holes there.
pub fn return_large_blocks() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "nix does not have mallopt")]
    // SAFETY: the arguments are two numbers, the second one glibc's own default.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 128 * 1024);
    }
}
