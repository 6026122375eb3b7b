//! Pure: tracks whether this host is cut off from the VIP's network, and decides when it probes its
//! neighbours.
//!
//! If no neighbour replies, the host stops advertising itself in the store as a candidate for
//! leadership, and registers only as a running host. A leader does the same, but keeps leading,
//! because it cannot tell whether any other host is better connected.
//!
//! Invariant: this component never affects how long a leader may keep the VIP, or how long a
//! standby must wait for it.

use core::net::IpAddr;
use core::time::Duration;

use crate::election::machine::Action;
use crate::election::machine::probes::reachability::REPEAT;
use crate::election::peer::Neighbours;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// How often a host probes its neighbours while it, or its leader, is cut off from the network. A
/// standby that gets no heartbeats from a new leader also waits this long before it first probes.
pub(crate) const CUT_OFF_INTERVAL: Duration = Duration::from_secs(1);

/// How long a probe of the neighbours waits for their replies.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// The interval between later probes of a standby that gets no heartbeats. It is long because some
/// networks block all heartbeats.
const NO_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Connectivity {
    /// Whether this host's last probe of its neighbours on the VIP's network went unanswered.
    cut_off: bool,
    /// Whether the periodic probes of the leader's VIP have reached neither that VIP nor any other
    /// machine. A heartbeat does not clear this flag, because heartbeats may use another network.
    is_isolated: bool,
    /// Whether a standby has just reported that it does not reach this leader.
    is_doubted: bool,
    /// When this standby next probes its neighbours, if it is cut off or has had no heartbeat by
    /// then.
    due: Timestamp,
    /// When the last probe was requested.
    probed_at: Timestamp,
    /// Whether the last probe got a reply from a third machine, but none from the leader's host.
    reaches_others: bool,
    /// When this standby last asked its cut-off leader to hand over.
    asked_for_lock_at: Option<Timestamp>,
    /// The session of the last standby that has asked this leader to hand over, and when it asked.
    asked_by: Option<(SessionId, Timestamp)>,
}

