//! Pure: packs queued calls into requests to the store, and distributes the results to the calls.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Batch, BatchId, BatchKind, CHANGES, LocalGroupId, OPERATIONS, Sharing, Ticket};
use crate::election::call::{Answer, Call, Change, Failure, VotersChange};
use crate::election::rules::Rule;
use crate::election::time::Timestamp;

/// The maximum number of batched reads in flight. Reads that are requested while the limit is
/// reached are combined into the next batch. `OTHERS` is the corresponding limit for requests that
/// cannot be batched.
pub(super) const READS: usize = 3;
pub(super) const OTHERS: usize = 6;

/// How many overdue requests to the store may be in flight on top of a concurrency limit.
///
/// A request is overdue once a group has given up waiting for it and made the same call again. Its
/// response is still used if it arrives. But it may never arrive, so the request must not block
/// others.
pub(super) const OVERDUE: usize = 8;

/// A request in flight, with the calls that are waiting for its response.
#[derive(Debug)]
pub(super) enum InFlight {
    Read(PendingRead),
    Change(Vec<Ticket>),
    One,
}

/// A request in flight that reads the locks of several groups at once. `tickets` identifies the
/// calls that wait for its response. One group may have several such calls.
#[derive(Debug)]
pub(super) struct PendingRead {
    groups: Vec<LocalGroupId>,
    tickets: Vec<Ticket>,
    overdue: bool,
}

impl Sharing {
    /// Returns the next request to send to the store, if any. One request combines several queued
    /// calls, so queue every call that is ready before calling this.
    pub fn next_batch(&mut self) -> Option<Batch> {
        let in_flight = |kind: fn(&InFlight) -> bool| {
            self.in_flight.values().filter(|calls| kind(calls)).count()
        };
        let reads = in_flight(|kind| matches!(kind, InFlight::Read(_)));
        let overdue = in_flight(|kind| matches!(kind, InFlight::Read(reading) if reading.overdue));
        let changes = in_flight(|kind| matches!(kind, InFlight::Change(_)));
        if reads - overdue.min(OVERDUE) < READS
            && let Some(batch) = self.next_reads()
        {
            return Some(batch);
        }
        if changes < CHANGES
            && let Some(batch) = self.next_changes()
        {
            return Some(batch);
        }
        if self.shared_calls.in_flight(OVERDUE) < OTHERS {
            let id = BatchId(self.number());
            let calls = &self.calls;
            let (group, call, timeout) = self
                .shared_calls
                .next(id, self.now, |ticket| calls.has(ticket))?;
            self.in_flight.insert(id, InFlight::One);
            let kind = BatchKind::One(group, call);
            return Some(Batch { id, timeout, kind });
        }
        None
    }

    /// Records the results of a request. `results` has one entry for each group in the request, in
    /// the same order.
    pub fn done(&mut self, now: Timestamp, id: BatchId, results: Vec<Result<Answer, Failure>>) {
        self.now = now;
        match self.in_flight.remove(&id) {
            Some(InFlight::Read(PendingRead {
                groups, tickets, ..
            })) => {
                let results: BTreeMap<LocalGroupId, _> = groups.into_iter().zip(results).collect();
                for ticket in tickets {
                    let group = self.calls.get(ticket).map(|pending| pending.group);
                    if let Some(result) = group.and_then(|group| results.get(&group)) {
                        self.completed(now, ticket, result.clone());
                    }
                }
            }
            Some(InFlight::Change(tickets)) => {
                for (ticket, result) in tickets.into_iter().zip(results) {
                    self.completed(now, ticket, result);
                }
            }
            Some(InFlight::One) => {
                let (Some(result), Some(shared)) =
                    (results.into_iter().next(), self.shared_calls.done(id))
                else {
                    return;
                };
                self.apply_result(now, &shared, &result);
                for ticket in shared.tickets {
                    self.answer(ticket, result.clone());
                }
            }
            None => {}
        }
    }

