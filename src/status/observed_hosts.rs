//! Pure: tracks which hosts of a group lead or could lead, as observed by this host.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use vip_base::calendar::rfc3339;
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::voters::ListNumber;

use crate::status::hosts::{HostState, Hosts};

/// The observed roles of a group's hosts. Clones share the host list until one of them changes it.
#[derive(Clone, Debug, Default)]
pub struct ObservedHosts {
    hosts: Arc<Hosts>,
    /// Why the previous leader stopped leading, if the lock was free at the last read.
    free: Option<&'static str>,
    /// The version number that the lock records for the leader's voter list (the peers that extend
    /// its lease), if there is such a list.
    guard: Option<ListNumber>,
    /// The version number of the voter list (the peers that extend the leader's lease) as last
    /// read, and the start of the leader's tenure, which is stored with that list.
    list: Option<(ListNumber, Arc<String>)>,
}

impl ObservedHosts {
    /// Returns the observed role and history of each host.
    pub(crate) fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    /// Returns the time at which `leader` became leader, in RFC 3339 format.
    ///
    /// The flag is true if the exact time is unknown, because the host already led when this daemon
    /// first saw it. The returned time is then that of the first observation.
    pub(super) fn led_since(&self, leader: &str) -> Option<(String, bool)> {
        let host = self.hosts.host(leader)?;
        let list = self.list.as_ref();
        let list = list.filter(|(number, _)| Some(*number) == self.guard && host.already);
        Some(match list {
            Some((_, since)) => (since.to_string(), false),
            None => (rfc3339(host.since), host.already),
        })
    }

    /// Records the leader and the members' roles in Patroni mode.
    pub(super) fn follow(
        &mut self,
        at: SystemTime,
        leader: Option<&str>,
        members: &BTreeMap<String, HostState>,
    ) {
        let hosts = Arc::make_mut(&mut self.hosts);
        let members = members.iter().map(|(name, part)| (&**name, *part));
        hosts.record(at, members.collect(), |_| None);
        hosts.lead(at, leader, true, |_| None);
    }

    /// Records the state of the lock from a store response, before the election processes that
    /// response.
    pub(super) fn record_lock(&mut self, state: &LockState) {
        self.guard = state.list();
        self.free = match state {
            LockState::Held { .. } => None,
            // The leader has released the lock, or another host has freed it after the leader died.
            LockState::Released { .. } => Some("the lock became free"),
            LockState::Missing | LockState::Abandoned { .. } => {
                Some("its session in the store ended")
            }
            LockState::NotALock { .. } => Some("the trigger key is no longer a lock"),
        };
    }

    /// Takes in a new `read` of the group's keys. Returns true if any host's role has changed, or
    /// if the leader has published a new list of the peers that extend its lease.
    ///
    /// Only that list's version and start time are saved here. The roles are recorded by `update`.
    pub(super) fn record_entries(&mut self, read: &GroupRead) -> bool {
        let list = read.voters.as_ref();
        let list = list.and_then(|list| Some((list.voters.number, list.since.clone()?)));
        let is_new_list = self.list != list;
        self.list = list;
        is_new_list || self.hosts.has_changed(read)
    }

    /// Returns whether `leader` is known to differ from the recorded leader. `own` is this host's
    /// name.
    pub(super) fn is_new_leader(&self, leader: Option<&str>, own: &str) -> bool {
        // Before the first read of the lock, `None` means that the leader is unknown, not that
        // there is none.
        let is_known =
            leader.is_some() || self.free.is_some() || !self.hosts.is_new_leader(Some(own));
        is_known && self.hosts.is_new_leader(leader)
    }

    /// Records changes of the leader and of the hosts' roles.
    ///
    /// `own.0` is this host's name. `own.1` explains why this host is not leading, and is saved
    /// with a change of its role.
    pub(super) fn update(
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
