//! The only place that reads a clock.

mod timer;

use std::future::Future;
use std::io;
use std::time::{Duration, SystemTime};

use vip_core::election::time::Timestamp;

use self::timer::Timer;

/// Reads the time, and waits for an instant.
pub trait Clock: Send {
    /// Returns the time since boot, including time spent suspended.
    fn now(&self) -> Timestamp;

    /// Returns the time of day, for display only. Nothing depends on it, because it may jump.
    fn time_of_day(&self) -> SystemTime {
        SystemTime::now()
    }

    /// Waits until `at`. Cancel safe. Only one wait is possible at a time.
    fn sleep_until(&mut self, at: Timestamp) -> impl Future<Output = ()> + Send;
}

/// Returns the time since boot, including time spent suspended.
pub fn now() -> Timestamp {
    // Every kernel since 2.6.39 has this clock. If reading it failed, an instant after the end of
    // every lease would be the safe answer.
    let since_boot = nix::time::clock_gettime(nix::time::ClockId::CLOCK_BOOTTIME)
        .map_or(Duration::MAX, Duration::from);
    Timestamp::from_boot(since_boot)
}

/// Returns the time of day, by which hosts take turns where a mistake does no harm.
pub fn since_epoch() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Returns how much processor time this thread has used.
pub fn worked() -> Duration {
    let clock = nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID;
    nix::time::clock_gettime(clock).map_or(Duration::ZERO, Duration::from)
}

/// Reads `CLOCK_BOOTTIME`, and has a timer on the same clock. Clones share the timer.
///
/// The timers of the tokio runtime stand still while the host is suspended. With them, a leader
/// that wakes up would act for the rest of a lease that has long ended. This timer fires at once
/// when the host wakes up.
#[derive(Clone, Debug)]
pub struct BootClock {
    timer: Timer,
}

impl BootClock {
    /// Opens a timer on the current runtime.
    ///
    /// # Errors
    ///
    /// When the kernel has no timer left for this process.
    pub fn open() -> io::Result<Self> {
        let timer = Timer::open()?;
        Ok(Self { timer })
    }
}

impl Clock for BootClock {
    fn now(&self) -> Timestamp {
        now()
    }

    async fn sleep_until(&mut self, at: Timestamp) {
        if at > now() {
            self.timer.until(at).await;
        }
    }
}
