//! Pure: noticing a leader that is no longer heard.
//!
//! A host that considers a leader dead may end its session, because a lease holds whatever the
//! session dies of. A wrong guess costs a failover, but never leads to a second holder. For
//! clients, it is as bad as a death. So a host ends the leader's session only if all of this is
//! true:
//!
//! - It has heard this leader in this tenure. If heartbeats have never got through, their absence
//!   proves nothing.
//! - The leader has missed several heartbeats in a row, for as long as a supervisor may take to
//!   restart it. It has also been silent for so long that the kernel has removed its address when
//!   the lock-delay is over ([`LeaseTerms::patience`](crate::election::lease::LeaseTerms)).
//! - Its list of voters is not direct. Under such a list, the voters take the lock instead, and
//!   the end of the session would make them wait anew.
//! - This process itself was running all the time.
//! - No other candidate that answers hears the leader. If none answers, this host is not the one
//!   that is cut off ([`HeartbeatMonitor`]).
//! - The store has shown the leader as such during this silence, by a consistent read. A host that is
//!   cut off from the store is cut off from the leader, too, and its request would be carried out only
//!   when all is well again.
//!
//! A host that has ended a session, or whose own session was ended, does not end another one for a
//! while. Otherwise a link that comes and goes would move the address back and forth.
//!
//! A leader that finds itself cut off is replaced without all this: see [`cut_off`].

mod cut_off;
mod heartbeats;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use self::cut_off::CUT_OFF_PACE;
pub use self::heartbeats::LONGEST_SPARSE_BEAT;
use super::heartbeat_monitor::{HeartbeatMonitor, Verdict};
use super::{Action, DeadlineReason, MachineContext};
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId, Pending};
use crate::election::candidate::Contact;
use crate::election::peer::{Datagram, Message};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{Feature, Holder, StoreOperation};
use crate::election::time::Timestamp;

/// For how long we suspect nobody after we have ended a session, or have lost the lead ourselves.
const HOLD_OFF: Duration = Duration::from_secs(10);

/// The pause before we try again to end a session, and the timeout of one try. A Consul that has
/// just lost its leader, maybe together with ours, lets requests hang for much longer than it takes
/// to elect another one.
const DEPOSE_PAUSE: Duration = Duration::from_millis(250);
const DEPOSE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Peers {
    /// When our next heartbeat is due, if we lead.
    beat_at: Timestamp,
    /// The session in our last heartbeat.
    led_as: Option<SessionId>,
    /// When to say again that this leader gives way, if it does.
    give_way_at: Timestamp,
    hearing: Option<HeartbeatMonitor>,
    /// Whether this leader needs the answers of its voters now, because the store is late.
    needs_voters: bool,
    /// The session of the last leader that was listened to.
    followed: Option<SessionId>,
    /// Whether the last heartbeat has asked for no vouch. If its sender has voters, its lease has ended.
    pub(super) heard_no_question: bool,
    /// Whether this host has missed the last leader's heartbeats while other machines answered it, and none has come since.
    /// A host that was cut off itself has learnt nothing from that silence.
    pub(super) misses_heartbeats: bool,
    /// The last heartbeat of a leader that was not yet seen in the key. It may be the only one.
    early: Option<((Timestamp, SocketAddr), Datagram)>,
    /// When the machine wanted to be called. A process that was not running then has heard nobody.
    due: Option<Timestamp>,
    not_before: Timestamp,
    /// When the last consistent read was sent that showed another host as the leader.
    proven_at: Timestamp,
    /// Whether a proof is wanted.
    look: bool,
    /// Whether the store has left a read unanswered since the last proof.
    pub(super) lost_consul: bool,
    /// The sequence number of each candidate's newest question.
    questions: BTreeMap<SessionId, u64>,
    deposing: Option<(Pending, Holder, Duration)>,
    /// Whether nobody answers on the network of the address.
    cut_off: bool,
    /// Whether the caller has found that, too. No heartbeat ends this, because it may come over another network.
    pub(super) is_isolated: bool,
    /// Whether a standby has just missed the address of this leader.
    is_doubted: bool,
    /// When to ask on that network, unless the leader has shown by then that this host is connected
    /// to it.
    neighbours_at: Timestamp,
    /// When that was last asked.
    neighbours_asked_at: Timestamp,
    /// Whether a third machine has answered since, and the leader's host has not.
    reaches_others: bool,
}

