//! Pure: whether this host is cut off from the network of the address, and what follows if it leads.
//!
//! A host that nobody answers there is no candidate: it swaps its entry in the store for that of a member. A leader does
//! so, too, and goes on leading, because it cannot tell whether anybody is better off. A standby can. It ends the
//! session of such a leader if a third machine answers it, and the leader's host does not.
//!
//! Both ask by ARP or NDP, so lost heartbeats replace nobody. The end of a session is waited out whatever has caused it.

use core::net::IpAddr;
use core::time::Duration;

use crate::election::candidate::Member;
use crate::election::machine::backing::SILENT_FOR;
use crate::election::machine::reachability::REPEAT;
use crate::election::machine::{Action, Machine, MachineContext};
use crate::election::peer::{Message, Neighbours};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Feature;
use crate::election::time::Timestamp;

/// How often a host asks while it is cut off, or its leader is. Also how soon a host that hears no leader does.
pub(super) const CUT_OFF_PACE: Duration = Duration::from_secs(1);

/// How often a host that hears no leader asks later on. Some networks let no heartbeat through.
const UNHEARD_PACE: Duration = Duration::from_secs(60);

impl Machine {
    /// Records for the next step whether neither the leader's address nor any other machine answers this standby. It is no
    /// candidate then, and lets others take a free lock first. It still vouches, and no lease or wait depends on this.
    pub fn set_isolated(&mut self, is_isolated: bool) {
        let peers = &mut self.core.peers;
        // A leader that is not heard may be dead, and have been the only other machine.
        peers.is_isolated = is_isolated && (peers.is_leader_heard() || peers.is_isolated);
    }
}

impl super::Peers {
    fn is_leader_heard(&self) -> bool {
        self.hearing.as_ref().is_some_and(|it| !it.is_missed())
    }
}

impl MachineContext {
    /// Returns whether this host seems to be cut off, so that nobody could reach the address here.
    pub(crate) const fn is_cut_off(&self) -> bool {
        self.peers.cut_off || self.peers.is_isolated
    }

    /// Records who answers on the network of the address.
    pub(crate) fn record_neighbours(
        &mut self,
        now: Timestamp,
        neighbours: Neighbours,
        leads: bool,
    ) {
        self.peers.cut_off = match neighbours {
            Neighbours::Others(_) | Neighbours::LeaderHost => false,
            Neighbours::Nobody => true,
            Neighbours::Alone if leads => self.standby_host().is_some(),
            // A leader that is not heard may be dead. One that is heard may be the host that does not answer.
            Neighbours::Alone => self.peers.cut_off && !self.peers.is_leader_heard(),
        };
        let peers = &mut self.peers;
        // The groups of a process share a question, so its answer may be a little older than this group's.
        peers.reaches_others = matches!(neighbours, Neighbours::Others(at) if at + CUT_OFF_PACE >= peers.neighbours_asked_at);
        if peers.cut_off {
            peers.neighbours_at = now + CUT_OFF_PACE;
        }
        match (neighbours, &mut peers.hearing) {
            (Neighbours::Others(at), Some(hearing)) => hearing.connected(at.min(now)),
            (Neighbours::LeaderHost, Some(hearing)) => hearing.host_answered(),
            (Neighbours::Nobody | Neighbours::Alone, _) | (_, None) => {}
        }
    }

