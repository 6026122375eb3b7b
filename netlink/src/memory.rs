//! Applier: locks pages of this process in RAM with mlock(2).
//!
//! The call needs `unsafe`, so it lives in this crate: the daemon's crate has no unsafe code.

use std::io;
use std::ops::Range;

/// Faults in the pages of this address range and locks them in RAM. Child processes do not inherit
/// the lock.
///
/// # Errors
///
/// Fails if the range is not mapped, or `RLIMIT_MEMLOCK` is too low.
#[expect(unsafe_code, reason = "every binding of mlock takes a pointer")]
pub fn lock_in_memory(addresses: Range<usize>) -> io::Result<()> {
    let start = std::ptr::without_provenance(addresses.start);
    // SAFETY: the kernel checks the range, and changes neither its content nor its mapping.
    match unsafe { libc::mlock(start, addresses.len()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
