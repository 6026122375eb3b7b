//! Pure: deduplicates store calls, so that groups which need the same response share one request.
//!
//! A call may join a request that is already in flight, and so get a response that is slightly
//! older than the call. That is safe because these responses never decide how long a host may keep
//! the VIP.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use super::{BatchId, LocalGroupId, SessionClass, Ticket};
use crate::election::call::Call;
use crate::election::time::Timestamp;

/// The deduplicated calls that are queued or in flight.
#[derive(Debug, Default)]
pub(super) struct SharedCalls {
    waiting: VecDeque<SharedCall>,
    in_flight: BTreeMap<BatchId, SharedCall>,
}

/// A deduplicated call, and the groups that wait for its response.
#[derive(Debug)]
pub(super) struct SharedCall {
    pub(super) call: Call,
    pub(super) class: Option<SessionClass>,
    pub(super) tickets: Vec<Ticket>,
    /// The groups that have made this call, in the order in which they made it.
    groups: Vec<LocalGroupId>,
    timeout: Duration,
    /// When the call was sent. The response describes the store's state at this time or later.
    pub(super) sent_at: Timestamp,
    overdue: bool,
}

impl SharedCall {
    fn serves(&self, call: &Call, group: LocalGroupId, class: Option<SessionClass>) -> bool {
        match (&self.call, call) {
            // Requests to create a session can be merged even if they ask for different names. The
            // session gets the name from the first request.
            (
                Call::CreateSession { liveness, .. },
                Call::CreateSession {
                    liveness: wanted, ..
                },
            ) => self.class == class && liveness == wanted,
            (
                Call::FindSession { id: Some(id), .. },
                Call::FindSession {
                    id: Some(wanted), ..
                },
            ) => self.class == class && id == wanted,
            (Call::FindSession { .. }, Call::FindSession { .. }) => false,
            (Call::Watch { .. } | Call::WatchThroughLeader { .. } | Call::WatchGroup { .. }, _) => {
                self.groups.contains(&group) && self.call == *call
            }
            (_, _) => self.class == class && self.call == *call,
        }
    }

    /// Returns whether groups repeat this kind of call without waiting for its response, which may
    /// be slow or lost.
    fn is_repeated(&self) -> bool {
        matches!(
            self.call,
            Call::RenewSession(_) | Call::FindSession { id: Some(_), .. }
        )
    }

    /// Returns whether this call must wait until `other` has completed. The Consul agent must
    /// receive the calls about one service in order.
    fn waits_for(&self, other: &Self) -> bool {
        let updates_service = |one: &Self| {
            matches!(
                one.call,
                Call::RegisterLivenessCheck { .. }
                    | Call::PassLivenessCheck
                    | Call::DeregisterLivenessCheck
            )
        };
        self.class == other.class && updates_service(self) && updates_service(other)
    }
}

impl SharedCalls {
    /// Joins the group's call to an equivalent call that is queued or in flight, or queues it if
    /// there is none.
    pub(super) fn enqueue(
        &mut self,
        ticket: Ticket,
        group: LocalGroupId,
        class: Option<SessionClass>,
        call: Call,
        timeout: Duration,
    ) {
        for one in self.in_flight.values_mut() {
            let again = one.is_repeated() && one.groups.contains(&group);
            one.overdue |= again && one.serves(&call, group, class);
        }
        let in_flight = self.in_flight.values_mut().filter(|one| !one.overdue);
        let mut all = self.waiting.iter_mut().chain(in_flight);
        match all.find(|one| one.serves(&call, group, class)) {
            Some(one) => {
                one.tickets.push(ticket);
                one.groups.push(group);
                one.timeout = one.timeout.max(timeout);
            }
            None => self.waiting.push_back(SharedCall {
                call,
                class,
                tickets: vec![ticket],
                groups: vec![group],
                timeout,
                sent_at: Timestamp::ZERO,
                overdue: false,
            }),
        }
    }

    /// Returns how many calls in flight count towards the concurrency limit.
    ///
    /// A call is overdue once a group has given up waiting for it and made the same call again. It
    /// may never complete, so up to `spared` overdue calls are not counted.
    pub(super) fn in_flight(&self, spared: usize) -> usize {
        let overdue = self.in_flight.values().filter(|one| one.overdue).count();
        self.in_flight.len() - overdue.min(spared)
    }

    /// Returns the next call to send, and marks it as in flight. Queued calls that all their groups
    /// have abandoned are dropped.
    pub(super) fn next(
        &mut self,
        id: BatchId,
        now: Timestamp,
        is_wanted: impl Fn(Ticket) -> bool,
    ) -> Option<(LocalGroupId, Call, Duration)> {
        self.waiting
            .retain(|one| one.tickets.iter().any(|ticket| is_wanted(*ticket)));
        let free = |one: &SharedCall| !self.in_flight.values().any(|other| one.waits_for(other));
        let next = self.waiting.iter().position(free)?;
        let mut one = self.waiting.remove(next)?;
        one.sent_at = now;
        let next = (*one.groups.first()?, one.call.clone(), one.timeout);
        self.in_flight.insert(id, one);
        Some(next)
    }

    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.waiting.len() + self.in_flight.len()
    }

    pub(super) fn done(&mut self, id: BatchId) -> Option<SharedCall> {
        self.in_flight.remove(&id)
    }
}