    pub(super) fn queue_read(&mut self, ticket: Ticket, group: LocalGroupId) {
        let joins = !self.keeps(Rule::ReadAnswersEarlierCalls);
        for kind in self.in_flight.values_mut() {
            if let InFlight::Read(reading) = kind {
                if joins && reading.groups.contains(&group) {
                    return reading.tickets.push(ticket);
                }
                reading.overdue |= reading.groups.contains(&group);
            }
        }
        self.reads.push_back(ticket);
    }

    pub(super) fn queue_change(&mut self, ticket: Ticket, group: LocalGroupId, change: &Change) {
        self.withdrawals.changing(group, change);
        // Queue a handover or release near the front if the queue is long, because no host has the
        // VIP until it completes. Do not do so if the same group has another write pending, which
        // must stay ahead of it.
        let is_urgent = matches!(change, Change::HandOver { .. } | Change::Release { .. });
        match is_urgent && self.changes.len() > OPERATIONS && self.calls.changes_of(group) == 1 {
            true => self.changes.insert(OPERATIONS, ticket),
            false => self.changes.push_back(ticket),
        }
    }

    fn next_reads(&mut self) -> Option<Batch> {
        let (mut tickets, mut groups, mut timeout) = (Vec::new(), Vec::new(), Duration::ZERO);
        while groups.len() < OPERATIONS
            && let Some(ticket) = self.reads.pop_front()
        {
            let Some(pending) = self.calls.get(ticket) else {
                continue;
            };
            timeout = timeout.max(pending.timeout);
            if !groups.contains(&pending.group) {
                groups.push(pending.group);
            }
            tickets.push(ticket);
        }
        if tickets.is_empty() {
            return None;
        }
        let what = BatchKind::Read(groups.clone());
        let reading = PendingRead {
            groups,
            tickets,
            overdue: false,
        };
        Some(self.send(InFlight::Read(reading), timeout, what))
    }

    fn next_changes(&mut self) -> Option<Batch> {
        let (mut tickets, mut changes, mut timeout) = (Vec::new(), Vec::new(), Duration::ZERO);
        let mut operations = 0;
        while let Some(ticket) = self.changes.front() {
            let pending = self.calls.get(*ticket);
            let Some((pending, Call::Change(change))) =
                pending.map(|pending| (pending, &pending.call))
            else {
                self.changes.pop_front();
                continue;
            };
            operations += max_operations(change);
            // Two changes of one group must not share a transaction, because the store would refuse
            // both.
            let twice = changes.iter().any(|(group, _)| *group == pending.group);
            if operations > OPERATIONS || twice {
                break;
            }
            timeout = timeout.max(pending.timeout);
            changes.push((pending.group, change.clone()));
            tickets.extend(self.changes.pop_front());
        }
        let what = BatchKind::Change(changes);
        (!tickets.is_empty()).then(|| self.send(InFlight::Change(tickets), timeout, what))
    }

    fn send(&mut self, calls: InFlight, timeout: Duration, kind: BatchKind) -> Batch {
        let id = BatchId(self.number());
        self.in_flight.insert(id, calls);
        Batch { id, timeout, kind }
    }
}

/// Returns the maximum number of transaction operations that a change needs.
pub(super) fn max_operations(change: &Change) -> usize {
    match change {
        Change::RegisterCandidate(_) | Change::RegisterDemoted(..) | Change::RegisterMember => 1,
        Change::MarkAbandoned { voters, .. } | Change::Acquire { voters, .. } => {
            2 + usize::from(*voters != VotersChange::Ignored)
        }
        Change::Free { .. } | Change::RecordPausedLeader { .. } => 3,
        Change::SetVoters { .. } => 4,
        Change::TakeOver { .. } => 6,
        Change::Restore(_)
        | Change::Vacate(_)
        | Change::UnregisterCandidate(_)
        | Change::UnregisterMember { .. }
        | Change::DropSwitchover { .. } => 2,
        Change::Release { registered, .. } => 2 + 2 * usize::from(*registered),
        Change::HandOver {
            registered,
            requested,
            ..
        } => 4 + usize::from(*registered) + usize::from(*requested),
        Change::DetachSession { registered, .. } => 3 + usize::from(*registered),
    }
}
