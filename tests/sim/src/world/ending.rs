//! Pure: when a simulation is over, and what must be true by then.

use std::time::Duration;

use vip_core::election::session::SessionId;
use vip_store::entries;
use vip_store::etcd::lock::LockNames;

use super::World;
use crate::group::Seat;
use crate::invariants::{Violation, recovery_bound};
use crate::network::LATEST;

/// How much longer than the lock-delay a host must have had the VIP to be considered a stable
/// leader. By then, it has confirmed its lock.
const STAYS: Duration = Duration::from_secs(2);

impl World<'_> {
    /// Returns whether the simulation is over, because every group has a stable leader after the
    /// last fault, or the time for that has run out.
    pub(super) fn is_over(&mut self) -> bool {
        let (healed, longest) = (self.schedule.healed(), self.schedule.longest_lock_delay());
        let (since, stays) = (self.now.saturating_sub(healed), longest + STAYS);
        if since <= stays {
            return false;
        }
        let bound = recovery_bound(longest, self.schedule.silence())
            + self.longest_first_wait()
            + self.longest_hook_wait()
            + self.longest_new_wait();
        let is_late = since > bound + stays;
        let mut recovery = Duration::ZERO;
        for group in 0..self.groups.len() {
            let took = self
                .leader_since(group)
                .map(|since| since.saturating_sub(healed));
            match took
                .filter(|took| *took <= bound && since > *took + stays && self.overdue.is_empty())
            {
                Some(took) => recovery = recovery.max(took),
                None if is_late => {
                    self.violate(group, Violation::NoLeader(since));
                    return true;
                }
                None => return false,
            }
        }
        self.tally.longest_recovery = self.tally.longest_recovery.max(recovery);
        if self.groups.len() == 1 {
            return true;
        }
        // A delayed request may still create a leftover session or lock.
        if since <= LATEST {
            return false;
        }
        let used = self.used_sessions();
        if let Some(violation) = self.left_over(&used) {
            self.violation = is_late.then_some(violation);
            return is_late;
        }
        used.iter()
            .for_each(|_| self.tally.saw("in the end: groups"));
        for _ in self.cluster.newest().sessions() {
            self.tally.saw("in the end: sessions");
        }
        true
    }

    fn used_sessions(&self) -> Vec<(Seat, SessionId)> {
        let seats = (0..self.hosts.len()).flat_map(|host| self.seats_on(host));
        seats
            .filter_map(|seat| Some((seat, self.session(seat)?)))
            .collect()
    }

    /// Returns a violation if the store has a session or a lock that no group uses.
    fn left_over(&self, used: &[(Seat, SessionId)]) -> Option<Violation> {
        let store = self.cluster.newest();
        store.sessions().iter().find_map(|id| {
            let users = used.iter().filter(|(_, session)| session == id);
            let keys = Vec::from_iter(users.flat_map(|(seat, _)| {
                let names = LockNames::of(self.key(*seat));
                let entry =
                    entries::candidate_key(&names.trigger, &self.identity(seat.host).value());
                [names.trigger, names.lock, entry]
            }));
            if keys.is_empty() {
                return Some(Violation::Idle(id.to_string()));
            }
            let mut locked = store.held_by(id).into_iter();
            locked
                .find(|key| !keys.contains(key))
                .map(Violation::LockedByUnusedSession)
        })
    }
}
