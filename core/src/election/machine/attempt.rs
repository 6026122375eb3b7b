//! Pure: schedules repeated store requests, either one at a time or with several in flight.

use alloc::vec::Vec;
use core::time::Duration;

use super::DeadlineReason;
use super::outbox::Outbox;
use crate::election::call::{Call, OpId, Pending};
use crate::election::time::Timestamp;

/// A request that is either due at some instant or in flight. The type is deliberately not `Copy`,
/// because updating a copy by accident would lose track of the response.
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
    /// Returns the request in flight if `op` is its ID. The caller must then schedule the next
    /// attempt.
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

/// The maximum number of overlapping attempts of a periodic request while the store is not
/// responding.
const MAX_IN_FLIGHT: u32 = 8;

/// Schedules a periodic store request. Each request is sent on time, even if earlier ones are still
/// waiting for their responses.
///
/// Overlapping requests avoid two problems. If a slow request were cancelled and resent, a store
/// that is always slow would never get to respond. If the next request waited for the response, one
/// hanging request would block others that could succeed.
#[derive(Debug)]
pub(crate) struct Series {
    due: Timestamp,
    /// The requests in flight, oldest first.
    in_flight: Vec<Pending>,
}

impl Series {
    pub(super) fn due(at: Timestamp) -> Self {
        Self {
            due: at,
            in_flight: Vec::new(),
        }
    }

    /// Returns whether any request is in flight.
    pub(super) fn is_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Makes the next request due at `at`, unless it is already due earlier.
    pub(super) fn hurry(&mut self, at: Timestamp) {
        self.due = self.due.min(at);
    }

    /// Removes and returns the request in flight whose ID is `op`. The caller must then call
    /// [`Self::schedule_next`].
    pub(super) fn answered_by(&mut self, op: OpId) -> Option<Pending> {
        let at = self.in_flight.iter().rposition(|sent| sent.op == op)?;
        Some(self.in_flight.remove(at))
    }

    /// Schedules the next request for `at`, after the request `answered` has completed. Does
    /// nothing if a later request is already in flight, because sending it has set the schedule.
    pub(super) fn schedule_next(&mut self, answered: Pending, at: Timestamp) {
        let last = self.in_flight.last();
        if last.is_none_or(|last| last.issued_at < answered.issued_at) {
            self.due = at;
        }
    }

    /// Sends a request if one is due, and schedules the next one for `interval` later. The
    /// parameter `counts` says for how long a response stays useful, and limits the request's
    /// timeout.
    ///
    /// Returns `true` if it has sent a request although an earlier one is still unanswered, which
    /// means that the store is slow.
    pub(super) fn send_if_due(
        &mut self,
        outbox: &mut Outbox,
        now: Timestamp,
        interval: Duration,
        counts: Duration,
        call: impl FnOnce() -> Call,
    ) -> bool {
        if now < self.due {
            return false;
        }
        let overdue = self.is_in_flight();
        let timeout = counts.min(interval * MAX_IN_FLIGHT).max(interval);
        self.in_flight.push(outbox.call(now, timeout, call()));
        self.due = now + interval;
        overdue
    }

    pub(super) fn deadline(&self, reason: DeadlineReason) -> (Timestamp, DeadlineReason) {
        (self.due, reason)
    }
}
