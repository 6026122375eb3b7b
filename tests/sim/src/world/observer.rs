//! Pure: collects the state of the hosts, and checks the invariants against it.

use std::time::Duration;

use vip_core::election::status::Feature;

use super::World;
use crate::group::Seat;
use crate::invariants::{Excused, Seen, Violation};
use crate::network::NODES;

/// How long a drained host may keep the VIP. In this time the committed drain reaches the host's
/// server and then the host, and the kernel removes the VIP.
const DRAIN_DEADLINE: Duration = Duration::from_secs(1);

impl World<'_> {
    /// Checks the invariants on the current state of the kernels.
    pub(super) fn check_invariants(&mut self) {
        if self.schedule.is_alone() {
            self.check_drains();
        }
        self.check_staying_leaders();
        if self.schedule.has_probes {
            self.check_migration();
        }
        self.check_foreign_overlap();
        for group in 0..self.groups.len() {
            if self.schedule.surroundings.has_pauses {
                self.record_requested_moves(group);
            }
            if let Err(violation) = self.check_group(group) {
                self.violate(group, violation);
            }
        }
    }

    fn check_group(&mut self, group: usize) -> Result<(), Violation> {
        let (first, second) = {
            let mut holders = self.seats_of(group).filter(|seat| self.has_address(*seat));
            (holders.next(), holders.next())
        };
        if second.is_none() {
            self.groups[group].overlaps.clear();
            // Fast path: this runs after every event, and nearly always finds one host within its
            // lease.
            let late =
                first.filter(|seat| self.now > self.groups[group].invariants.lease_end(seat.host));
            return late.map_or(Ok(()), |seat| self.check(group, &[seat]).map(drop));
        }
        let holders = Vec::from_iter(self.seats_of(group).filter(|seat| self.has_address(*seat)));
        for (place, one) in holders.iter().enumerate() {
            for other in &holders[place + 1..] {
                let exception = self.check_pair([*one, *other])?;
                self.check_overlap([*one, *other], exception)?;
            }
        }
        Ok(())
    }

    /// Records that `seat` has taken the lock too early because it did not know the last leader's
    /// lock-delay (hazard H11). If its `before-leader` fails, only the next leader adds the VIP.
    pub(super) fn record_early_tenure(&mut self, seat: Seat) {
        if !self.is_etcd() || !self.has_hooks() {
            return;
        }
        let known = self.hosts[seat].known_lock_delay;
        let seats = self.seats_of(seat.group);
        for holder in Vec::from_iter(seats.filter(|one| *one != seat && self.has_address(*one))) {
            let invariants = &mut self.groups[seat.group].invariants;
            if invariants.may_be_cut_short(self.now, holder.host, known) {
                invariants.cut_short(holder.host);
            }
        }
    }

    /// Returns the documented exception that allows both hosts to have the VIP, or a violation if
    /// there is none.
    fn check_pair(&mut self, mut pair: [Seat; 2]) -> Result<Excused, Violation> {
        let group = pair[0].group;
        let exception = self.check(group, &pair)?;
        if self.is_etcd()
            && matches!(
                exception,
                Excused::LockDelayUnknown | Excused::LockDelayForgotten
            )
        {
            pair.sort_by_key(|holder| {
                self.groups[group]
                    .invariants
                    .seniority(holder.host, &self.seen(*holder))
            });
            let ([elder, younger], invariants) = (pair, &mut self.groups[group].invariants);
            invariants.cut_short(elder.host);
            // On etcd, every host can read the voter list, which states how long to wait. So time
            // that voters added to the lease is not excused.
            if invariants.is_confirmation_expired(self.now, elder.host) {
                return Err(Violation::TwoHolders(elder.host, younger.host));
            }
        }
        Ok(exception)
    }

    fn check(&self, group: usize, holders: &[Seat]) -> Result<Excused, Violation> {
        let mut seen = [Seen::default(); NODES];
        for seat in holders {
            seen[seat.host] = self.seen(*seat);
        }
        self.groups[group]
            .invariants
            .check(self.now, &seen, self.game.counted_violations)
    }

    fn seen(&self, holder: Seat) -> Seen {
        let (host, seat_state) = (&self.hosts[holder.host], &self.hosts[holder]);
        let running = seat_state.election.as_ref().filter(|_| host.is_awake());
        Seen {
            up: true,
            since: seat_state
                .kernel
                .answers_since(self.now)
                .unwrap_or(self.now),
            running_since: running.map(|election| election.running_since),
            gone: host.gone,
            known_lock_delay: seat_state.known_lock_delay,
            kernel_lease: host.plan.kernel_lease,
            has_fence: host.plan.has_fence,
            unfenced_since: seat_state.kernel.unfenced_since(),
            gone_by: seat_state.kernel.gone_by(),
            is_overdue: seat_state.kernel.is_overdue(self.now),
            is_moved: seat_state.is_moved,
        }
    }

    /// Checks that a drained host gives up the VIP and does not get it again. This holds only
    /// absent other faults.
    fn check_drains(&mut self) {
        for (number, host) in self.hosts.iter().enumerate() {
            let heeds = host.plan.candidates && host.plan.denied != Some(Feature::Candidates);
            let seat = Seat::first(number);
            let Some(since) = self.hosts[seat].drained.filter(|_| heeds) else {
                continue;
            };
            let over = self.now.saturating_sub(since);
            if self.has_address(seat) && over > DRAIN_DEADLINE {
                self.violation = Some(Violation::DrainedLeads(number, over));
            }
        }
    }

    /// Returns whether a host has the VIP, and its fence does not mute it.
    pub(super) fn has_address(&self, seat: Seat) -> bool {
        self.hosts[seat].kernel.answers_since(self.now).is_some()
    }

    /// Returns since when the VIP has been on its current host, or `None` unless exactly one host
    /// has it.
    pub(super) fn leader_since(&self, group: usize) -> Option<Duration> {
        let mut all = self
            .seats_of(group)
            .filter_map(|seat| self.hosts[seat].kernel.answers_since(self.now));
        all.next().filter(|_| all.next().is_none())
    }

    /// Returns the host that has the VIP, if there is one.
    pub(super) fn holder(&self, group: usize) -> Option<usize> {
        self.seats_of(group).position(|seat| self.has_address(seat))
    }
}
