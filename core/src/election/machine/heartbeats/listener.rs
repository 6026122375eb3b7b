//! Pure: a standby listens to the leader's heartbeats, and deposes a leader that is no longer
//! heard.
//!
//! Invariant: a wrong guess costs a failover but never causes a split brain, because a lease holds
//! however the session ends. For clients, a wrong guess is as bad as a death. So a host ends the
//! leader's session only if all of this is true:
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
//! A leader that finds itself cut off is replaced without all this: see [`connectivity`](super::connectivity).

use alloc::collections::BTreeMap;
use alloc::string::String;
use core::net::SocketAddr;
use core::time::Duration;

use super::monitor::{HeartbeatMonitor, Verdict};
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId, Pending};
use crate::election::candidate::Contact;
use crate::election::lease::LeaseTerms;
use crate::election::machine::outbox::Outbox;
use crate::election::machine::store_state::group::Group;
use crate::election::machine::{DeadlineReason, Params};
use crate::election::peer::{Datagram, Message, Neighbours};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Holder;
use crate::election::time::Timestamp;

/// For how long we suspect nobody after we have ended a session, or have lost the lead ourselves.
const HOLD_OFF: Duration = Duration::from_secs(10);

/// The pause before we try again to end a session, and the timeout of one try. A Consul that has
/// just lost its leader, maybe together with ours, lets requests hang for much longer than it takes
/// to elect another one.
const DEPOSE_PAUSE: Duration = Duration::from_millis(250);
const DEPOSE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct LeaderListener {
    hearing: Option<HeartbeatMonitor>,
    /// The session of the last leader that was listened to.
    followed: Option<SessionId>,
    /// Whether the last heartbeat has asked for no vouch. If its sender has voters, its lease has ended.
    heard_no_question: bool,
    /// When the last heartbeat arrived that the socket has answered in this group's name.
    answered_by_socket_at: Option<Timestamp>,
    /// Whether this host has missed the last leader's heartbeats while other machines answered it, and none has come since.
    /// A host that was cut off itself has learnt nothing from that silence.
    misses_heartbeats: bool,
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
    lost_store: bool,
    /// The sequence number of each candidate's newest question.
    questions: BTreeMap<SessionId, u64>,
    deposing: Option<(Pending, Holder, Duration)>,
}

impl LeaderListener {
    /// Returns whether a proof is wanted, and resets that.
    pub(crate) fn wants_proof(&mut self) -> bool {
        core::mem::take(&mut self.look)
    }

    /// Records that a consistent read, sent at `sent_at`, has shown another host as the leader.
    pub(crate) fn proven(&mut self, sent_at: Timestamp) {
        self.proven_at = sent_at;
        // What kept the store's answers from us may have kept the leader's heartbeats from us, too,
        // and has only just ended.
        if core::mem::take(&mut self.lost_store)
            && let Some(hearing) = &mut self.hearing
        {
            hearing.forget_answers();
        }
    }

    /// Records that a consistent read was not answered.
    pub(crate) fn not_proven(&mut self) {
        self.lost_store = true;
    }

    /// Records that the leader has changed its lock.
    pub(crate) fn saw_write(&mut self, now: Timestamp) {
        if let Some(hearing) = &mut self.hearing {
            hearing.saw_write(now);
        }
    }

    /// Returns when the leader was last heard.
    pub(crate) fn heard_at(&self) -> Option<Timestamp> {
        self.hearing.as_ref()?.heard_at()
    }

    /// Suspects nobody for a while.
    pub(crate) fn hold_off(&mut self, now: Timestamp) {
        self.not_before = now + HOLD_OFF;
    }

    /// Follows the leader without a session: its heartbeats are answered, but its silence is not judged.
    pub(crate) fn follow(&mut self, leader: Option<Holder>) {
        self.stop();
        if let Some(leader) = leader {
            self.followed = Some(leader.session);
        }
    }

    /// Returns the leader if it sends heartbeats, and none has come for so long.
    pub(crate) fn unheard_leader(
        &self,
        now: Timestamp,
        time: Duration,
        group: &Group,
    ) -> Option<String> {
        let hearing = self.hearing.as_ref()?;
        group.by_session(&hearing.leader().session)?.contact?;
        // A group that sleeps has not looked into the silence.
        (hearing.is_missed() && hearing.silence(now) >= time)
            .then(|| hearing.leader().value.clone())
    }

    /// Returns whether the leader's last heartbeat was that of a leader whose lease is shorter than usual.
    /// `None` if no heartbeat is known.
    pub(crate) fn hears_quick_leader(&self, params: &Params) -> Option<bool> {
        let said = self.hearing.as_ref()?.patience()?;
        Some(said < params.terms.patience(params.options.peer_interval?))
    }

    pub(crate) fn listens_to(&self) -> Option<&SessionId> {
        let hearing = self.hearing.as_ref();
        hearing.map(|hearing| &hearing.leader().session)
    }

