//! Pure: a leader's *roll call*, in which it asks its possible successors whether they are there.
//!
//! A lock that is handed to a dead host is blocked until that host's session expires. Missing
//! replies to heartbeats reveal a death only after several intervals, and a switch can fail for the
//! leader and its standbys at the same instant. So a leader asks when it decides to step down.
//!
//! Invariant: a roll call only decides whether the lock is handed over, and to which host. The
//! question is a [`LeaderQuery`](crate::election::peer::Message::LeaderQuery), whose reply is no
//! promise, so it extends no lease and delays no takeover.

use alloc::string::String;
use alloc::vec::Vec;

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
    pub(crate) session: SessionId,
    /// The candidate's trigger value.
    pub(crate) value: String,
    pub(crate) asked_at: Timestamp,
    /// When the leader stops waiting for the answer. `None` once that time has passed.
    pub(crate) due_at: Option<Timestamp>,
    /// When the candidate's silence stops counting. The store has ended a dead host's session by
    /// then, so a host that is still a candidate is only losing datagrams.
    pub(crate) expires_at: Timestamp,
}

impl RollCall {
    /// Records a question, unless an earlier one to the same candidate is still open.
    pub(crate) fn ask(&mut self, question: Question) {
        if self.question_to(&question.session).is_none() {
            self.open.push(question);
        }
    }

    /// Records that the candidate with this session has answered the query sent at `sent_at`.
    pub(crate) fn record_answer(&mut self, from: &SessionId, sent_at: Timestamp) {
        self.open
            .retain(|question| question.session != *from || !question.is_answered_by(sent_at));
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

    /// Returns when the next answer becomes overdue.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.open
            .iter()
            .filter_map(|question| question.due_at)
            .min()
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
