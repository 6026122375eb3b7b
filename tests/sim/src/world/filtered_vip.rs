//! Pure: checks that a VIP which has stopped answering moves once, and that no other VIP moves for
//! being unreachable.

use std::time::Duration;

use vip_core::election::status::StepDownReason;

use super::World;
use crate::fault::{Fault, Target};
use crate::group::Seat;
use crate::invariants::{Promise, Violation};

/// How long a VIP must have been up until every standby has reported that it answers.
const REPORTED: Duration = Duration::from_secs(3);

/// A filter that lasts for less than this must not move the VIP.
const TOLERATED: Duration = Duration::from_millis(7_500);

/// The filter for the VIP's frames on one host's switch port.
#[derive(Debug, Default)]
pub(super) struct VipFilter {
    /// The number of active faults that filter the VIP.
    pub(super) faults: u32,
    /// How often the host has handed over because no standby could reach the VIP.
    handovers: u32,
}

impl World<'_> {
    /// Returns the unmet guarantee if the leader keeps a VIP that answered until a filter began.
    /// Applies if that filter is the only fault so far.
    pub(super) fn owed_by_filtered_leader(&self, leader: usize) -> Option<(Promise, usize)> {
        let first = self.schedule.faults.first()?;
        let is_owed = self.hosts[Seat::first(leader)].filter.faults > 0
            && self.disturbances().eq([first.fault])
            && self.leader_since(0)? + REPORTED < first.at;
        is_owed.then_some((Promise::LostVipMoves, leader))
    }

    /// Checks a handover, if its reason is that no standby could reach the VIP. Applies if the only
    /// faults so far are filters and standbys' dead ports, and the leader's own port works.
    pub(super) fn check_unreachable_handover(&mut self, giver: Seat) {
        let election = self.hosts[giver].election.as_ref();
        let reason = election.and_then(|election| election.machine.status().step_down_reason);
        if !matches!(reason, Some(StepDownReason::Unanswered(_))) {
            return;
        }
        if !self.network.has_clients(giver.host) {
            return self.tally.saw("handovers from a dead port");
        }
        self.tally.saw("handovers of an unreachable address");
        self.hosts[giver].filter.handovers += 1;
        let whom = Target::Standby;
        let is_filter = |fault| matches!(fault, Fault::FilterVip { .. });
        let is_known = |fault| is_filter(fault) || fault == Fault::CutPort { whom };
        if !self.disturbances().all(is_known) {
            return;
        }
        let mut faults = self.schedule.faults.iter().zip(&self.victims);
        let was_lost = faults.any(|(timed, victim)| {
            is_filter(timed.fault)
                && *victim == giver.host
                && !timed.at.is_zero()
                && timed.at + TOLERATED < timed.until.min(self.now)
        });
        let handovers = |seat: Seat| self.hosts[seat].filter.handovers;
        if !was_lost || self.seats_of(giver.group).map(handovers).sum::<u32>() > 1 {
            self.violation = Some(Violation::Broken(Promise::OnlyLostVipMoves, giver.host));
        }
    }
}