    /// Returns the session of the last leader that was listened to. It may go on after its session has
    /// ended, if this host vouches for it.
    pub(crate) const fn last_followed(&self) -> Option<&SessionId> {
        self.followed.as_ref()
    }

    /// Asks the store to end the leader's session.
    pub(crate) fn depose(&mut self, now: Timestamp, outbox: &mut Outbox) {
        let Some(hearing) = &self.hearing else {
            return;
        };
        let (leader, silence) = (hearing.leader().clone(), hearing.silence(now));
        self.misses_heartbeats |= hearing.is_missed();
        let call = Call::Depose(leader.session.clone());
        let pending = outbox.call(now, DEPOSE_TIMEOUT, call);
        self.deposing = Some((pending, leader, silence));
    }

    /// Records that this process has run all the time, although the machine was not called.
    pub(crate) fn was_running(&mut self, now: Timestamp) {
        self.due = self.due.map(|due| due.max(now));
    }

    /// Stops listening, because no other host leads.
    pub(crate) fn stop(&mut self) {
        (self.hearing, self.due) = (None, None);
    }

    /// Draws no conclusions while it is unknown who leads.
    pub(crate) const fn pause(&mut self) {
        self.due = None;
    }

    /// Starts listening to a new leader. Returns whether that leader has been heard already.
    pub(crate) fn listen_to(&mut self, now: Timestamp, leader: Holder) -> bool {
        self.followed = Some(leader.session.clone());
        let hearing = self.hearing.insert(HeartbeatMonitor::new(leader, now));
        if let Some((came, said)) = self.early.take()
            && said.leader == hearing.leader().session
            && let Message::Heartbeat { patience, .. } = said.message
        {
            hearing.heartbeat(came, said.sequence, patience);
        }
        hearing.heard_at().is_some()
    }

    /// Returns what follows from the leader's silence. After [`Verdict::Ask`], the caller must ask the
    /// others. `is_listed` says that this host is a voter, and `has_entry` that it is a candidate.
    pub(crate) fn evaluate(
        &mut self,
        now: Timestamp,
        interval: Duration,
        is_listed: bool,
        has_entry: bool,
        terms: &LeaseTerms,
    ) -> Verdict {
        let Some(hearing) = &mut self.hearing else {
            return Verdict::Wait(None);
        };
        hearing.saw_list(is_listed);
        if self.due.is_some_and(|due| now > due + interval) {
            hearing.restart(now);
        }
        // Without a candidate entry, this host may be unknown to the leader and get no heartbeats.
        if !has_entry {
            hearing.require_new_heartbeat(now);
        }
        let verdict = hearing.verdict(now, interval);
        match verdict {
            Verdict::Wait(_) => {}
            Verdict::Ask { first } => {
                hearing.asked(now, now.sequence(), first);
                self.look |= first;
            }
            Verdict::Silent { alone: true, .. } if terms.keeps(Rule::CutOffDeposesNobody) => {
                hearing.restart(now);
                return Verdict::Wait(None);
            }
            Verdict::Silent { .. } => self.misses_heartbeats = true,
        }
        verdict
    }

    /// Returns whether no hold-off applies, and the store has shown the leader since the others were
    /// asked at `asked_at`. If only the latter is missing, asks for a consistent read.
    pub(crate) fn is_ready_to_depose(&mut self, now: Timestamp, asked_at: Timestamp) -> bool {
        if now >= self.not_before && !self.is_proven_since(asked_at) {
            (self.look, self.not_before) = (true, now + DEPOSE_PAUSE);
        }
        now >= self.not_before
    }

    pub(crate) fn is_proven_since(&self, then: Timestamp) -> bool {
        self.proven_at >= then
    }

    pub(crate) const fn request_proof(&mut self) {
        self.look = true;
    }

    pub(crate) const fn is_deposing(&self) -> bool {
        self.deposing.is_some()
    }

