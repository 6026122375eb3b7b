//! Pure: what is known when the store is restored from a snapshot, or loses everything.
//!
//! This was measured on Consul 1.8.7: keys and sessions are what they were in the snapshot, with
//! their old indexes, and there are no lock-delays. What was written since then is gone, but the
//! log's index goes on. Blocking reads that wait are answered with the state before the restore. A
//! blocking read that continues from that answer waits for its whole time.
//!
//! etcd is restored by starting all members anew. Its revision is that of the snapshot then, and those after it are used again.

use vip_core::election::call::{Call, Change};
use vip_core::election::lock::LockState;

use super::World;
use crate::group;
use crate::invariants::{Restored, Shows};
use crate::replica::Replica;
use crate::request::{KEY, Request};

impl World<'_> {
    /// Records the state of the lock just before the raft leader restores a snapshot.
    pub(super) fn before_restore(&mut self, leader: usize, snapshot: &Replica) {
        if !self.is_etcd() {
            self.wake_watches(leader, true);
        }
        self.tally.saw("restores from a snapshot");
        let now = &self.cluster.servers[leader].store;
        for id in snapshot.sessions().iter().filter(|id| !now.has_session(id)) {
            self.invariants.returned(id);
        }
        let led = self.record_who_knows(leader);
        let state = snapshot.lock(KEY).state;
        if self.is_etcd() {
            self.record_who_can_tell(leader, &state);
        }
        let shows = match state.holder().map(|session| self.invariants.owner(session)) {
            None if state == LockState::Missing => Shows::Nothing,
            None => Shows::Free,
            Some(Some(host)) if led != Some(host) => Shows::LockOf(host),
            Some(_) => Shows::Nothing,
        };
        if state == LockState::Missing || self.is_etcd() {
            self.invariants.deleted(self.now);
        }
        let earlier = self.invariants.restored.take();
        self.invariants.restored = Some(Restored::new(self.now, shows).after(earlier));
    }

    /// Records the state of the lock just before all servers lose everything.
    pub(super) fn before_loss(&mut self, leader: usize) {
        self.tally.saw("losses of all data");
        self.record_who_knows(leader);
        self.invariants.deleted(self.now);
        let earlier = self.invariants.restored.take();
        self.invariants.restored = Some(Restored::new(self.now, Shows::NoData).after(earlier));
    }

    /// Records which daemons have seen who holds the lock. Returns the holder's host.
    fn record_who_knows(&mut self, leader: usize) -> Option<usize> {
        let holder = self.cluster.servers[leader].store.holder(KEY);
        for host in &mut self.hosts {
            let Some(process) = &mut host.process else {
                continue;
            };
            let seen = process.machine.status().holder;
            process.knew = holder.is_some() && seen.map(|seen| seen.session) == holder;
        }
        holder.and_then(|session| self.invariants.owner(&session))
    }

    /// Corrects that for etcd, where it is not enough to know the holder: a daemon must have seen a newer state than the
    /// restored one. To have seen the lock abandoned, or held since the snapshot, is as good as to know its holder.
    fn record_who_can_tell(&mut self, leader: usize, restored: &LockState) {
        let state = self.cluster.servers[leader].store.lock(KEY).state;
        let has_ended = matches!(state, LockState::Abandoned { .. });
        for process in self.hosts.iter_mut().filter_map(|it| it.process.as_mut()) {
            let saw_ending = has_ended && matches!(&process.shown, Some((it, _)) if *it == state);
            let saw_later_holder = process.knew_holder_at > restored.index();
            process.knew = (process.knew || saw_ending || saw_later_holder)
                && process.has_seen_newer_than(restored);
        }
    }

    /// Records who the voters are, just before their list is deleted together with the lock.
    pub(super) fn before_list_is_deleted(&mut self, leader: usize) {
        if let Some(voters) = self.cluster.servers[leader].store.voters(KEY) {
            let addresses = voters.hosts.iter().filter_map(|it| it.address);
            self.lost_voters = addresses.filter_map(|it| group::host_at(it.ip())).collect();
            self.invariants.list_deleted(self.now);
        }
    }

    /// Records it if a change was only carried out because etcd has come to an index for the second time. The host had
    /// seen that index before etcd went back, and no other state since.
    pub(super) fn look_for_reuse(&mut self, request: &Request) {
        let (
            Call::Change(
                Change::Acquire { index, .. }
                | Change::TakeOver { index, .. }
                | Change::Free { index },
            ),
            Some((shown, since)),
        ) = (&request.call, request.shown)
        else {
            return;
        };
        let is_passed_again = |(at, then): &(_, _)| since <= *at && *then < Some(shown);
        if *index == shown && self.setbacks.iter().any(is_passed_again) {
            self.tally.saw("indexes that came a second time");
            self.invariants.index_reused(self.now);
        }
    }

    /// Records that a host has got the lock.
    pub(super) fn acquired(&mut self, request: &Request) {
        let process = self.hosts[request.host].process.as_ref();
        let process = process.filter(|process| process.number == request.process);
        if let Some(restored) = &mut self.invariants.restored {
            restored.acquired(process.is_some_and(|process| process.knew));
        }
    }

    /// Records that a host has taken the lock from its holder.
    pub(super) fn took_over(&mut self, request: &Request) {
        let process = self.hosts[request.host].process.as_ref();
        let knew = process.is_some_and(|process| process.number == request.process && process.knew);
        if let Some(restored) = &mut self.invariants.restored {
            let frees = matches!(
                request.call,
                Call::Change(Change::TakeOver { session: None, .. })
            );
            restored.took_over(knew && !(frees && restored.came_after(request.sent)));
        }
    }

    /// Records that a host has said that no address is up, by releasing, freeing or handing over the lock.
    pub(super) fn passed_on(&mut self, request: &Request) {
        let process = self.hosts[request.host].process.as_ref();
        let knew = process.is_some_and(|process| process.number == request.process && process.knew);
        if let Some(restored) = &mut self.invariants.restored {
            restored.passed_on(request.host, request.sent, knew);
        }
    }
}
