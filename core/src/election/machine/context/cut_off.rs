//! Pure: rules that detect a host that is cut off from the VIP's network, and that replace a leader
//! in that situation.
//!
//! Hosts test their connectivity by probing their neighbours with ARP or NDP. Once the leader has
//! found itself cut off, a standby probes too. If the standby reaches some other machine but not
//! the leader's host, it ends the leader's session. Lost heartbeats alone do not trigger this.
//!
//! If the heartbeats still arrive over another network, the standby first asks the leader to hand
//! over, once the VIP has been silent for a lock-delay. That saves the wait after the session's end.
//! The request applies to every group that the leader's session leads and in which the leader is
//! cut off, because a standby probes many VIPs in turn, and would miss the last one much later.
//!
//! Both ways are safe: a leader removes its VIP before a handover, and after the end of a session
//! the next leader must still wait for the lock-delay.

use alloc::string::String;
use core::net::IpAddr;

use super::MachineContext;
use crate::election::candidate::{Candidate, Member, rank};
use crate::election::machine::heartbeats::monitor::HeartbeatMonitor;
use crate::election::machine::voters::support::VOTER_TIMEOUT;
use crate::election::peer::{Datagram, Message, Neighbours};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Feature;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Probes this host's neighbours after it has lost the lock, to find out whether it is cut off
    /// from the VIP's network.
    ///
    /// A standby may have ended this host's session for that very reason, and this host should then
    /// not win the lock back. No probe is needed if a standby has recently replied to a heartbeat.
    pub(crate) fn probe_after_lock_loss(&mut self, now: Timestamp) {
        let is_heard = self.standby_replied_at() >= Some(now.before(self.params.voter_timeout()));
        if self.may_step_down() && !is_heard && self.standby_host().is_some() {
            self.probe_neighbours(now, self.standby_host());
        }
    }

    /// Records which machines answer on the network of the VIP.
    pub(crate) fn record_neighbours(
        &mut self,
        now: Timestamp,
        neighbours: Neighbours,
        leads: bool,
    ) {
        let if_alone = match leads {
            true => self.standby_host().is_some(),
            // Suppose that this standby knows no neighbour but the leader's host, and gets no reply
            // from it. Either of the two hosts may be cut off. So the standby counts as cut off
            // only if it already did, and still gets no heartbeats.
            false => self.connectivity.is_unanswered() && !self.listener.receives_heartbeats(),
        };
        self.connectivity
            .record_neighbours(now, neighbours, if_alone);
        self.listener.record_neighbours(now, neighbours);
    }

    /// Returns whether the leader's heartbeats are arriving. Always returns `false` while this host
    /// considers itself cut off because its neighbours did not answer a probe.
    pub(crate) fn receives_leader_heartbeats(&self) -> bool {
        !self.connectivity.is_unanswered()
            && self
                .listener
                .monitor()
                .is_some_and(HeartbeatMonitor::is_undoubted)
    }

    /// Makes the leader probe its neighbours if it may be cut off from the network, for example
    /// because no standby seems to reach it. `since` is when this host began to lead.
    ///
    /// This runs with each heartbeat, so it needs no timer.
    pub(crate) fn check_leader_connectivity(&mut self, now: Timestamp, since: Timestamp) {
        let misses_standbys = self.misses_standbys(now, since);
        if self
            .connectivity
            .poll_as_leader(now, self.may_step_down(), misses_standbys)
        {
            self.probe_neighbours(now, self.standby_host());
        }
    }

    /// Makes a standby probe its neighbours if its own or the leader's connectivity is in doubt.
    /// Deposes a leader that is cut off.
    pub(crate) fn check_standby_connectivity(&mut self, now: Timestamp, own: &SessionId) {
        let is_better_off = self.may_be_better_off();
        // End the cut-off leader's session only after a consistent read has shown that the store is
        // responding. Otherwise the request could be delayed, and take effect after the leader has
        // recovered.
        let reached_at = self.connectivity.reached_others_at();
        let is_confirmed = reached_at.is_some_and(|at| self.listener.is_confirmed_since(at));
        let asked_at = self.connectivity.asked_for_lock_at();
        if !is_better_off {
            self.connectivity.forget_doubt_of_leader();
        } else if is_confirmed && !self.listener.is_deposing() {
            self.connectivity.forget_reply();
            match asked_at.is_none() && self.expects_handover() {
                true => self.ask_for_lock(now, own),
                false => self.listener.depose(now, &mut self.outbox),
            }
        } else if asked_at.is_some() && self.listener.last_heartbeat_at() > asked_at {
            // The request for the lock may have been lost, so repeat it after each heartbeat. With
            // several groups, the shared socket answers most heartbeats, so repeats are rarer.
            self.ask_for_lock(now, own);
        }
        if self.neighbours_due().is_none_or(|at| now < at) {
            return;
        }
        let leader = self.listener.listens_to().cloned();
        if let Some(leader) = leader.as_ref().filter(|_| is_better_off) {
            self.listener.request_confirmation();
            self.reachability.confirm_miss();
            // Send a datagram to the other standbys, which puts them into the kernel's neighbour
            // table. The probe picks its targets from that table, and needs machines other than the
            // leader's host.
            self.send_to_all(now, own, leader, Message::LeaderQuery);
        }
        let contact = leader.and_then(|leader| self.group.by_session(&leader)?.contact);
        let contact = contact.or(self.leader_as_member().map(|member| member.contact));
        self.probe_neighbours(now, contact.map(|contact| contact.address.ip()));
    }

    fn ask_for_lock(&mut self, now: Timestamp, own: &SessionId) {
        self.connectivity.ask_for_lock(now);
        let contact = self.leader_as_member().map(|member| member.contact);
        if let Some((contact, leader)) = contact.zip(self.listener.listens_to()) {
            let group = self.params.group;
            let request = Datagram::new(now, own, leader, Message::SteppingDown { group });
            self.outbox.send(contact, request);
        }
    }

    /// Returns whether a cut-off leader is likely to hand over at once when asked. Otherwise the
    /// standby ends the session as early as it can, because the lock-delay then still follows.
    fn expects_handover(&self) -> bool {
        self.listener.receives_heartbeats()
            && self.reachability.missed_since().is_some()
            && self.params.lease_params.may_be_direct()
            && !self.hooks.has_before_standby()
    }

    /// Returns the name of the successor, if this leader is cut off and a standby has asked it to
    /// hand over. That standby is preferred to others of its rank, which may be cut off too.
    pub(crate) fn better_connected_host(&self, now: Timestamp, own: &SessionId) -> Option<String> {
        let requester = self.connectivity.better_connected_standby(now)?;
        let best = self.best_of(self.eligible(own, None))?;
        let is_preferred = |standby: &&Candidate| {
            standby.session == *requester && rank(standby.priority) == rank(best.priority)
        };
        let preferred = self.best_of(self.eligible(own, None).filter(is_preferred));
        Some(preferred.unwrap_or(best).value.clone())
    }

    pub(crate) fn neighbours_due(&self) -> Option<Timestamp> {
        let is_unheard =
            self.listener.leader().is_some() && self.listener.last_heartbeat_at().is_none();
        let replace_at = self.may_be_better_off().then(|| {
            let missed_since = self.reachability.missed_since();
            let tolerated = self.params.lease_params.direct().lock_delay();
            missed_since
                .filter(|_| self.expects_handover())
                .map_or(Timestamp::ZERO, |since| since + tolerated)
        });
        self.connectivity.standby_deadline(replace_at, is_unheard)
    }

    fn probe_neighbours(&mut self, now: Timestamp, leader: Option<IpAddr>) {
        self.outbox.push(self.connectivity.start_probe(now, leader));
    }

    fn may_step_down(&self) -> bool {
        let lease_params = &self.params.lease_params;
        lease_params.is_managed()
            && self.identity.contact().is_some()
            && lease_params.keeps(Rule::CutOffLeaderStepsDown)
    }

    /// Returns whether there are standbys, but none seems to reach this leader.
    ///
    /// Standbys report whether the VIP answers their probes. Replies to heartbeats count only if
    /// there is no such report, because heartbeats may use another network.
    fn misses_standbys(&self, now: Timestamp, since: Timestamp) -> bool {
        let recently = now.before(VOTER_TIMEOUT * self.params.pacing.voter_time_factor);
        let is_heard = || since > recently || self.standby_replied_at() > Some(recently);
        !self
            .reachability
            .is_reported_reachable(now)
            .unwrap_or_else(is_heard)
            && self.standby_host().is_some()
    }

    /// Returns the send time of the newest heartbeat to which a standby has replied. Witnesses are
    /// ignored, because they may be on any network.
    fn standby_replied_at(&self) -> Option<Timestamp> {
        self.group
            .fit()
            .filter_map(|standby| self.voter_support.last_answer_of(&standby.value))
            .max()
    }

    fn standby_host(&self) -> Option<IpAddr> {
        let standbys = self
            .group
            .fit()
            .filter(|standby| standby.value != self.params.value);
        standbys
            .filter_map(|standby| Some(standby.contact?.address.ip()))
            .min()
    }

    /// Returns whether the leader seems to be cut off, and this standby could replace it. Two signs
    /// are required:
    ///
    /// - The leader no longer advertises itself as a candidate, as happens when it finds itself cut
    ///   off.
    /// - This standby misses the leader's heartbeats, or cannot reach the VIP.
    fn may_be_better_off(&self) -> bool {
        let monitor = self.leader_as_member().and(self.listener.monitor());
        monitor.is_some_and(|monitor| {
            monitor.is_missed() || self.reachability.misses_address(monitor.leader())
        }) && self.may_take_lock()
            && self.problems.allows(Feature::PeerWatch)
    }

    fn leader_as_member(&self) -> Option<&Member> {
        let leader = self.listener.leader()?;
        let member = self.group.member(&leader.value);
        member.filter(|_| self.group.by_session(&leader.session).is_none())
    }
}
