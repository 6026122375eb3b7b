//! Pure: how one store server answers a group's reads and watches.

use std::time::Duration;

use vip_core::election::call::{Answer, Call};

use crate::replica::Replica;

/// How long a server may hold a blocking read open.
pub(crate) const WATCH_WAIT: Duration = Duration::from_secs(10);

/// Returns the answer to a read or a watch of the group with this trigger key.
pub(crate) fn answer(store: &Replica, key: &str, call: &Call) -> Answer {
    match is_below(call) {
        true => Answer::Group(store.group(key)),
        false => Answer::Lock(store.lock(key)),
    }
}

/// Returns whether the watched keys have changed since the index `seen`, so that the watch is
/// answered at once.
pub(crate) fn has_changed(store: &Replica, key: &str, watch: &Call, seen: u64) -> bool {
    index(store, key, watch) > seen
}

/// Returns the current index of the keys that `watch` covers.
pub(crate) fn index(store: &Replica, key: &str, watch: &Call) -> u64 {
    match is_below(watch) {
        true => store.index_of_group(key),
        false => store.index_of_lock(key),
    }
}

/// Returns whether a call reads the keys below the trigger key instead of the trigger key.
const fn is_below(call: &Call) -> bool {
    matches!(call, Call::WatchGroup { .. })
}
