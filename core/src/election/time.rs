//! Pure: the election's own type for instants.

use core::fmt;
use core::ops::{Add, Sub};
use core::time::Duration;

/// An instant, as the time since boot, including time spent suspended (`CLOCK_BOOTTIME`).
///
/// Unlike `std::time::Instant`, it can be constructed in a test, printed in a trace and skewed in a
/// simulation. Only the difference between two instants of the same host is meaningful.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(Duration);

impl Timestamp {
    /// The instant of boot.
    pub const ZERO: Self = Self(Duration::ZERO);

    /// Returns the instant `since_boot` after boot.
    pub const fn from_boot(since_boot: Duration) -> Self {
        Self(since_boot)
    }

    /// Returns the sequence number for a datagram that is sent at this instant. The number is the
    /// microseconds since boot, so it keeps increasing across restarts of the process.
    pub fn sequence(self) -> u64 {
        self.since_boot().as_micros().try_into().unwrap_or(u64::MAX)
    }

    /// Returns the instant at which a datagram with this sequence number was sent by this host.
    pub const fn from_sequence(sequence: u64) -> Self {
        Self(Duration::from_micros(sequence))
    }

    /// Returns the time since boot.
    pub const fn since_boot(self) -> Duration {
        self.0
    }

    /// Returns how long after `earlier` this instant is, or zero if it is not after it.
    pub const fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the instant `duration` before this one, but never one before boot.
    pub const fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl Sub<Self> for Timestamp {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.since(earlier)
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3}s", self.0.as_secs_f64())
    }
}
