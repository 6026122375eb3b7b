//! Applier: the settings of the C library's allocator. They are here because the daemon has no unsafe code.

/// Keeps the heap from growing by its holes (mallopt(3)). Call it before threads start.
///
/// - Large blocks go back to the kernel when they are freed. glibc does so at first, but raises its limit to the
///   largest block that was ever freed, unless one was set. Long answers then leave ever more holes.
/// - All threads share one heap. With one each, what a thread has freed is of no use to the others, and each heap
///   grows to the most that its thread has ever needed.
pub fn keep_small() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "nix does not have mallopt")]
    // SAFETY: the arguments are numbers: glibc's own default for the first setting, and the least for the second.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 128 * 1024);
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}
