//! Pure: compares the hosts that are registered for a group with those that are running.

use std::collections::BTreeSet;
use std::sync::Arc;

use vip_core::election::candidate::GroupRead;
use vip_store::entries::MAX_KNOWN;

/// The differences between a group's running hosts and those registered below `hosts/` in the
/// store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Roster {
    /// The other hosts that are registered as belonging to the group, but show no sign of running.
    /// Drained hosts are excluded, because they are expected to be away.
    pub(crate) missing: Arc<[String]>,
    /// The running hosts that are not registered yet.
    pub(crate) new: Arc<[String]>,
}

impl Roster {
    /// Finds the hosts that are registered for the group but not running, and those that are
    /// running but not registered. `read` holds the group's keys, and `own` is this host's name.
    pub(crate) fn of(read: &GroupRead, own: &str) -> Self {
        let known: BTreeSet<&String> = read.known.iter().map(|entry| &entry.value).collect();
        // Find the hosts that are certainly running. These are the candidates and witnesses, whose
        // keys the store deletes when their sessions end.
        //
        // Ignore the keys below `members/`, which outlive their daemons. Otherwise a stopped host
        // that an operator has just retired would look like a new host, and be registered again.
        let live: BTreeSet<&String> = read
            .candidates
            .iter()
            .chain(&read.witnesses)
            .map(|entry| &entry.value)
            .collect();
        let is_away = |host: &&&String| {
            **host != own
                && !read.drained.contains(host)
                && !read.members.iter().any(|member| member.value == ***host)
        };
        let capacity = MAX_KNOWN.saturating_sub(known.len());
        Self {
            missing: known
                .difference(&live)
                .filter(is_away)
                .map(|name| (*name).clone())
                .collect(),
            new: live
                .difference(&known)
                .take(capacity)
                .map(|name| (*name).clone())
                .collect(),
        }
    }
}
