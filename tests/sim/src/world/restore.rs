//! Pure: what is known when Consul is restored from a snapshot, or loses everything.
//!
//! This was measured on Consul 1.8.7: keys and sessions are what they were in the snapshot, with
//! their old indexes, and there are no lock-delays. What was written since then is gone, but the
//! log's index goes on. Blocking reads that wait are answered with the state before the restore. A
//! blocking read that continues from that answer waits for its whole time.

use super::World;
use crate::invariants::{Restored, Shows};
use crate::request::{KEY, Request};
use crate::store::Store;

impl World<'_> {
    /// Records the state of the lock just before the raft leader restores a snapshot.
    pub(super) fn before_restore(&mut self, leader: usize, snapshot: &Store) {
        self.wake_watches(leader, true);
        self.tally.saw("restores from a snapshot");
        let now = &self.cluster.servers[leader].store;
        for (id, _) in snapshot
            .sessions()
            .filter(|(id, _)| now.session(id).is_none())
        {
            self.invariants.returned(id);
        }
        let led = self.record_who_knows(leader);
        let shows = match snapshot.read(KEY).entry {
            None => Shows::Nothing,
            Some(entry) => match entry.session {
                None => Shows::Free,
                Some(session) => match self.invariants.owner(&session) {
                    Some(host) if led != Some(host) => Shows::LockOf(host),
                    Some(_) | None => Shows::Nothing,
                },
            },
        };
        if snapshot.read(KEY).entry.is_none() {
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
        let entry = self.cluster.servers[leader].store.read(KEY).entry;
        let holder = entry.and_then(|entry| entry.session);
        for host in &mut self.hosts {
            let Some(process) = &mut host.process else {
                continue;
            };
            let seen = process.machine.status().holder;
            process.knew = holder.is_some() && seen.map(|seen| seen.session) == holder;
        }
        holder.and_then(|session| self.invariants.owner(&session))
    }

    /// Records that a host has got the lock.
    pub(super) fn acquired(&mut self, request: &Request) {
        let process = self.hosts[request.host].process.as_ref();
        let process = process.filter(|process| process.number == request.process);
        if let Some(restored) = &mut self.invariants.restored {
            restored.acquired(request.sent, process.is_some_and(|process| process.knew));
        }
    }

    /// Records that a host has taken the lock from its holder.
    pub(super) fn took_over(&mut self, request: &Request) {
        let process = self.hosts[request.host].process.as_ref();
        let knew = process.is_some_and(|process| process.number == request.process && process.knew);
        if let Some(restored) = &mut self.invariants.restored {
            restored.took_over(request.sent, knew);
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