    /// Handles a response, if `op` is the ID of the depose. The inner value is the leader and the length
    /// of its silence, if its session is gone.
    pub(crate) fn completed(
        &mut self,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> Option<Option<(Holder, Duration)>> {
        let (_, leader, silence) = self.deposing.take_if(|(pending, ..)| pending.op == op)?;
        let is_gone = !matches!(result, Err(failure) if failure.kind != FailureKind::SessionGone);
        match is_gone {
            true => self.hold_off(now),
            false => self.not_before = self.not_before.max(now + DEPOSE_PAUSE),
        }
        Some(is_gone.then_some((leader, silence)))
    }

    /// Decides when the silence has to be evaluated next.
    pub(crate) fn schedule(&mut self, now: Timestamp, interval: Duration, may_depose: bool) {
        let verdict = self.monitor().map(|hearing| hearing.verdict(now, interval));
        self.due = verdict.and_then(|verdict| match verdict {
            Verdict::Wait(at) => at,
            Verdict::Ask { .. } => Some(now),
            Verdict::Silent { .. } => may_depose.then(|| self.not_before.max(now)),
        });
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.due.map(|at| (at, DeadlineReason::Silence))
    }

    /// Records that the socket has answered the heartbeat that arrived at `at`.
    pub(crate) const fn record_delegated_vouch(&mut self, at: Timestamp) {
        self.answered_by_socket_at = Some(at);
    }

    /// Records a heartbeat. Returns whether it comes from the leader that this host listens to.
    pub(crate) fn record_heartbeat(
        &mut self,
        came: (Timestamp, SocketAddr),
        said: Datagram,
    ) -> bool {
        let Message::Heartbeat { patience, question } = said.message else {
            return false;
        };
        // The socket removes the question from a heartbeat that it has answered.
        self.heard_no_question = question == 0 && Some(came.0) > self.answered_by_socket_at;
        self.misses_heartbeats = false;
        if said.from != said.leader {
            return false;
        }
        let Some(hearing) = self.hearing_of(&said.leader) else {
            self.early = Some((came, said));
            return false;
        };
        hearing.heartbeat(came, said.sequence, patience);
        true
    }

    /// Returns the reply to a candidate that asks whether this host hears the leader.
    pub(crate) fn reply(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        own: &SessionId,
        said: Datagram,
        group: &Group,
    ) -> Option<(Contact, Datagram)> {
        let heard_at = self.hearing_of(&said.leader)?.heard_at()?;
        let is_new = self.questions.get(&said.from) < Some(&said.sequence);
        let mut contact = group.by_session(&said.from)?.contact.filter(|_| is_new)?;
        // The asker's entry may still have an older address.
        contact.address = from;
        self.questions
            .retain(|session, _| group.by_session(session).is_some());
        self.questions.insert(said.from, said.sequence);
        let (question, ago) = (said.sequence, now.since(heard_at));
        let reply = Datagram::new(now, own, &said.leader, Message::Heard { question, ago });
        Some((contact, reply))
    }

    /// Records which machines answer on the network of the VIP.
    pub(crate) fn record_neighbours(&mut self, now: Timestamp, neighbours: Neighbours) {
        match (neighbours, &mut self.hearing) {
            (Neighbours::Others(at), Some(hearing)) => hearing.connected(at.min(now)),
            (Neighbours::LeaderHost, Some(hearing)) => hearing.host_answered(),
            (Neighbours::Nobody | Neighbours::Alone, _) | (_, None) => {}
        }
    }

    /// Ignores the leader's silence until it has been heard again.
    pub(crate) fn require_new_heartbeat(&mut self, now: Timestamp) {
        if let Some(hearing) = &mut self.hearing {
            hearing.require_new_heartbeat(now);
        }
    }

    pub(crate) const fn monitor(&self) -> Option<&HeartbeatMonitor> {
        self.hearing.as_ref()
    }

    pub(crate) fn leader(&self) -> Option<&Holder> {
        self.monitor().map(HeartbeatMonitor::leader)
    }

    pub(crate) fn is_leader_heard(&self) -> bool {
        self.monitor().is_some_and(|hearing| !hearing.is_missed())
    }

    pub(crate) const fn heard_no_question(&self) -> bool {
        self.heard_no_question
    }

    pub(crate) const fn misses_heartbeats(&self) -> bool {
        self.misses_heartbeats
    }

    pub(crate) const fn has_lost_store(&self) -> bool {
        self.lost_store
    }

    /// Returns the monitor of `leader`, if this host listens to that leader.
    pub(crate) fn hearing_of(&mut self, leader: &SessionId) -> Option<&mut HeartbeatMonitor> {
        self.hearing
            .as_mut()
            .filter(|hearing| hearing.leader().session == *leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    fn hearing(interval: Duration) -> LeaderListener {
        let (mut listener, session) = (LeaderListener::default(), SessionId::new("theirs"));
        let message = Message::Heartbeat {
            patience: interval * 6,
            question: 1,
        };
        let said = Datagram {
            from: session.clone(),
            leader: session.clone(),
            sequence: 1,
            message,
        };
        listener.record_heartbeat((at(0), contact(2).address), said);
        assert!(listener.listen_to(
            at(0),
            Holder {
                session,
                value: "web2".into()
            }
        ));
        listener.schedule(at(0), interval, true);
        listener
    }

    #[test]
    fn silence_counts_only_while_this_process_runs() {
        let interval = Duration::from_millis(50);
        let after =
            |millis| hearing(interval).evaluate(at(millis), interval, false, true, &terms());
        assert_eq!(after(200), Verdict::Ask { first: true });
        assert_eq!(after(5000), Verdict::Wait(Some(at(5200))));
    }

    #[test]
    fn depose_waits_for_consistent_read_and_hold_off() {
        let mut listener = hearing(Duration::from_millis(50));
        assert!(!listener.is_ready_to_depose(at(300), at(200)) && listener.wants_proof());
        listener.proven(at(300));
        assert!(listener.is_ready_to_depose(at(550), at(200)));
        listener.hold_off(at(550));
        assert!(!listener.is_ready_to_depose(at(10_000), at(200)));
    }
}
