//! Applier: reads the election of one group from any store, with the calls that `status` uses, too.
//!
//! Unlike `status`, it goes on where something cannot be read: that is a finding of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_core::election::session::SessionId;
use vip_store::admin::{Admin, Freshness, GroupEntries, Ownership};

use crate::config::Group;
use crate::doctor::election::{Candidate, Facts, Vouching};
use crate::doctor::owner;
use crate::operate::ask_daemon;
use crate::runtime::RuntimeDirectory;

/// Reads groups.
pub(super) struct Reader<'a, S> {
    pub(super) store: &'a S,
    /// The timeout of each request.
    pub(super) patience: Duration,
    /// Whether the store has names for hosts.
    pub(super) has_nodes: bool,
    pub(super) host_name: &'a str,
    pub(super) lacks_daemons_token: bool,
    pub(super) vouching: Vouching,
}

impl<S: Admin> Reader<'_, S> {
    /// Asks the store and this host's daemon about a group.
    pub(super) async fn look(&self, group: &Group) -> Facts {
        let (store, patience, key) = (self.store, self.patience, group.name());
        let node = store.own_node(patience).await;
        let sessions = store.list_sessions(patience).await.unwrap_or_default();
        let nodes: BTreeMap<_, _> = sessions.into_iter().map(|it| (it.id, it.node)).collect();
        let lock = store.read_lock(key, Freshness::Recent, patience).await;
        let lock = lock.map(|found| {
            let node = found.lock.holder().and_then(|it| nodes.get(it)).cloned();
            (found, node)
        });
        let entries = store.read_entries(key, patience).await;
        let members = entries.iter().flat_map(|entries| &entries.read.members);
        let members = members.map(|member| Candidate {
            value: member.value.clone(),
            node: None,
            vouches: member.machine.is_some(),
        });
        let variable = RuntimeDirectory::variable();
        Facts {
            key: key.to_owned(),
            value: group.trigger_value.clone(),
            host_name: self.host_name.to_owned(),
            node,
            has_nodes: self.has_nodes,
            lacks_daemons_token: self.lacks_daemons_token,
            lock,
            members: members.collect(),
            candidates: entries.map(|entries| candidates(&entries, &nodes)),
            vouching: self.vouching,
            daemon: ask_daemon(&RuntimeDirectory::all(variable.as_deref()), key),
        }
    }

    /// Finds out whose a trigger key is.
    pub(super) async fn owner(&self, group: &Facts) -> owner::Facts {
        match group.lock_state() {
            Some(lock) => self.store.ownership(&group.key, lock, self.patience).await,
            // A key that cannot be read is a finding of its own.
            None => Ok(Ownership::Ours),
        }
    }
}

fn candidates(entries: &GroupEntries, nodes: &BTreeMap<SessionId, String>) -> Vec<Candidate> {
    let can_vouch = |value: &str| {
        let mut candidates = entries.read.candidates.iter();
        candidates.any(|it| it.value == value && it.machine.is_some() && it.contact.is_some())
    };
    let candidates = entries.registered.iter().map(|(value, session)| Candidate {
        value: value.clone(),
        node: nodes.get(session).cloned(),
        vouches: can_vouch(value),
    });
    candidates.collect()
}
