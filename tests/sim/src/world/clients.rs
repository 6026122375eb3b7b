//! Pure: judges as a client does. A host answers only if it has the address and a client reaches it.

use vip_core::election::lock::LockState;

use super::World;
use crate::group::Seat;
use crate::invariants::{Excused, Violation, answer_bound};

impl World<'_> {
    /// Returns whether clients reach a host on the interface of the address.
    pub(super) fn is_reached(&self, seat: Seat) -> bool {
        self.network.has_clients(seat.host) && self.hosts[seat].kernel.down == 0
    }

    /// Returns whether a host answers the clients.
    pub(super) fn answers(&self, seat: Seat) -> bool {
        self.has_address(seat) && self.is_reached(seat)
    }

    /// Checks that somebody answers in time if a host could, whatever faults last.
    pub(super) fn look_for_answers(&mut self) {
        for group in 0..self.groups.len() {
            let is_owed = !self.seats_of(group).any(|seat| {
                self.answers(seat) || self.has_address(seat) && !self.schedule.notices_cut_ports()
            });
            for seat in self.seats_of(group) {
                if !is_owed || !self.could_answer(seat) {
                    self.hosts[seat].idle_since = None;
                    continue;
                }
                let idle = self.now - *self.hosts[seat].idle_since.get_or_insert(self.now);
                if idle > answer_bound(self.schedule) {
                    self.violate(group, Violation::NobodyAnswers(seat.host, idle));
                }
            }
        }
    }

    /// Returns whether a host is healthy, not drained, reaches the clients and the store, and is the leader or a voter. Without
    /// a list of voters, every host counts as one.
    fn could_answer(&self, seat: Seat) -> bool {
        let (store, key) = (self.cluster.newest(), self.key(seat));
        self.is_reached(seat)
            && self.is_fit(seat)
            && !self.hosts[seat.host].plan.witness
            && store
                .voters(key)
                .is_none_or(|list| self.is_listed(seat.host, &list))
            && !matches!(store.lock(key).state, LockState::NotALock { .. })
    }

    /// Judges two hosts that have the address by a documented exception, and counts them once.
    pub(super) fn judge_overlap(
        &mut self,
        mut pair: [Seat; 2],
        exception: Excused,
    ) -> Result<(), Violation> {
        if !pair.iter().all(|seat| self.answers(*seat)) {
            return Ok(());
        }
        pair.sort_by_key(|seat| self.hosts[*seat].taking.at);
        let [other, taker] = pair;
        let hidden = self.hosts[taker].taking.hidden[other.host];
        let hidden = hidden.ok_or(Violation::Unasked(taker.host, other.host, exception))?;
        let overlaps = &mut self.groups[taker.group].overlaps;
        if !overlaps.contains(&(taker.host, other.host)) {
            overlaps.push((taker.host, other.host));
            *self
                .tally
                .excused
                .entry((exception.name(), hidden.name()))
                .or_default() += 1;
        }
        Ok(())
    }
}
