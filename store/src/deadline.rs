//! Driver: by when a request must have its answer.

use std::time::Duration;

use tokio::time::Instant;

/// How much earlier than its timeout a call ends. The caller waits no longer than the timeout, and
/// must get the reason for the failure before that.
const REPORTING_MARGIN: Duration = Duration::from_millis(10);

/// The time at which a call must end, however many requests it needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    /// The whole timeout; the message names it if it was not enough.
    pub(crate) given: Duration,
}

impl Deadline {
    /// Returns the deadline of a call that starts now.
    pub(crate) fn within(timeout: Duration) -> Self {
        // No call takes a day, and a longer time might overflow.
        let given = timeout.min(Duration::from_secs(24 * 60 * 60));
        Self {
            at: Instant::now() + given - REPORTING_MARGIN.min(given / 20),
            given,
        }
    }

    /// Returns the time that is left.
    pub(crate) fn left(self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }
}
