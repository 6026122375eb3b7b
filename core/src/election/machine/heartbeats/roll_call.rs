//! Pure: a leader's *roll call*, in which it asks its possible successors whether they are there.
//!
//! A lock that is handed to a dead host is blocked until that host's session expires. Missing
//! replies to heartbeats reveal a death only after several intervals, and a switch can fail for the
//! leader and its standbys at the same instant. So a leader asks when it decides to step down.
//!
//! Invariant: a roll call only decides whether the lock is handed over, and to which host. The
//! question is a [`Message::LeaderQuery`], whose reply is no promise, so it extends no lease and
//! delays no takeover.
//!
//! If the chosen standby has just died, a switchover or preemption waits, and after any other
//! step-down another host takes over within a second. That takes `liveness-ttl` plus the long
//! lock-delay with `vouch: off`, without heartbeats, with more than 100 groups, or if the standby
//! dies during the handover.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::election::candidate::Contact;
use crate::election::machine::outbox::Outbox;
use crate::election::peer::{Datagram, Message};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct RollCall {
    /// The questions that have had no answer.
    open: Vec<Question>,
}

/// A question to one candidate.
#[derive(Debug)]
pub(crate) struct Question {
    /// The session of the leader that asks.
    pub(crate) leader: SessionId,
    /// The candidate's session, trigger value and contact.
    pub(crate) session: SessionId,
    pub(crate) value: String,
    pub(crate) contact: Contact,
    pub(crate) asked_at: Timestamp,
    /// When to send the question, or to send it again.
    pub(crate) send_at: Timestamp,
    /// When the leader stops waiting for the answer. `None` once that time has passed.
    pub(crate) due_at: Option<Timestamp>,
    /// When the candidate's silence stops counting. The store has ended a dead host's session by
    /// then, so a host that is still a candidate is only losing datagrams.
    pub(crate) expires_at: Timestamp,
}

impl RollCall {
    /// Adds a question, unless an earlier one to the same candidate is still open.
    pub(crate) fn ask(&mut self, question: Question) {
        if self.question_to(&question.session).is_none() {
            self.open.push(question);
        }
    }

    /// Sends the questions that are due. They are repeated within one heartbeat `interval`, so that
    /// one lost datagram does not rule out a candidate.
    pub(crate) fn send(&mut self, now: Timestamp, interval: Duration, outbox: &mut Outbox) {
        for question in &mut self.open {
            if question.due_at.is_some() && now >= question.send_at {
                let own = &question.leader;
                let query = Datagram::new(now, own, own, Message::LeaderQuery);
                outbox.send(question.contact, query);
                question.send_at = now + interval * 2 / 3;
            }
        }
    }

    /// Records an answer to the query that was sent at `sent_at`.
    ///
    /// A process answers once for all its groups, with the session of any one of them. So the
    /// answer's source address identifies the candidate too.
    pub(crate) fn record_answer(&mut self, from: (&SessionId, SocketAddr), sent_at: Timestamp) {
        self.open.retain(|question| {
            let is_sender = question.session == *from.0 || question.contact.address == from.1;
            !(is_sender && question.is_answered_by(sent_at))
        });
    }

    /// Applies the passage of time, and the candidates' replies to heartbeats, which are answers
    /// too. `last_reply` returns the send time of the last heartbeat that a host has replied to.
    pub(crate) fn update(
        &mut self,
        now: Timestamp,
        last_reply: impl Fn(&str) -> Option<Timestamp>,
    ) {
        self.open.retain_mut(|question| {
            question.due_at.take_if(|at| now >= *at);
            let has_replied =
                last_reply(&question.value).is_some_and(|at| question.is_answered_by(at));
            now < question.expires_at && !has_replied
        });
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns whether the candidate with this session still has time to answer.
    pub(crate) fn awaits(&self, session: &SessionId) -> bool {
        self.question_to(session)
            .is_some_and(|question| question.due_at.is_some())
    }

    /// Returns whether the answer of the candidate with this session is overdue.
    pub(crate) fn misses(&self, session: &SessionId) -> bool {
        self.question_to(session)
            .is_some_and(|question| question.due_at.is_none())
    }

    /// Returns when a question must be repeated, or its answer becomes overdue.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        let next = |question: &Question| Some(question.due_at?.min(question.send_at));
        self.open.iter().filter_map(next).min()
    }

    fn question_to(&self, session: &SessionId) -> Option<&Question> {
        let mut open = self.open.iter();
        open.find(|question| question.session == *session)
    }
}

impl Question {
    /// Returns whether a reply to a datagram that was sent at `sent_at` answers this question.
    fn is_answered_by(&self, sent_at: Timestamp) -> bool {
        sent_at.sequence() >= self.asked_at.sequence()
    }
}
