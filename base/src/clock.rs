//! Access to the system's clocks. Other code reads the time through this module.

mod timer;

use std::future::Future;
use std::io;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep_until};
use vip_core::election::time::Timestamp;

use self::timer::Timer;

/// A source of the current time, with a timer on the same clock.
pub trait Clock: Send {
    /// Returns the time since boot, including time spent suspended.
    fn now(&self) -> Timestamp;

    /// Returns the wall-clock time, for display only. No decision may depend on it, because it can
    /// jump.
    fn time_of_day(&self) -> SystemTime {
        SystemTime::now()
    }

    /// Waits until `at`. Cancel safe. Only one wait is possible at a time.
    fn sleep_until(&mut self, at: Timestamp) -> impl Future<Output = ()> + Send;
}

/// Returns the time since boot, including time spent suspended.
pub fn now() -> Timestamp {
    // `CLOCK_BOOTTIME` exists since Linux 2.6.39. Should reading it fail, the maximum time is the
    // safe fallback, because every lease then appears expired.
    let since_boot = nix::time::clock_gettime(nix::time::ClockId::CLOCK_BOOTTIME)
        .map_or(Duration::MAX, Duration::from);
    Timestamp::from_boot(since_boot)
}

/// Returns the wall-clock time since the Unix epoch. Hosts use it to stagger their work, but only
/// where clock skew is harmless.
pub fn since_epoch() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Returns the CPU time that the current thread has used.
pub fn thread_cpu_time() -> Duration {
    let clock = nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID;
    nix::time::clock_gettime(clock).map_or(Duration::ZERO, Duration::from)
}

/// Sleeps until the next tick of a process-wide schedule that ticks every `period`. All callers
/// with the same period therefore wake together. This saves CPU, because waking the process costs
/// more than most periodic checks do.
pub async fn tick(period: Duration) {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    let (first, now) = (*FIRST, Instant::now());
    let passed = (now - first).as_nanos().checked_rem(period.as_nanos());
    let passed = passed.and_then(|nanos| u64::try_from(nanos).ok());
    sleep_until(now + period - Duration::from_nanos(passed.unwrap_or_default())).await;
}

/// A clock and timer based on `CLOCK_BOOTTIME`. Clones share the timer.
///
/// tokio's timers do not advance while the host is suspended. With them, a leader that resumes from
/// suspend would keep acting on a lease that expired long ago. This timer fires immediately on
/// resume.
#[derive(Clone, Debug)]
pub struct BootClock {
    timer: Timer,
}

impl BootClock {
    /// Creates the clock and its timer on the current tokio runtime.
    ///
    /// # Errors
    ///
    /// Fails if the `timerfd` cannot be created.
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
    async fn ticks_with_same_period_wake_at_same_instant() {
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
