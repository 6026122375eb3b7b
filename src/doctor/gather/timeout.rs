//! Pure: how long `doctor` waits for the store.

use std::time::Duration;

/// The timeout of one store request. It is longer than the timeout that a daemon uses while it
/// leads.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout while the store has no raft leader, when most requests get no response anyway.
pub(in crate::doctor) const NO_LEADER_TIMEOUT: Duration = Duration::from_millis(200);

/// Returns the timeout for store requests, depending on whether the store has a Raft leader.
pub(super) const fn of_requests(has_leader: bool) -> Duration {
    if has_leader {
        TIMEOUT
    } else {
        NO_LEADER_TIMEOUT
    }
}

/// Returns whether a request that `took` this long has run into its `timeout`. The store clients
/// give up slightly early.
pub(in crate::doctor) fn has_expired(took: Duration, timeout: Duration) -> bool {
    took >= timeout * 9 / 10
}
