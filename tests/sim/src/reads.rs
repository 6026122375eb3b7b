//! Pure: how one Consul server answers the reads of a group, and the blocking ones among them.

use std::time::Duration;

use vip_core::election::call::{Answer, Call};
use vip_store::entries;

use crate::group;
use crate::store::Store;

/// How long a server may hold a blocking read open.
pub(crate) const WATCH_WAIT: Duration = Duration::from_secs(10);

/// Returns the answer to a read or a watch of the group with this trigger key.
pub(crate) fn answer(store: &Store, key: &str, call: &Call) -> Answer {
    match is_below(call) {
        true => Answer::Group(group::read(key, store)),
        false => Answer::Lock(store.read(key).lock(key)),
    }
}

/// Returns whether a watch that has seen this index is answered at once.
pub(crate) fn has_news(store: &Store, key: &str, watch: &Call, seen: u64) -> bool {
    let index = match is_below(watch) {
        true => store.index_below(&entries::prefix(key)),
        false => store.index_at(key),
    };
    index > seen
}

/// Returns whether a call reads the keys below the trigger key instead of the trigger key.
const fn is_below(call: &Call) -> bool {
    matches!(call, Call::WatchGroup { .. })
}
