//! Pure: models a health check with `health-mode: prefer`, and checks that the VIP moves to the
//! hosts on which it passes.

use std::time::Duration;

use vip_core::election::session::SessionId;

use super::World;
use crate::fault::Symptom;
use crate::group::Seat;
use crate::invariants::{Promise, Violation};

/// How long a leader may take to learn the result of a standby's check, absent other faults.
const KNOWN: Duration = Duration::from_secs(1);

/// The default of `health-interval`.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct PreferredCheck {
    /// The number of active faults that make the check fail.
    faults: u32,
    /// When the check's result last changed.
    changed_at: Duration,
    /// Whether the host has handed the lock over because this check failed.
    has_caused_handover: bool,
}

impl PreferredCheck {
    pub(super) const fn fails(&self) -> bool {
        self.faults > 0
    }

    /// Returns whether the check fails, or `None` if its result changed too recently for all hosts
    /// to know.
    fn known_to_fail(&self, now: Duration) -> Option<bool> {
        (now > self.changed_at + KNOWN).then_some(self.fails())
    }
}

impl World<'_> {
    /// Makes a host's `prefer` check fail, or with `heal` ends that fault.
    pub(super) fn fail_preferred_check(&mut self, seat: Seat, heal: bool) {
        let check = &mut self.hosts[seat].preferred_check;
        let has_failed = check.fails();
        check.faults = if heal {
            check.faults - 1
        } else {
            check.faults + 1
        };
        if check.fails() != has_failed {
            check.changed_at = self.now;
        }
        if !heal
            && self
                .seats_of(seat.group)
                .all(|other| self.is_failing(other))
        {
            self.tally.saw("checks that fail on all hosts");
        }
        self.probe(seat.host);
    }

    /// Checks that, absent other faults, a host whose `prefer` check fails gets the lock only by a
    /// switchover from another failing host.
    pub(super) fn check_successor(
        &mut self,
        giver: Seat,
        successor: &SessionId,
        is_requested: bool,
    ) {
        let Some(host) = self.sessions.owner(successor) else {
            return;
        };
        let fails = |seat: Seat| self.hosts[seat].preferred_check.known_to_fail(self.now);
        if fails(giver.on(host)) != Some(true) {
            if self.is_failing(giver) {
                self.tally.saw("handovers to a passing host");
                self.count_handover(giver);
            }
        } else if is_requested && fails(giver) != Some(false) {
            self.tally.saw("switchovers between failing hosts");
        } else if self.is_undisturbed() {
            self.violation = Some(Violation::FailingSuccessor(host));
        }
    }

    /// Returns the unmet guarantee if the leader's `prefer` check fails while the check passes on
    /// one of the hosts in `in_touch`.
    pub(super) fn owed_to_passing_hosts(
        &self,
        leader: usize,
        mut in_touch: impl Iterator<Item = usize>,
    ) -> Option<(Promise, usize)> {
        let passes = |seat| self.is_fit(seat) && !self.is_failing(seat);
        if !self.is_failing(Seat::first(leader)) || !in_touch.any(|host| passes(Seat::first(host)))
        {
            return None;
        }
        if self.schedule.surroundings.slow_check.is_some() {
            return Some((Promise::FailingHandsOver, leader));
        }
        // The leader restarts its wait after any change of a check's result, even one that falls
        // between two polls.
        let is_steady = |seat: Seat| {
            self.hosts[seat]
                .preferred_check
                .known_to_fail(self.now)
                .is_some()
        };
        Some(
            match self.is_undisturbed() && self.seats_of(0).all(is_steady) {
                true => (Promise::FailingHandsOverAtOnce, leader),
                false => (Promise::FailingHandsOver, leader),
            },
        )
    }

    /// Returns the time between two runs of the `prefer` check.
    pub(super) fn preferred_check_interval(&self) -> Duration {
        let slow = self.schedule.surroundings.slow_check;
        slow.unwrap_or(DEFAULT_INTERVAL)
    }

    /// Checks that failures which all hosts share move the VIP only once, if nothing else goes
    /// wrong.
    fn count_handover(&mut self, giver: Seat) {
        if self.schedule.surroundings.slow_check.is_none() || !self.is_undisturbed() {
            return;
        }
        self.tally.saw("handovers for a shared failure");
        self.hosts[giver].preferred_check.has_caused_handover = true;
        let has_handed_over = |seat: &Seat| self.hosts[*seat].preferred_check.has_caused_handover;
        if self.seats_of(giver.group).filter(has_handed_over).count() > 1 {
            self.violation = Some(Violation::SecondMoveForSharedFailure(giver.host));
        }
    }

    fn is_failing(&self, seat: Seat) -> bool {
        let symptom = self.hosts[seat.host].check.symptom(self.now);
        self.hosts[seat].preferred_check.fails() || symptom == Some(Symptom::Warning)
    }
}
