//! Pure: exponential backoff with jitter, for retries.

use core::time::Duration;

/// Retry delays that double from 100 ms up to 5 s. Jitter shortens each delay by up to half.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    const FIRST: Duration = Duration::from_millis(100);
    const LONGEST: Duration = Duration::from_secs(5);

    /// Records a failure, and returns the delay before the next attempt.
    pub(crate) fn next(&mut self, rng: &mut fastrand::Rng) -> Duration {
        let pause = Self::FIRST
            .saturating_mul(1 << self.failures.min(8))
            .min(Self::LONGEST);
        self.failures = self.failures.saturating_add(1);
        jitter(pause, rng)
    }

    /// Returns the timeout for the next attempt, given the timeout `first` of the first attempt.
    /// The timeout doubles with each failure, up to eight times `first`, so that a consistently
    /// slow request eventually succeeds.
    pub(crate) fn attempt_timeout(&self, first: Duration) -> Duration {
        first * (1 << self.failures.min(3))
    }

    /// Resets the backoff to its shortest delay. Called after a success.
    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }
}

/// Returns a random pause between half of `pause` and `pause`.
pub(crate) fn jitter(pause: Duration, rng: &mut fastrand::Rng) -> Duration {
    pause / 2 + pause.mul_f64(rng.f64() / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_five_seconds_within_jitter_bounds() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut backoff = Backoff::default();
        for expected in [100, 200, 400, 800, 1600, 3200, 5000, 5000, 5000, 5000, 5000] {
            let pause = backoff.next(&mut rng);
            let expected = Duration::from_millis(expected);
            assert!(
                pause >= expected / 2 && pause <= expected,
                "{pause:?} for {expected:?}"
            );
        }
        backoff.reset();
        assert!(backoff.next(&mut rng) <= Duration::from_millis(100));
    }
}