impl Connectivity {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            due: now,
            probed_at: now,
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
        // Conclude that this host is isolated only while the leader's heartbeats still arrive.
        // Without them, the probes may be unanswered just because the leader is dead and the
        // network has no other machine.
        self.is_isolated = is_isolated && (is_leader_heard || self.is_isolated);
    }

    pub(crate) const fn record_connected(&mut self) {
        self.cut_off = false;
    }

    pub(crate) const fn record_doubt(&mut self) {
        self.is_doubted = true;
    }

    /// Records that this standby has begun to monitor a new leader.
    pub(crate) fn meet_leader(&mut self, now: Timestamp) {
        self.due = now + CUT_OFF_INTERVAL;
        self.forget_doubt_of_leader();
    }

    /// Updates whether this host is cut off, from the result of probing its neighbours.
    ///
    /// `Neighbours::Alone` means that this host knows only one other machine, which did not reply.
    /// Either of the two may be cut off, so the caller decides that case with
    /// `is_cut_off_if_alone`.
    pub(crate) fn record_neighbours(
        &mut self,
        now: Timestamp,
        neighbours: Neighbours,
        is_cut_off_if_alone: bool,
    ) {
        self.cut_off = match neighbours {
            Neighbours::Others(_) | Neighbours::LeaderHost => false,
            Neighbours::NoReplies => true,
            Neighbours::Alone => is_cut_off_if_alone,
        };
        // One probe serves all groups of the process, so it may have been sent shortly before this
        // group asked for it. Accept a reply that is up to one interval older than our request.
        self.reaches_others =
            matches!(neighbours, Neighbours::Others(at) if at + CUT_OFF_INTERVAL >= self.probed_at);
        if !matches!(neighbours, Neighbours::Others(_)) {
            // This host is no better connected than the leader, so it stops asking for the lock.
            self.asked_for_lock_at = None;
        }
        if self.cut_off {
            self.due = now + CUT_OFF_INTERVAL;
        }
    }

    /// Returns whether a leader must probe its neighbours now, to find out whether it is cut off.
    ///
    /// If `may_step_down` is `false`, the leader could not act on the result. It then never probes,
    /// and never counts as cut off.
    pub(crate) fn poll_as_leader(
        &mut self,
        now: Timestamp,
        may_step_down: bool,
        misses_standbys: bool,
    ) -> bool {
        // Both flags mean that this host seems cut off, but only a standby ever clears
        // `is_isolated`. So a leader moves that flag into `cut_off`, which its next successful
        // probe clears.
        self.cut_off = (core::mem::take(&mut self.is_isolated) || self.cut_off) && may_step_down;
        if !may_step_down {
            return false;
        }
        // Keep the traffic low, because a firewall between the hosts can make these probes repeat
        // for days. All groups probe at the same instants, so that one ARP or NDP request serves
        // them all.
        let interval = if self.cut_off {
            CUT_OFF_INTERVAL
        } else {
            REPEAT
        };
        let round = |at: Timestamp| at.since_boot().as_secs() / interval.as_secs();
        let is_due = round(self.probed_at + CUT_OFF_INTERVAL / 2) < round(now);
        let is_doubted =
            now >= self.probed_at + CUT_OFF_INTERVAL && core::mem::take(&mut self.is_doubted);
        is_doubted || is_due && (self.cut_off || misses_standbys)
    }

    /// Returns when a standby next probes its neighbours, or `None` if it has no reason to.
    ///
    /// `replace_at` is the earliest time at which this standby may replace its cut-off leader, if
    /// it has one. The probe that justifies the replacement ends no sooner.
    pub(crate) fn standby_deadline(
        &self,
        replace_at: Option<Timestamp>,
        is_leader_unheard: bool,
    ) -> Option<Timestamp> {
        match replace_at {
            Some(at) => Some(at.before(PROBE_TIME).max(self.probed_at + CUT_OFF_INTERVAL)),
            None => (self.cut_off || is_leader_unheard).then_some(self.due),
        }
    }

    /// If the last probe reached some other machine but not the leader's host, returns when that
    /// probe was requested.
    pub(crate) fn reached_others_at(&self) -> Option<Timestamp> {
        self.reaches_others.then_some(self.probed_at)
    }

    pub(crate) const fn forget_reply(&mut self) {
        self.reaches_others = false;
    }

    /// Records that this standby no longer has a reason to replace its leader.
    pub(crate) const fn forget_doubt_of_leader(&mut self) {
        (self.reaches_others, self.asked_for_lock_at) = (false, None);
    }

    /// Returns when this standby last asked its cut-off leader to hand over.
    pub(crate) const fn asked_for_lock_at(&self) -> Option<Timestamp> {
        self.asked_for_lock_at
    }

    /// Records that this standby asks its cut-off leader to hand over.
    pub(crate) const fn ask_for_lock(&mut self, now: Timestamp) {
        self.asked_for_lock_at = Some(now);
    }

    /// Records that the standby with this session has asked this leader to hand over.
    pub(crate) fn record_request_for_lock(&mut self, now: Timestamp, standby: SessionId) {
        self.asked_by = Some((standby, now));
    }

    /// Returns the standby that has just asked for the lock, if this leader is cut off.
    pub(crate) fn better_connected_standby(&self, now: Timestamp) -> Option<&SessionId> {
        let (standby, asked_at) = self.asked_by.as_ref()?;
        (self.cut_off && now < *asked_at + CUT_OFF_INTERVAL).then_some(standby)
    }

    /// Returns the action that probes the neighbours and the host at `leader`, and records that the
    /// probe is in flight.
    pub(crate) fn start_probe(&mut self, now: Timestamp, leader: Option<IpAddr>) -> Action {
        (self.probed_at, self.due, self.reaches_others) = (now, now + NO_HEARTBEAT_INTERVAL, false);
        Action::ProbeNeighbours {
            leader,
            within: PROBE_TIME,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn incoming_heartbeat_does_not_clear_a_standbys_network_isolation_flag() {
        let mut connectivity = Connectivity::new(at(0));
        connectivity.set_isolated(true, false);
        assert!(!connectivity.is_cut_off());
        connectivity.set_isolated(true, true);
        connectivity.record_connected();
        assert!(connectivity.is_cut_off());
    }

    #[test]
    fn standby_keeps_probing_its_neighbours_until_one_replies() {
        let mut connectivity = Connectivity::new(at(0));
        connectivity.record_neighbours(at(0), Neighbours::NoReplies, false);
        assert_eq!(connectivity.standby_deadline(None, false), Some(at(1000)));
        connectivity.record_neighbours(at(1000), Neighbours::LeaderHost, false);
        assert_eq!(connectivity.standby_deadline(None, false), None);
    }
}
