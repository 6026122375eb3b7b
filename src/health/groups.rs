//! The channels through which each group learns this host's health.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use tokio::sync::watch;
use vip_base::lock::lock;
use vip_core::election::health::Health;

use super::probe::report_change;

/// This host's health in each group, and the findings about the groups' Consul checks. Clones share
/// the same state.
#[derive(Clone, Default)]
pub struct GroupHealths {
    /// Each group's channel, by the group's name.
    channels: Arc<Mutex<BTreeMap<String, watch::Sender<Health>>>>,
    /// Whether a leader in this process may keep its VIP without a session, because its peers
    /// extend its lease.
    pub(super) vouching: watch::Sender<bool>,
    pub(super) warnings: watch::Sender<BTreeMap<String, String>>,
    /// The IDs of checks that a group's Consul session depends on, but that neither the agent nor
    /// the catalog lists.
    pub(super) hidden: watch::Sender<BTreeSet<String>>,
}

/// A change of this host's health in one group.
pub(super) struct Change<'a> {
    pub(super) group: &'a str,
    pub(super) before: Health,
    pub(super) after: Health,
}

impl GroupHealths {
    /// Returns a receiver for this host's health in `group`. The health is unknown until the group
    /// is configured, and keeps its last value once the group is removed.
    pub fn subscribe(&self, group: &str) -> watch::Receiver<Health> {
        lock(&self.channels)
            .entry(group.to_owned())
            .or_default()
            .subscribe()
    }

    /// Records that a leader may now keep its VIP without a session. Call this before such a group
    /// starts.
    pub(crate) fn expect_vouching(&self) {
        report_change(&self.vouching, true);
    }

    /// Publishes the health of all configured groups, and returns what has changed. Forgets the
    /// other groups once they have stopped.
    pub(super) fn publish<'a>(
        &self,
        healths: impl Iterator<Item = (&'a str, Health)>,
    ) -> Vec<Change<'a>> {
        let mut channels = lock(&self.channels);
        let (mut configured, mut changes) = (BTreeSet::new(), Vec::new());
        for (group, after) in healths {
            configured.insert(group);
            let channel = channels.entry(group.to_owned()).or_default();
            if *channel.borrow() != after {
                let before = channel.send_replace(after.clone());
                changes.push(Change {
                    group,
                    before,
                    after,
                });
            }
        }
        channels
            .retain(|group, channel| !channel.is_closed() || configured.contains(group.as_str()));
        changes
    }

    /// Returns the warning text of the Consul check `id`, if it has a warning that does not affect
    /// the health.
    pub(crate) fn warning(&self, id: &str) -> Option<String> {
        self.warnings.borrow().get(id).cloned()
    }

    /// Returns whether the Consul check `id` is invisible to this daemon, for example because its
    /// ACL token may not read it.
    ///
    /// This applies to a check that is bound to a session, but that neither the Consul agent nor
    /// the catalog lists. Consul still ends the session if the check turns critical, but the daemon
    /// cannot see a `warning`.
    pub(crate) fn is_hidden(&self, id: &str) -> bool {
        self.hidden.borrow().contains(id)
    }
}
