//! Pure: what this host sees of the others in a group: who leads, and who could.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use vip_base::calendar::rfc3339;
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::voters::ListNumber;

use crate::status::hosts::{Hosts, Part};

/// What is seen of the hosts of a group. Copies share the hosts.
#[derive(Clone, Debug, Default)]
pub struct ObservedHosts {
    hosts: Arc<Hosts>,
    /// Why the last leader does not lead any more, if the lock was free when it was last read.
    free: Option<&'static str>,
    /// The number of the list of voters that guards the lock.
    guard: Option<ListNumber>,
    /// The list of voters that was last read: its number, and since when the leader leads that wrote it.
    list: Option<(ListNumber, Arc<String>)>,
}

impl ObservedHosts {
    /// Returns what was seen of each host.
    pub(crate) fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    /// Returns since when a leader leads, in RFC 3339, and whether it may have led for longer.
    pub(super) fn led_since(&self, leader: &str) -> Option<(String, bool)> {
        let host = self.hosts.host(leader)?;
        let list = self.list.as_ref();
        let list = list.filter(|(number, _)| Some(*number) == self.guard && host.already);
        Some(match list {
            Some((_, since)) => (since.to_string(), false),
            None => (rfc3339(host.since), host.already),
        })
    }

    /// Records what a follower sees: who leads, and what the members are.
    pub(super) fn follow(
        &mut self,
        at: SystemTime,
        leader: Option<&str>,
        members: &BTreeMap<String, Part>,
    ) {
        let hosts = Arc::make_mut(&mut self.hosts);
        let members = members.iter().map(|(name, part)| (&**name, *part));
        hosts.record(at, members.collect(), |_| None);
        hosts.lead(at, leader, true, |_| None);
    }

    /// Notes the state of the lock, before the election knows it.
    pub(super) fn see_lock(&mut self, state: &LockState) {
        self.guard = state.list();
        self.free = match state {
            LockState::Held { .. } => None,
            // The leader has released the lock, or a voter has freed it because the leader is dead.
            LockState::Released { .. } => Some("the lock became free"),
            LockState::Missing | LockState::Abandoned { .. } => {
                Some("its session in the store ended")
            }
            LockState::NotALock { .. } => Some("the trigger key is not a lock any more"),
        };
    }

    /// Records the voter list. Returns whether the entries say something new about the hosts.
    pub(super) fn see_entries(&mut self, read: &GroupRead) -> bool {
        let list = read.voters.as_ref();
        let list = list.and_then(|list| Some((list.voters.number, list.since.clone()?)));
        let is_new_list = self.list != list;
        self.list = list;
        is_new_list || self.hosts.is_news(read)
    }

    /// Returns whether another host leads than before, or none, as far as the election knows.
    pub(super) fn is_new_leader(&self, leader: Option<&str>, own: &str) -> bool {
        // Before the lock is read, nobody knows who leads.
        let is_known =
            leader.is_some() || self.free.is_some() || !self.hosts.is_new_leader(Some(own));
        is_known && self.hosts.is_new_leader(leader)
    }

    /// Records what has changed. `own` is this host, and why it does not lead or could not.
    pub(super) fn look(
        &mut self,
        at: SystemTime,
        entries: Option<&GroupRead>,
        leader: Option<&str>,
        own: (&str, Option<String>),
    ) {
        let is_new_leader = self.is_new_leader(leader, own.0);
        let hosts = Arc::make_mut(&mut self.hosts);
        let own_reason = |name: &str| own.1.clone().filter(|_| name == own.0);
        if let Some(entries) = entries {
            hosts.read(at, entries, own_reason);
        }
        if is_new_leader {
            let free = self.free.filter(|_| leader.is_none());
            let is_other = leader.is_some_and(|leader| leader != own.0);
            hosts.lead(at, leader, is_other, |name| match name == own.0 {
                true => own_reason(name),
                false => free.map(str::to_owned),
            });
        }
    }
}
