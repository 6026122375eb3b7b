//! Pure: requests that are repeated, either one at a time, or without waiting for the answers to
//! earlier ones.

use alloc::vec::Vec;
use core::time::Duration;

use super::DeadlineReason;
use super::outbox::Outbox;
use crate::election::call::{Call, OpId, Pending};
use crate::election::time::Timestamp;

/// A request that is due at an instant, or is under way. It is not `Copy`, so that a copy cannot
/// lose the answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    Due(Timestamp),
    Sent(Pending),
}

impl Default for Attempt {
    fn default() -> Self {
        Self::Due(Timestamp::ZERO)
    }
}

impl Attempt {
    /// Returns the request if `op` is its id. The caller must then set when the next one is due.
    pub(super) fn answered_by(&self, op: OpId) -> Option<Pending> {
        match self {
            Self::Sent(pending) if pending.op == op => Some(*pending),
            Self::Sent(_) | Self::Due(_) => None,
        }
    }

    pub(super) fn send_if_due(
        &mut self,
        outbox: &mut Outbox,
        now: Timestamp,
        timeout: Duration,
        call: impl FnOnce() -> Call,
    ) {
        match self {
            Self::Due(at) if *at <= now => *self = Self::Sent(outbox.call(now, timeout, call())),
            Self::Due(_) | Self::Sent(_) => {}
        }
    }

    pub(super) fn deadline(&self, reason: DeadlineReason) -> Option<(Timestamp, DeadlineReason)> {
        match self {
            Self::Due(at) => Some((*at, reason)),
            Self::Sent(_) => None,
        }
    }
}

/// How many requests of a [`Series`] are under way if none is answered.
const UNDER_WAY: u32 = 8;

/// Like [`Attempt`], but the next request does not wait for the answer to the last one. If a slow
/// request were given up and sent again, a store that is always slow would never answer. If its
/// answer were awaited first, time would be lost in which another answer could have come.
#[derive(Debug)]
pub(crate) struct Series {
    due: Timestamp,
    /// The requests without an answer, in the order in which they were sent.
    under_way: Vec<Pending>,
}

impl Series {
    pub(super) fn due(at: Timestamp) -> Self {
        Self {
            due: at,
            under_way: Vec::new(),
        }
    }

    /// Returns whether an earlier request may still be answered.
    pub(super) fn is_under_way(&self) -> bool {
        !self.under_way.is_empty()
    }

    /// Makes the next request due at `at`, unless it is due earlier.
    pub(super) fn hurry(&mut self, at: Timestamp) {
        self.due = self.due.min(at);
    }

    /// Returns the request if `op` is its id. The caller must then call [`Self::schedule_next`].
    pub(super) fn answered_by(&mut self, op: OpId) -> Option<Pending> {
        let at = self.under_way.iter().rposition(|sent| sent.op == op)?;
        Some(self.under_way.remove(at))
    }

    /// Makes the next request due at `at`, unless another one was sent after `answered`. That one
    /// has already set when the next is due.
    pub(super) fn schedule_next(&mut self, answered: Pending, at: Timestamp) {
        let last = self.under_way.last();
        if last.is_none_or(|last| last.issued_at < answered.issued_at) {
            self.due = at;
        }
    }

    /// Sends a request if one is due. The next one is due after `pace`, even without an answer. An
    /// answer is of use for as long as `counts` says. Returns whether a request was sent while an
    /// earlier one is still unanswered, and so overdue.
    pub(super) fn send_if_due(
        &mut self,
        outbox: &mut Outbox,
        now: Timestamp,
        pace: Duration,
        counts: Duration,
        call: impl FnOnce() -> Call,
    ) -> bool {
        if now < self.due {
            return false;
        }
        let overdue = self.is_under_way();
        let timeout = counts.min(pace * UNDER_WAY).max(pace);
        self.under_way.push(outbox.call(now, timeout, call()));
        self.due = now + pace;
        overdue
    }

    pub(super) fn deadline(&self, reason: DeadlineReason) -> (Timestamp, DeadlineReason) {
        (self.due, reason)
    }
}