impl Peers {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            beat_at: now,
            led_as: None,
            give_way_at: now,
            hearing: None,
            needs_voters: false,
            followed: None,
            heard_no_question: false,
            misses_heartbeats: false,
            early: None,
            due: None,
            not_before: now,
            proven_at: Timestamp::ZERO,
            look: false,
            lost_consul: false,
            questions: BTreeMap::new(),
            deposing: None,
            cut_off: false,
            is_isolated: false,
            is_doubted: false,
            neighbours_at: now,
            neighbours_asked_at: now,
            reaches_others: false,
        }
    }

    /// Makes a heartbeat due now, so that it is sent before anything that follows from the newest
    /// proof.
    pub(super) fn beat_now(&mut self, now: Timestamp) {
        self.beat_at = self.beat_at.min(now);
    }

    /// Returns whether a proof is wanted, and resets that.
    pub(super) fn wants_proof(&mut self) -> bool {
        core::mem::take(&mut self.look)
    }

    /// Records that a consistent read, sent at `sent_at`, has shown another host as the leader.
    pub(super) fn proven(&mut self, sent_at: Timestamp) {
        self.proven_at = sent_at;
        // What kept the store's answers from us may have kept the leader's heartbeats from us, too,
        // and has only just ended.
        if core::mem::take(&mut self.lost_consul)
            && let Some(hearing) = &mut self.hearing
        {
            hearing.forget_answers();
        }
    }

    /// Records that a consistent read was not answered.
    pub(super) fn not_proven(&mut self) {
        self.lost_consul = true;
    }

    /// Records that the leader has changed its lock.
    pub(super) fn saw_write(&mut self, now: Timestamp) {
        if let Some(hearing) = &mut self.hearing {
            hearing.saw_write(now);
        }
    }

    /// Returns when the leader was last heard.
    pub(super) fn heard_at(&self) -> Option<Timestamp> {
        self.hearing.as_ref()?.heard_at()
    }

    /// Suspects nobody for a while.
    pub(super) fn hold_off(&mut self, now: Timestamp) {
        self.not_before = now + HOLD_OFF;
    }
}

/// The leader, as far as a standby knows.
#[derive(Debug)]
pub(super) enum KnownLeader {
    /// The standby is still finding out.
    Unknown,
    Nobody,
    Leader(Holder),
}

impl MachineContext {
    /// Returns the interval between two heartbeats, if any are sent. That does not depend on
    /// whether we may still read the candidates: the known addresses are good for as long as their
    /// hosts listen there, and those hosts would end the session of a leader that falls silent.
    fn peer_interval(&self) -> Option<Duration> {
        self.params.options.peer_interval
    }

    /// Listens to the leader that this standby sees in the key, and acts if it is silent.
    pub(super) fn listen(&mut self, now: Timestamp, own: &SessionId, seen: KnownLeader) {
        let Some(interval) = self.peer_interval().filter(|_| self.has_candidates()) else {
            self.peers.hearing = None;
            self.peers.due = None;
            return;
        };
        let absent = self.peers.due.is_some_and(|due| now > due + interval);
        let leader = match seen {
            KnownLeader::Leader(leader) if leader.session != *own => leader,
            KnownLeader::Unknown => {
                self.peers.due = None;
                return;
            }
            KnownLeader::Leader(_) | KnownLeader::Nobody => {
                self.peers.hearing = None;
                self.peers.due = None;
                return;
            }
        };
        let list = self.group.voters().map(|read| read.voters.number);
        let is_listed = self.voters_of(list).is_some();
        let hearing = match &mut self.peers.hearing {
            Some(hearing) if hearing.leader.session == leader.session => hearing,
            _ => {
                self.peers.neighbours_at = now + CUT_OFF_PACE;
                self.peers.reaches_others = false;
                self.peers.followed = Some(leader.session.clone());
                let mut hearing = HeartbeatMonitor::new(leader, now);
                if let Some((came, said)) = self.peers.early.take()
                    && said.leader == hearing.leader.session
                    && let Message::Heartbeat { patience, .. } = said.message
                {
                    self.old_holder.hear_leader();
                    hearing.heartbeat(came, said.sequence, patience);
                }
                self.peers.hearing.insert(hearing)
            }
        };
        hearing.saw_list(is_listed);
        if absent {
            hearing.restart(now);
        }
        // Without a candidate entry, this host may be unknown to the leader and get no heartbeats.
        if self.group.by_session(own).is_none() {
            hearing.require_new_heartbeat(now);
        }
        let keeps_rule = self.params.terms.keeps(Rule::CutOffDeposesNobody);
        match hearing.verdict(now, interval) {
            Verdict::Wait(_) => {}
            Verdict::Ask { first } => {
                hearing.asked(now, now.sequence(), first);
                let leader = hearing.leader.session.clone();
                if first {
                    self.peers.look = true;
                    // Answers that come later are of no use.
                    let within = interval * 3 / 2;
                    self.outbox.push(Action::AskNeighbours {
                        leader: hearing.leader_host(),
                        within,
                    });
                }
                self.say_to_all(now, own, &leader, Message::Question);
            }
            Verdict::Silent { alone: true, .. } if keeps_rule => hearing.restart(now),
            Verdict::Silent { asked_at, .. } => {
                self.peers.misses_heartbeats = true;
                self.depose(now, asked_at);
            }
        }
        self.peers.due = self.next_look(now, interval);
    }

