//! Pure: a host's clock, which starts at boot and runs at its own rate.

use std::time::Duration;

use vip_core::election::time::Timestamp;

/// Converts between the clock of one host and true time, which only the simulation knows.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    booted: Duration,
    reads_at_boot: Duration,
    drift_ppm: i64,
}

impl Clock {
    /// Returns a clock that shows `reads` at the true time `booted`, and runs fast by `drift_ppm`
    /// parts per million (slow if negative).
    pub const fn new(booted: Duration, reads: Duration, drift_ppm: i64) -> Self {
        Self {
            booted,
            reads_at_boot: reads,
            drift_ppm,
        }
    }

    /// Returns the same clock after a reboot at true time `booted`.
    #[must_use]
    pub const fn rebooted(self, booted: Duration) -> Self {
        Self::new(booted, Duration::from_secs(1), self.drift_ppm)
    }

    /// Reads the clock at true time `at`.
    pub fn read(&self, at: Duration) -> Timestamp {
        let elapsed = nanos(at.saturating_sub(self.booted));
        let elapsed = elapsed + elapsed * self.drift_ppm / 1_000_000;
        Timestamp::from_boot(self.reads_at_boot + from_nanos(elapsed))
    }

    /// Returns the first true time at which the clock reads `at` or more.
    pub fn when(&self, at: Timestamp) -> Duration {
        let elapsed = nanos(at.since_boot().saturating_sub(self.reads_at_boot));
        let mut when = self.booted + from_nanos(self.lengthened(elapsed));
        while self.read(when) < at {
            when += Duration::from_nanos(1);
        }
        when
    }

    /// Returns how much true time passes while this clock advances by `local`.
    pub fn lasts(&self, local: Duration) -> Duration {
        from_nanos(self.lengthened(nanos(local)))
    }

    fn lengthened(&self, elapsed: i64) -> i64 {
        // Divide in two steps, so that no multiplication overflows.
        let rate = 1_000_000 + self.drift_ppm;
        (elapsed / rate)
            .saturating_mul(1_000_000)
            .saturating_add(elapsed % rate * 1_000_000 / rate)
    }
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

fn from_nanos(nanos: i64) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulated_drifting_clock_converts_local_time_back_to_real_time() {
        for drift in [-5_000, -1, 0, 1, 5_000] {
            let clock = Clock::new(Duration::from_millis(7), Duration::from_secs(3), drift);
            for millis in [3_000, 3_001, 14_203, 163_000] {
                let at = Timestamp::from_boot(Duration::from_millis(millis));
                let when = clock.when(at);
                assert!(clock.read(when) >= at, "{drift} ppm at {millis} ms");
                let before = when.saturating_sub(Duration::from_nanos(3));
                assert!(when == Duration::from_millis(7) || clock.read(before) < at);
            }
        }
    }
}
