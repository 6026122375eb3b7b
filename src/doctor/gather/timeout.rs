//! Pure: how long `doctor` waits for the store.

use std::time::Duration;

/// The timeout of one request: longer than a leading daemon would wait.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout while the store has no raft leader, when most requests get no response anyway.
const SILENT_TIMEOUT: Duration = Duration::from_millis(200);

/// Returns the timeout of the requests that follow the one for the store's raft leader.
pub(super) const fn of_requests(has_leader: bool) -> Duration {
    if has_leader { TIMEOUT } else { SILENT_TIMEOUT }
}