    /// Follows the leader without a session: its heartbeats are answered, but its silence is not judged.
    pub(super) fn follow(&mut self, leader: Option<Holder>) {
        self.peers.hearing = None;
        self.peers.due = None;
        if let Some(leader) = leader {
            self.peers.followed = Some(leader.session);
        }
    }

    /// Records that this host receives datagrams at another address from now on. Until the leader
    /// knows that, its heartbeats go to the old one.
    pub(super) fn moved(&mut self, now: Timestamp, contact: Option<Contact>) {
        self.identity.set_contact(contact);
        if contact.is_some() && self.params.options.machine.is_some() {
            // A clone may have had this address until now, and have vouched from it.
            self.vouching.promise(now);
            self.review_group();
        }
        if let Some(hearing) = &mut self.peers.hearing {
            hearing.require_new_heartbeat(now);
        }
    }

    /// Returns whether the leader was heard, and nothing has cast doubt on it or on this host since.
    pub(super) fn hears_leader(&self) -> bool {
        let hearing = self.peers.hearing.as_ref();
        !self.peers.cut_off && hearing.is_some_and(HeartbeatMonitor::is_undoubted)
    }

    /// Returns the leader if it sends heartbeats, and none has come for so long.
    pub(super) fn unheard_leader(&self, now: Timestamp, time: Duration) -> Option<&str> {
        let hearing = self.peers.hearing.as_ref()?;
        let sends = self
            .group
            .by_session(&hearing.leader.session)?
            .contact
            .is_some();
        (sends && hearing.known_silence(now)? >= time).then_some(&hearing.leader.value)
    }

    /// Returns whether the leader's last heartbeat was that of a leader whose lease is shorter than usual.
    /// `None` if no heartbeat is known.
    pub(super) fn hears_quick_leader(&self) -> Option<bool> {
        let said = self.peers.hearing.as_ref()?.patience()?;
        Some(said < self.params.terms.patience(self.peer_interval()?))
    }

    pub(super) fn listens_to(&self) -> Option<&SessionId> {
        let hearing = self.peers.hearing.as_ref();
        hearing.map(|hearing| &hearing.leader.session)
    }

    /// Returns the session of the last leader that was listened to. It may go on after its session has
    /// ended, if this host vouches for it.
    pub(super) const fn last_followed(&self) -> Option<&SessionId> {
        self.peers.followed.as_ref()
    }

    /// Ends the session of the silent leader, if we may. The others were first asked about it at
    /// `asked_at`.
    fn depose(&mut self, now: Timestamp, asked_at: Timestamp) {
        if now < self.peers.not_before || !self.may_depose() {
            return;
        }
        if self.peers.proven_at < asked_at {
            self.peers.look = true;
            self.peers.not_before = now + DEPOSE_PAUSE;
            return;
        }
        self.end_leaders_session(now);
    }

    fn end_leaders_session(&mut self, now: Timestamp) {
        let Some(hearing) = &self.peers.hearing else {
            return;
        };
        let (leader, silence) = (hearing.leader.clone(), hearing.silence(now));
        self.peers.misses_heartbeats |= hearing.is_missed();
        let call = Call::Depose(leader.session.clone());
        let pending = self.outbox.call(now, DEPOSE_TIMEOUT, call);
        self.peers.deposing = Some((pending, leader, silence));
    }

    fn may_depose(&self) -> bool {
        self.peers.deposing.is_none()
            && self.stands()
            && self.problems.allows(Feature::PeerWatch)
            && !self
                .listens_to()
                .is_some_and(|leader| self.history.is_for_voters_to_take(leader, &self.group))
    }

    fn next_look(&self, now: Timestamp, interval: Duration) -> Option<Timestamp> {
        match self.peers.hearing.as_ref()?.verdict(now, interval) {
            Verdict::Wait(at) => at,
            Verdict::Ask { .. } => Some(now),
            Verdict::Silent { .. } => self.may_depose().then(|| self.peers.not_before.max(now)),
        }
    }

