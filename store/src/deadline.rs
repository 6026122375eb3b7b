//! Driver: converts the timeout of a store call into a deadline shared by all its requests.

use std::time::Duration;

use tokio::time::Instant;

/// How long before its timeout a call gives up. The caller waits no longer than the timeout, and
/// must receive the cause of the failure before then.
const REPORTING_MARGIN: Duration = Duration::from_millis(10);

/// The time at which a call must end, however many requests it needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    /// The original timeout, for error messages.
    pub(crate) original_timeout: Duration,
}

impl Deadline {
    /// Returns the deadline of a call that starts now.
    pub(crate) fn within(timeout: Duration) -> Self {
        // Cap the timeout at one day, which no call needs, so that the addition cannot overflow.
        let original_timeout = timeout.min(Duration::from_secs(24 * 60 * 60));
        Self {
            at: Instant::now() + original_timeout - REPORTING_MARGIN.min(original_timeout / 20),
            original_timeout,
        }
    }

    /// Returns the time that is left.
    pub(crate) fn left(self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }
}
