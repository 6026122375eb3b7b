//! Pure: whether this host is cut off from the network of the VIP, and when it probes its
//! neighbours.
//!
//! A host that no machine answers there is no candidate: it swaps its entry in the store for that
//! of a member. A leader does so too, and goes on leading, because it cannot tell whether any host
//! is better off.
//!
//! Invariant: no lease and no wait for a lease depends on this component.

use core::net::IpAddr;
use core::time::Duration;

use crate::election::machine::Action;
use crate::election::machine::probes::reachability::REPEAT;
use crate::election::peer::Neighbours;
use crate::election::time::Timestamp;

/// How often a host asks while it is cut off, or its leader is. Also how soon a host that hears no leader does.
pub(crate) const CUT_OFF_PACE: Duration = Duration::from_secs(1);

/// How often a host that hears no leader asks later on. Some networks let no heartbeat through.
const UNHEARD_PACE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Connectivity {
    /// Whether no machine answers on the network of the VIP.
    cut_off: bool,
    /// Whether the driver has found that too. No heartbeat ends this, because a heartbeat may come over
    /// another network.
    is_isolated: bool,
    /// Whether a standby has just missed the VIP of this leader.
    is_doubted: bool,
    /// When a standby probes next, unless the leader has shown by then that this host is connected.
    due: Timestamp,
    /// When the last probe was requested.
    asked_at: Timestamp,
    /// Whether a third machine has answered since, and the leader's host has not.
    reaches_others: bool,
}

impl Connectivity {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            due: now,
            asked_at: now,
            ..Self::default()
        }
    }

    /// Returns whether this host seems to be cut off, so that no client could reach the VIP here.
    pub(crate) const fn is_cut_off(&self) -> bool {
        self.cut_off || self.is_isolated
    }

    /// Returns whether this host's own probe of its neighbours has gone unanswered.
    pub(crate) const fn is_unanswered(&self) -> bool {
        self.cut_off
    }

    pub(crate) const fn set_isolated(&mut self, is_isolated: bool, is_leader_heard: bool) {
        // A leader that is not heard may be dead, and have been the only other machine.
        self.is_isolated = is_isolated && (is_leader_heard || self.is_isolated);
    }

    pub(crate) const fn record_connected(&mut self) {
        self.cut_off = false;
    }

    pub(crate) const fn record_doubt(&mut self) {
        self.is_doubted = true;
    }

    /// Records that this standby listens to another leader.
    pub(crate) fn meet_leader(&mut self, now: Timestamp) {
        (self.due, self.reaches_others) = (now + CUT_OFF_PACE, false);
    }

    /// Records who answers. `is_cut_off_if_alone` applies if the probed host is the only known neighbour.
    pub(crate) fn record_neighbours(
        &mut self,
        now: Timestamp,
        neighbours: Neighbours,
        is_cut_off_if_alone: bool,
    ) {
        self.cut_off = match neighbours {
            Neighbours::Others(_) | Neighbours::LeaderHost => false,
            Neighbours::Nobody => true,
            Neighbours::Alone => is_cut_off_if_alone,
        };
        // The groups of a process share a probe, so its reply may be a little older than this group's.
        self.reaches_others =
            matches!(neighbours, Neighbours::Others(at) if at + CUT_OFF_PACE >= self.asked_at);
        if self.cut_off {
            self.due = now + CUT_OFF_PACE;
        }
    }

    /// Returns whether a leader has to probe now. One that may not step down is never cut off.
    pub(crate) fn poll_as_leader(
        &mut self,
        now: Timestamp,
        may_step_down: bool,
        misses_standbys: bool,
    ) -> bool {
        // The driver does not probe our own VIP, so from now on the neighbours decide.
        self.cut_off = (core::mem::take(&mut self.is_isolated) || self.cut_off) && may_step_down;
        if !may_step_down {
            return false;
        }
        // Behind a firewall this goes on for days. All groups probe at the same instants, and so share the frames.
        let pace = if self.cut_off { CUT_OFF_PACE } else { REPEAT };
        let round = |at: Timestamp| at.since_boot().as_secs() / pace.as_secs();
        let is_due = round(self.asked_at + CUT_OFF_PACE / 2) < round(now);
        let is_doubted =
            now >= self.asked_at + CUT_OFF_PACE && core::mem::take(&mut self.is_doubted);
        is_doubted || is_due && (self.cut_off || misses_standbys)
    }

    /// Returns when a standby probes next, if it has a reason to.
    pub(crate) fn standby_deadline(
        &self,
        may_be_better_off: bool,
        is_leader_unheard: bool,
    ) -> Option<Timestamp> {
        match may_be_better_off {
            true => Some(self.asked_at + CUT_OFF_PACE),
            false => (self.cut_off || is_leader_unheard).then_some(self.due),
        }
    }

    /// Returns when the probe was requested that a third machine has answered, but not the leader's host.
    pub(crate) fn reached_others_at(&self) -> Option<Timestamp> {
        self.reaches_others.then_some(self.asked_at)
    }

    pub(crate) const fn forget_reply(&mut self) {
        self.reaches_others = false;
    }

    /// Returns the probe for the neighbours, and for the host at `leader`.
    pub(crate) fn ask(&mut self, now: Timestamp, leader: Option<IpAddr>) -> Action {
        (self.asked_at, self.due, self.reaches_others) = (now, now + UNHEARD_PACE, false);
        Action::AskNeighbours {
            leader,
            within: CUT_OFF_PACE / 2,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn isolation_needs_heard_leader_and_outlasts_heartbeats() {
        let mut connectivity = Connectivity::new(at(0));
        connectivity.set_isolated(true, false);
        assert!(!connectivity.is_cut_off());
        connectivity.set_isolated(true, true);
        connectivity.record_connected();
        assert!(connectivity.is_cut_off());
    }

    #[test]
    fn unanswered_standby_probes_again_until_neighbour_replies() {
        let mut connectivity = Connectivity::new(at(0));
        connectivity.record_neighbours(at(0), Neighbours::Nobody, false);
        assert_eq!(connectivity.standby_deadline(false, false), Some(at(1000)));
        connectivity.record_neighbours(at(1000), Neighbours::LeaderHost, false);
        assert_eq!(connectivity.standby_deadline(false, false), None);
    }
}
