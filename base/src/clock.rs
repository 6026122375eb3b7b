//! The only place that reads a clock.

mod timer;

use std::future::Future;
use std::io;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep_until};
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

/// Waits for `period` at most, until an instant that all callers with this period have in common. To wake the process
/// costs more than most routine looks do, so they share that.
pub async fn tick(period: Duration) {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    let (first, now) = (*FIRST, Instant::now());
    let passed = (now - first).as_nanos().checked_rem(period.as_nanos());
    let passed = passed.and_then(|it| u64::try_from(it).ok());
    sleep_until(now + period - Duration::from_nanos(passed.unwrap_or_default())).await;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ticks_that_begin_apart_end_together() {
        let period = Duration::from_secs(1);
        tick(period).await;
        let begun = Instant::now();
        let after = async |delay| {
            tokio::time::sleep(delay).await;
            tick(period).await;
            begun.elapsed()
        };
        let ends = tokio::join!(after(Duration::ZERO), after(period / 3));
        assert_eq!(ends, (period, period));
    }
}
