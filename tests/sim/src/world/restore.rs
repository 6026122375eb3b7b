//! Pure: records what each daemon knew when the store is restored from a snapshot, or loses all
//! data.
//!
//! Measured on Consul 1.8.7: after a restore, keys and sessions are as in the snapshot, with their
//! old indexes, and no lock-delays run. Later writes are gone, but the log's index keeps rising.
//! Pending blocking reads return the state from before the restore. A blocking read that continues
//! from that response waits for its full time.
//!
//! etcd is restored by restarting all members. Its revision goes back to that of the snapshot, and
//! later revisions are reused.

use vip_core::election::call::{Call, Change};
use vip_core::election::lock::LockState;

use super::World;
use crate::group;
use crate::invariants::{Restored, Shows};
use crate::replica::Replica;
use crate::request::{KEYS, Part, Request};

impl World<'_> {
    /// Records the state of the lock just before the raft leader restores a snapshot.
    pub(super) fn before_restore(&mut self, leader: usize, snapshot: &Replica) {
        if !self.is_etcd() {
            self.wake_watches(leader, true);
        }
        self.tally.saw("restores from a snapshot");
        let now = &self.cluster.servers[leader].store;
        for id in snapshot.sessions().iter().filter(|id| !now.has_session(id)) {
            self.sessions.returned(id);
        }
        for group in 0..self.groups.len() {
            self.record_restore(leader, group, snapshot);
        }
    }

    fn record_restore(&mut self, leader: usize, group: usize, snapshot: &Replica) {
        let led = self.record_who_knows(leader, group);
        let state = snapshot.lock(self.key_in_use(group)).state;
        if self.is_etcd() {
            self.record_who_can_detect(leader, group, &state);
        }
        let shows = match state.holder().map(|session| self.sessions.owner(session)) {
            None if state == LockState::Missing => Shows::Nothing,
            None => Shows::Free,
            Some(Some(host)) if led != Some(host) => Shows::LockOf(host),
            Some(_) => Shows::Nothing,
        };
        if state == LockState::Missing || self.is_etcd() {
            self.groups[group].invariants.deleted(self.now);
        }
        self.go_back(group, shows);
    }

    fn go_back(&mut self, group: usize, shows: Shows) {
        let group = &mut self.groups[group];
        let earlier = group.invariants.restored.take();
        group.invariants.restored = Some(Restored::new(self.now, shows).after(earlier));
        // A leader cannot know that the indexes of its earlier voter lists are valid again. Only
        // lists sent after its next lock confirmation are checked.
        group.lists.clear();
    }

    /// Records the state of the lock just before all servers lose everything.
    pub(super) fn before_loss(&mut self, leader: usize) {
        self.tally.saw("losses of all data");
        for group in 0..self.groups.len() {
            self.record_who_knows(leader, group);
            self.groups[group].invariants.deleted(self.now);
            self.go_back(group, Shows::NoData);
        }
    }

    /// Records which daemons have seen who holds the lock. Returns the holder's host.
    fn record_who_knows(&mut self, leader: usize, group: usize) -> Option<usize> {
        let holder = self.cluster.servers[leader]
            .store
            .holder(self.key_in_use(group));
        for host in &mut self.hosts {
            let Some(election) = &mut host.seats[group].election else {
                continue;
            };
            let seen = election.machine.status().holder;
            election.knew = holder.is_some() && seen.map(|seen| seen.session) == holder;
        }
        holder.and_then(|session| self.sessions.owner(&session))
    }

    /// Adjusts each daemon's `knew` flag for etcd, where knowing the holder is not enough: the
    /// daemon must have seen a newer lock state than the restored one. Having seen the lock
    /// abandoned, or held since the snapshot, is equivalent to knowing the holder.
    fn record_who_can_detect(&mut self, leader: usize, group: usize, restored: &LockState) {
        let state = self.cluster.servers[leader]
            .store
            .lock(self.key_in_use(group))
            .state;
        let has_ended = matches!(state, LockState::Abandoned { .. });
        for election in self
            .hosts
            .iter_mut()
            .filter_map(|host| host.seats[group].election.as_mut())
        {
            let saw_ending =
                has_ended && matches!(&election.shown, Some((shown, _)) if *shown == state);
            let saw_later_holder = election.knew_holder_at > restored.index();
            election.knew = (election.knew || saw_ending || saw_later_holder)
                && election.has_seen_newer_than(restored);
        }
    }

    /// Records who the voters are, just before their list is deleted together with the lock.
    pub(super) fn before_list_is_deleted(&mut self, leader: usize, prefix: &str) {
        // Only the first group has keys in the second store.
        let group = KEYS
            .iter()
            .position(|key| prefix.starts_with(key))
            .unwrap_or(0);
        if let Some(voters) = self.cluster.servers[leader]
            .store
            .voters(self.key_in_use(group))
        {
            let addresses = voters.hosts.iter().filter_map(|voter| voter.address);
            self.groups[group].lost_voters = addresses
                .filter_map(|address| group::host_at(address.ip()))
                .collect();
            self.groups[group].invariants.list_deleted(self.now);
        }
    }

    /// Records a change that succeeded only because etcd reused a lock index. The host had seen
    /// that index before the restore, and no other state since.
    pub(super) fn detect_index_reuse(&mut self, part: &Part) {
        let group = part.seat.group;
        let (
            Call::Change(
                Change::Acquire { index, .. }
                | Change::TakeOver { index, .. }
                | Change::Free { index },
            ),
            Some((shown, since)),
        ) = (&part.call, part.shown)
        else {
            return;
        };
        let is_passed_again = |(at, then): &(_, _)| since <= *at && *then < Some(shown);
        if *index == shown && self.groups[group].data_losses.iter().any(is_passed_again) {
            self.tally.saw("indexes that came a second time");
            self.groups[group].invariants.index_reused(self.now);
        }
    }

    /// Records that a host has got the lock.
    pub(super) fn acquired(&mut self, request: &Request, part: &Part) {
        let (group, knew) = (part.seat.group, self.knew(request, part));
        if let Some(restored) = &mut self.groups[group].invariants.restored {
            restored.acquired(knew);
        }
    }

    /// Records that a host has taken the lock from its holder.
    pub(super) fn took_over(&mut self, request: &Request, part: &Part) {
        let (group, knew) = (part.seat.group, self.knew(request, part));
        if let Some(restored) = &mut self.groups[group].invariants.restored {
            let frees = matches!(
                part.call,
                Call::Change(Change::TakeOver { session: None, .. })
            );
            restored.took_over(knew && !(frees && restored.came_after(request.sent)));
        }
    }

    /// Records that a host has declared the VIP unused, by releasing, freeing or handing over the
    /// lock.
    pub(super) fn passed_on(&mut self, request: &Request, part: &Part) {
        let (group, knew) = (part.seat.group, self.knew(request, part));
        if let Some(restored) = &mut self.groups[group].invariants.restored {
            restored.passed_on(request.host, request.sent, knew);
        }
    }

    /// Returns whether the sender of a request had seen the last leader before the store was
    /// restored or lost its data.
    fn knew(&self, request: &Request, part: &Part) -> bool {
        let process = self.hosts[request.host].process.as_ref();
        process.is_some_and(|process| process.number == request.process)
            && self.hosts[part.seat]
                .election
                .as_ref()
                .is_some_and(|election| election.knew)
    }
}
