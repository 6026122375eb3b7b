//! Reads the clock that the kernel uses for the timestamps of addresses.

use nix::time::{ClockId, clock_getres};

/// Returns the current time on the clock with which the kernel timestamps IP addresses, in
/// hundredths of a second (`cstamp_delta`).
///
/// That clock is based on jiffies. `CLOCK_MONOTONIC` cannot replace it, because it differs by
/// tenths of a second, and by any amount in a time namespace.
#[expect(unsafe_code, reason = "nix does not have times(2)")]
pub(crate) fn now() -> Option<u32> {
    let tick = clock_getres(ClockId::CLOCK_MONOTONIC_COARSE).ok()?;
    let tick = u64::try_from(tick.tv_nsec()).ok()?;
    // Compute the counter's value at boot, in hundredths of a second. It is not zero: the kernel
    // starts jiffies five minutes before their 32-bit overflow (`INITIAL_JIFFIES`).
    let at_boot = ((tick << 32) / 10_000_000).checked_sub(300 * 100)?;
    // SAFETY: Linux allows a null pointer here, and then writes nothing.
    let count = unsafe { libc::times(std::ptr::null_mut()) };
    Some((count as u32).wrapping_sub(at_boot as u32))
}
