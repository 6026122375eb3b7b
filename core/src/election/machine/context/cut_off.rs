//! Pure: rules that decide when a host probes its neighbours, and when a standby replaces a leader
//! that is cut off.
//!
//! A standby ends the session of such a leader if a third machine answers the standby and the
//! leader's host does not. Both probe by ARP or NDP, so lost heartbeats replace no leader. The end
//! of a session is waited out whatever has caused it.

use core::net::IpAddr;

use super::MachineContext;
use crate::election::candidate::Member;
use crate::election::machine::heartbeats::monitor::HeartbeatMonitor;
use crate::election::machine::voters::support::SILENT_FOR;
use crate::election::peer::{Message, Neighbours};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Feature;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Lets a leader that has lost its lock ask, too. If it was deposed because it is cut off, it must not win again.
    pub(crate) fn look_why_deposed(&mut self, now: Timestamp) {
        let is_heard = self.standby_heard_at() >= Some(now.before(self.params.voter_timeout()));
        if self.may_give_way() && !is_heard && self.standby_host().is_some() {
            self.ask_neighbours(now, self.standby_host());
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
            // A leader that is not heard may be dead. One that is heard may be the host that does not answer.
            false => self.connectivity.is_unanswered() && !self.listener.is_leader_heard(),
        };
        self.connectivity
            .record_neighbours(now, neighbours, if_alone);
        self.listener.record_neighbours(now, neighbours);
    }

    /// Returns whether the leader was heard, and nothing has cast doubt on it or on this host since.
    pub(crate) fn hears_leader(&self) -> bool {
        !self.connectivity.is_unanswered()
            && self
                .listener
                .monitor()
                .is_some_and(HeartbeatMonitor::is_undoubted)
    }

    /// Lets a host that has led `since` probe its neighbours, unless a standby shows that it is reached.
    /// This needs no deadline, because a leader is called for each heartbeat.
    pub(crate) fn look_whether_reached(&mut self, now: Timestamp, since: Timestamp) {
        let misses_standbys = self.misses_standbys(now, since);
        if self
            .connectivity
            .poll_as_leader(now, self.may_give_way(), misses_standbys)
        {
            self.ask_neighbours(now, self.standby_host());
        }
    }

    /// Lets a standby probe its neighbours if they are in doubt, and replace a leader that is cut off.
    pub(crate) fn look_for_neighbours(&mut self, now: Timestamp, own: &SessionId) {
        let is_better_off = self.may_be_better_off();
        // The consistent read shows that the store answers: a delayed request might depose a leader that is back.
        let reached_at = self.connectivity.reached_others_at();
        let is_proven = reached_at.is_some_and(|at| self.listener.is_proven_since(at));
        if !is_better_off {
            self.connectivity.forget_reply();
        } else if is_proven && !self.listener.is_deposing() {
            self.connectivity.forget_reply();
            self.listener.depose(now, &mut self.outbox);
        }
        if self.neighbours_due().is_none_or(|at| now < at) {
            return;
        }
        let leader = self.listener.listens_to().cloned();
        if let Some(leader) = leader.as_ref().filter(|_| is_better_off) {
            self.listener.request_proof();
            self.reachability.confirm_miss();
            // The other standbys are third machines, too. This makes them known to the kernel.
            self.say_to_all(now, own, leader, Message::Question);
        }
        let contact = leader.and_then(|leader| self.group.by_session(&leader)?.contact);
        let contact = contact.or(self.leader_as_member().map(|member| member.contact));
        self.ask_neighbours(now, contact.map(|contact| contact.address.ip()));
    }

    pub(crate) fn neighbours_due(&self) -> Option<Timestamp> {
        let is_unheard = self.listener.leader().is_some() && self.listener.heard_at().is_none();
        self.connectivity
            .standby_deadline(self.may_be_better_off(), is_unheard)
    }

    fn ask_neighbours(&mut self, now: Timestamp, leader: Option<IpAddr>) {
        self.outbox.push(self.connectivity.ask(now, leader));
    }

    fn may_give_way(&self) -> bool {
        let terms = &self.params.terms;
        terms.is_managed()
            && self.identity.contact().is_some()
            && terms.keeps(Rule::CutOffLeaderGivesWay)
    }

    /// The heartbeats may go over another network, so what a standby says about the address comes first.
    fn misses_standbys(&self, now: Timestamp, since: Timestamp) -> bool {
        let lately = now.before(SILENT_FOR * self.params.pacing.voter_time_factor);
        let is_heard = || since > lately || self.standby_heard_at() > Some(lately);
        !self
            .reachability
            .is_told_reached(now)
            .unwrap_or_else(is_heard)
            && self.standby_host().is_some()
    }

    /// A witness does not count, because it may be on any network.
    fn standby_heard_at(&self) -> Option<Timestamp> {
        self.group
            .fit()
            .filter_map(|standby| self.backing.last_answer_of(&standby.value))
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

    /// Returns whether this host could replace a leader that is no candidate, and that it does not reach.
    fn may_be_better_off(&self) -> bool {
        let hearing = self.leader_as_member().and(self.listener.monitor());
        hearing.is_some_and(|hearing| {
            hearing.is_missed() || self.reachability.misses_address(hearing.leader())
        }) && self.may_lead()
            && self.problems.allows(Feature::PeerWatch)
    }

    fn leader_as_member(&self) -> Option<&Member> {
        let leader = self.listener.leader()?;
        let member = self.group.member(&leader.value);
        member.filter(|_| self.group.by_session(&leader.session).is_none())
    }
}
