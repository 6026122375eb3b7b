//! Pure: compares the hosts that belong to a group with those that are there.

use std::collections::BTreeSet;
use std::sync::Arc;

use vip_core::election::candidate::GroupRead;
use vip_store::entries::MAX_KNOWN;

/// How the last read of a group differs from its keys below `hosts/`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Roster {
    /// The other hosts that belong to the group, and have no entry. One that is drained is expected to be away.
    pub(crate) missing: Arc<[String]>,
    /// The hosts that take part, and are not known to belong to the group.
    pub(crate) new: Arc<[String]>,
}

impl Roster {
    /// `own` is this host's trigger value.
    pub(crate) fn of(read: &GroupRead, own: &str) -> Self {
        let known: BTreeSet<&String> = read.known.iter().map(|it| &it.value).collect();
        // A member's entry outlives its host, and would bring one back that has just been retired.
        let live: BTreeSet<&String> = read
            .candidates
            .iter()
            .chain(&read.witnesses)
            .map(|it| &it.value)
            .collect();
        let is_away = |host: &&&String| {
            **host != own
                && !read.drained.contains(host)
                && !read.members.iter().any(|it| it.value == ***host)
        };
        let room = MAX_KNOWN.saturating_sub(known.len());
        Self {
            missing: known
                .difference(&live)
                .filter(is_away)
                .map(|it| (*it).clone())
                .collect(),
            new: live
                .difference(&known)
                .take(room)
                .map(|it| (*it).clone())
                .collect(),
        }
    }
}