    pub(super) fn listen_deadlines(&self, into: &mut Vec<(Timestamp, DeadlineReason)>) {
        into.extend(self.peers.due.map(|at| (at, DeadlineReason::Silence)));
        into.extend(self.neighbours_due().map(|at| (at, DeadlineReason::CutOff)));
    }

    /// Records that this process has run all the time, although the machine was not called.
    pub(super) fn was_running(&mut self, now: Timestamp) {
        self.peers.due = self.peers.due.map(|due| due.max(now));
    }

    /// Handles a datagram from another host. It is ignored if it is old, or does not fit the
    /// current state.
    pub(super) fn heard(
        &mut self,
        now: Timestamp,
        came: (Timestamp, SocketAddr),
        own: Option<&SessionId>,
        said: Datagram,
    ) {
        let Some(interval) = self.peer_interval() else {
            return;
        };
        if let Message::Heartbeat { question, .. } = said.message {
            self.peers.heard_no_question = question == 0;
            self.peers.misses_heartbeats = false;
            self.old_holder.meet(came.1.ip());
            if self.last_followed() == Some(&said.leader) {
                self.old_holder.hear_leader();
            }
        }
        if let Message::Asked { group, silence } = said.message {
            // A standby with other VIPs has probed those.
            let asker = self.group.by_session(&said.from);
            let differs = asker.is_some_and(|asker| self.params.has_other_addresses(asker));
            if own == Some(&said.leader) && group == self.params.group && !differs {
                self.reachability.record_told(now, said, silence);
            }
            return;
        }
        self.peers.is_doubted |= said.message == Message::Question && own == Some(&said.leader);
        let hearing = self.peers.hearing.as_mut();
        let Some(hearing) = hearing.filter(|hearing| hearing.leader.session == said.leader) else {
            if matches!(said.message, Message::Heartbeat { .. }) && said.from == said.leader {
                self.peers.early = Some((came, said));
            }
            return;
        };
        match said.message {
            // Those that matter have been handled already.
            Message::Given { .. } | Message::GivingWay { .. } | Message::Asked { .. } => {}
            Message::Heartbeat { patience, .. } => {
                if said.from == said.leader {
                    hearing.heartbeat(came, said.sequence, patience);
                    // A heartbeat shows only that the port receives. A reply shows that it sends, too.
                    let leader = self.peers.hearing.as_ref().map(|it| &it.leader);
                    self.peers.cut_off &= self.reachability.address_answers(leader) != Some(true);
                }
            }
            Message::Question => {
                let (Some(own), Some(heard_at)) = (own, hearing.heard_at()) else {
                    return;
                };
                let last = self.peers.questions.get(&said.from);
                let asker = self.group.by_session(&said.from);
                let contact = asker.and_then(|candidate| candidate.contact);
                let Some(Contact { secret, .. }) =
                    contact.filter(|_| last.is_none_or(|last| said.sequence > *last))
                else {
                    return;
                };
                // The answer goes to the address that the question came from. The asker's entry may
                // still have an older one.
                let contact = Contact {
                    address: came.1,
                    secret,
                };
                let group = &self.group;
                self.peers
                    .questions
                    .retain(|session, _| group.by_session(session).is_some());
                self.peers.questions.insert(said.from, said.sequence);
                let message = Message::Heard {
                    question: said.sequence,
                    ago: now.since(heard_at),
                };
                let datagram = Datagram {
                    from: own.clone(),
                    leader: said.leader,
                    sequence: now.sequence(),
                    message,
                };
                self.outbox.send(contact, datagram);
            }
            Message::Heard { question, ago } => hearing.answered(now, question, ago, interval),
        }
    }

    /// Handles the answer to the request that ends a silent leader's session. Returns whether that
    /// session is gone, or `None` if `op` is the id of another request.
    pub(super) fn deposed(
        &mut self,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> Option<bool> {
        let deposing = &mut self.peers.deposing;
        let (_, leader, silence) = deposing.take_if(|(pending, _, _)| pending.op == op)?;
        self.problems.record(StoreOperation::Deposing, result);
        let gone = match result {
            Ok(_) => true,
            Err(failure) if failure.is_final() => {
                self.problems.disable(Feature::PeerWatch, failure);
                false
            }
            Err(failure) => failure.kind == FailureKind::SessionGone,
        };
        if gone {
            self.notes.record_deposed(leader, silence);
            self.peers.hold_off(now);
        } else {
            self.peers.not_before = self.peers.not_before.max(now + DEPOSE_PAUSE);
        }
        Some(gone)
    }
}