    /// Lets a host that has led `since` ask who answers it, unless a standby shows that it is reached. This needs no
    /// deadline, because a leader is called for each heartbeat.
    pub(crate) fn look_whether_reached(&mut self, now: Timestamp, since: Timestamp) {
        // The caller does not ask for our own address, so from now on the neighbours decide.
        self.peers.cut_off |= core::mem::take(&mut self.peers.is_isolated);
        if !self.may_give_way() {
            self.peers.cut_off = false;
            return;
        }
        // Behind a firewall this goes on for days. All groups ask at the same instants, and so share the frames.
        let pace = if self.peers.cut_off {
            CUT_OFF_PACE
        } else {
            REPEAT
        };
        let round = |at: Timestamp| at.since_boot().as_secs() / pace.as_secs();
        let is_due = round(self.peers.neighbours_asked_at + CUT_OFF_PACE / 2) < round(now);
        let is_doubted = now >= self.peers.neighbours_asked_at + CUT_OFF_PACE
            && core::mem::take(&mut self.peers.is_doubted);
        if is_doubted || is_due && (self.peers.cut_off || self.misses_standbys(now, since)) {
            self.ask_neighbours(now, self.standby_host());
        }
    }

    /// Lets a leader that has lost its lock ask, too. If it was deposed because it is cut off, it must not win again.
    pub(crate) fn look_why_deposed(&mut self, now: Timestamp) {
        let is_heard = self.standby_heard_at() >= Some(now.before(self.voter_patience()));
        if self.may_give_way() && !is_heard && self.standby_host().is_some() {
            self.ask_neighbours(now, self.standby_host());
        }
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

    /// Lets a standby ask who answers it, if that is in doubt, and replace a leader that is cut off.
    pub(crate) fn look_for_neighbours(&mut self, now: Timestamp, own: &SessionId) {
        let (is_better_off, peers) = (self.may_be_better_off(), &self.peers);
        // The proof shows that the store answers: a request that is held up might depose a leader that is back.
        if is_better_off
            && peers.reaches_others
            && peers.proven_at >= peers.neighbours_asked_at
            && peers.deposing.is_none()
        {
            self.peers.reaches_others = false;
            self.end_leaders_session(now);
        }
        self.peers.reaches_others &= is_better_off;
        if self.neighbours_due().is_none_or(|at| now < at) {
            return;
        }
        let leader = self.listens_to().cloned();
        if let Some(leader) = leader.as_ref().filter(|_| is_better_off) {
            self.peers.look = true;
            self.reachability.confirm_miss();
            // The other standbys are third machines, too. This makes them known to the kernel.
            self.say_to_all(now, own, leader, Message::Question);
        }
        let contact = leader.and_then(|leader| self.group.by_session(&leader)?.contact);
        let contact = contact.or(self.leader_as_member().map(|member| member.contact));
        self.ask_neighbours(now, contact.map(|contact| contact.address.ip()));
    }

    pub(super) fn neighbours_due(&self) -> Option<Timestamp> {
        if self.may_be_better_off() {
            return Some(self.peers.neighbours_asked_at + CUT_OFF_PACE);
        }
        let hearing = self.peers.hearing.as_ref();
        let unheard = hearing.is_some_and(|hearing| hearing.heard_at().is_none());
        (self.peers.cut_off || unheard).then_some(self.peers.neighbours_at)
    }

    fn ask_neighbours(&mut self, now: Timestamp, leader: Option<IpAddr>) {
        let peers = &mut self.peers;
        (peers.neighbours_asked_at, peers.reaches_others) = (now, false);
        peers.neighbours_at = now + UNHEARD_PACE;
        let within = CUT_OFF_PACE / 2;
        self.outbox.push(Action::AskNeighbours { leader, within });
    }

    /// Returns whether this host could replace a leader that is no candidate, and that it does not reach.
    fn may_be_better_off(&self) -> bool {
        let hearing = self.leader_as_member().and(self.peers.hearing.as_ref());
        hearing.is_some_and(|hearing| {
            hearing.is_missed() || self.reachability.misses_address(&hearing.leader)
        }) && self.may_lead()
            && self.problems.allows(Feature::PeerWatch)
    }

    fn leader_as_member(&self) -> Option<&Member> {
        let leader = &self.peers.hearing.as_ref()?.leader;
        let member = self
            .group
            .members()
            .iter()
            .find(|member| member.value == leader.value);
        member.filter(|_| self.group.by_session(&leader.session).is_none())
    }
}
