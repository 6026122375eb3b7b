//! Applier: reads the elections from any store, into the views that `status` shows.
//!
//! Unlike `status`, it goes on where something cannot be read: that is a finding of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use vip_core::election::session::SessionId;
use vip_store::admin::{Admin, GroupEntries, Ownership};

use crate::config::Group;
use crate::doctor::election::{Candidate, Facts, Vouching};
use crate::doctor::owner;
use crate::operate::{Examined, Inspector};
use crate::wording;

/// Reads groups.
pub(super) struct Reader<'a, S> {
    pub(super) inspector: Inspector<S>,
    /// The timeout of each request.
    pub(super) patience: Duration,
    /// Whether the store has names for hosts.
    pub(super) has_nodes: bool,
    pub(super) host_name: &'a str,
    pub(super) lacks_daemons_token: bool,
    pub(super) vouching: Vouching,
}

impl<S: Admin> Reader<'_, S> {
    /// Asks the store and this host's daemon about the groups.
    pub(super) async fn look(&self, groups: &[Arc<Group>]) -> Vec<Facts> {
        let node = self.inspector.client.own_node(self.patience).await;
        let (read, sessions) = self.inspector.examine(groups, self.patience).await;
        let nodes = BTreeMap::from_iter(
            sessions
                .iter()
                .map(|session| (session.id.clone(), session.node.clone())),
        );
        let facts = |(group, read): (&Arc<Group>, _)| self.facts(group, read, node.clone(), &nodes);
        groups.iter().zip(read).map(facts).collect()
    }

    fn facts(
        &self,
        group: &Group,
        read: Examined,
        node: Option<String>,
        nodes: &BTreeMap<SessionId, String>,
    ) -> Facts {
        let lock = read.key.map(|found| {
            let node = found
                .lock
                .holder()
                .and_then(|session| nodes.get(session))
                .cloned();
            (found, node)
        });
        let entries = read.entries;
        let members = entries.iter().flat_map(|entries| &entries.read.members);
        let members = members.map(|member| Candidate {
            value: member.value.clone(),
            node: None,
            vouches: member.machine.is_some(),
        });
        Facts {
            store: wording::store(),
            endpoints: wording::endpoints(),
            key: group.name().to_owned(),
            value: group.trigger_value.clone(),
            host_name: self.host_name.to_owned(),
            node,
            has_nodes: self.has_nodes,
            lacks_daemons_token: self.lacks_daemons_token,
            lock,
            members: members.collect(),
            candidates: entries.map(|entries| candidates(&entries, nodes)),
            vouching: self.vouching,
            daemon: read.daemon,
            view: read.view,
        }
    }

    /// Finds out who owns a trigger key.
    pub(super) async fn owner(&self, group: &Facts) -> owner::Facts {
        let store = &self.inspector.client;
        match group.lock_state() {
            Some(lock) => store.ownership(&group.key, lock, self.patience).await,
            // A key that cannot be read is a finding of its own.
            None => Ok(Ownership::Ours),
        }
    }
}

fn candidates(entries: &GroupEntries, nodes: &BTreeMap<SessionId, String>) -> Vec<Candidate> {
    let can_vouch = |value: &str| {
        let mut candidates = entries.read.candidates.iter();
        candidates.any(|candidate| {
            candidate.value == value && candidate.machine.is_some() && candidate.contact.is_some()
        })
    };
    let candidates = entries.registered.iter().map(|(value, session)| Candidate {
        value: value.clone(),
        node: nodes.get(session).cloned(),
        vouches: can_vouch(value),
    });
    candidates.collect()
}
