//! Pure: detaches a group from a session that other groups keep using.
//!
//! First, a consistent read shows the state of the group's lock. Then one transaction does all of
//! the following:
//!
//! - It checks that the lock is still in that state.
//! - It unlocks the key if the session holds it.
//! - It deletes the candidate entry, because a leader could otherwise hand the lock over to the
//!   session.
//! - It changes the index of a free lock if an acquire may be in flight, so that the acquire fails.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::{LocalGroupId, Sharing, Ticket};
use crate::election::call::{Answer, Call, Change, Failure, FailureKind};
use crate::election::lock::LockState;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// How many times in a row the transaction may fail, because the key changed after the read, before
/// the next attempt is postponed.
const TRIES: u32 = 3;

/// How long a failed attempt to detach is postponed, unless the group requests it again earlier.
const PAUSE: Duration = Duration::from_secs(1);

/// The timeout of each request that unlocks a stopped group's keys, when they are held by a session
/// that other groups keep using.
pub(super) const DETACH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct PendingDetaches {
    in_flight: BTreeMap<Ticket, Detach>,
    /// Failed attempts to detach a group from a session that other groups still use, each with the
    /// time of its retry. The group itself may have stopped running by then.
    postponed: Vec<(Timestamp, Detach)>,
    /// The number of unfinished detaches per group, for fast lookup. A stopping process may have
    /// thousands in total.
    of_groups: BTreeMap<LocalGroupId, usize>,
}

/// The progress of detaching one group from one shared session.
#[derive(Debug)]
pub(super) struct Detach {
    group: LocalGroupId,
    session: SessionId,
    /// The group's call to destroy `session`, if one is waiting for this cleanup. It is answered
    /// once the store has confirmed that the session does not hold the group's lock.
    ///
    /// `None` if no call is waiting, for example because the daemon noticed by itself that an old
    /// session still holds the lock.
    waiting_call: Option<Ticket>,
    timeout: Duration,
    tries: u32,
    /// Whether the transaction that unlocks the group's key also deletes the key that advertises
    /// this host as a candidate. Starts as `true`. If the store's ACL denies the transaction, it is
    /// retried without that deletion.
    registered: bool,
}

impl PendingDetaches {
    fn add(&mut self, ticket: Ticket, detach: Detach) {
        *self.of_groups.entry(detach.group).or_default() += 1;
        self.in_flight.insert(ticket, detach);
    }

    pub(super) fn take(&mut self, ticket: Ticket) -> Option<Detach> {
        let detach = self.in_flight.remove(&ticket)?;
        self.uncount(detach.group, 1);
        Some(detach)
    }

    fn postpone(&mut self, until: Timestamp, detach: Detach) {
        *self.of_groups.entry(detach.group).or_default() += 1;
        self.postponed.push((until, detach));
    }

    /// Removes and returns one postponed detach whose next attempt is due.
    fn take_due(&mut self, now: Timestamp) -> Option<Detach> {
        let due = self.postponed.iter().position(|(at, _)| *at <= now)?;
        let (_, detach) = self.postponed.swap_remove(due);
        self.uncount(detach.group, 1);
        Some(detach)
    }

    fn uncount(&mut self, group: LocalGroupId, gone: usize) {
        if let Some(count) = self.of_groups.get_mut(&group) {
            *count -= gone;
            if *count == 0 {
                self.of_groups.remove(&group);
            }
        }
    }

    pub(super) fn has(&self, ticket: Ticket) -> bool {
        self.in_flight.contains_key(&ticket)
    }

    pub(super) fn is_detaching(&self, group: LocalGroupId) -> bool {
        self.of_groups.contains_key(&group)
    }

    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.in_flight.len() + self.postponed.len()
    }

    /// Returns the running attempt to make `session` give up `group`'s keys, if there is one.
    fn in_flight(&mut self, group: LocalGroupId, session: &SessionId) -> Option<&mut Detach> {
        if !self.is_detaching(group) {
            return None;
        }
        let mut all = self.in_flight.values_mut();
        all.find(|detach| detach.group == group && detach.session == *session)
    }

    fn forget_later(&mut self, group: LocalGroupId, session: &SessionId) {
        if !self.is_detaching(group) {
            return;
        }
        let before = self.postponed.len();
        self.postponed
            .retain(|(_, one)| one.group != group || one.session != *session);
        self.uncount(group, before - self.postponed.len());
    }
}

impl Sharing {
    pub(super) fn detach(
        &mut self,
        group: LocalGroupId,
        session: SessionId,
        waiting_ticket: Option<Ticket>,
        timeout: Duration,
    ) {
        if let Some(detach) = self.detaches.in_flight(group, &session) {
            detach.waiting_call = waiting_ticket.or(detach.waiting_call);
            return;
        }
        if !self.keeps(Rule::DetachIsConfirmed) {
            self.detached(group, &session);
            if let Some(waiting_ticket) = waiting_ticket {
                self.answer(waiting_ticket, Ok(Answer::Done));
            }
            return;
        }
        // A new request replaces any postponed attempt, and starts immediately.
        self.detaches.forget_later(group, &session);
        let detach = Detach {
            group,
            session,
            waiting_call: waiting_ticket,
            timeout,
            tries: 0,
            registered: true,
        };
        self.step(detach, Call::Read);
    }

    /// Unlocks the group's key if its holder, `session`, is used only by other groups of this
    /// process. They keep renewing the session, so the lock would never expire. Call this whenever
    /// a session is seen holding the group's lock.
    ///
    /// The group may have used that session in the previous process, or before it was restarted
    /// with a new [`LocalGroupId`]. Or the store may have applied an old request very late.
    pub(super) fn detach_foreign(
        &mut self,
        group: LocalGroupId,
        session: SessionId,
        timeout: Duration,
    ) {
        if self.sessions.is_used_only_by_others(group, &session) {
            self.detach(group, session, None, timeout);
        }
    }

    pub(super) fn detached(&mut self, group: LocalGroupId, session: &SessionId) {
        self.sessions.left(group, session);
        if !self.classes.contains_key(&group) {
            self.sessions.forget(group);
        }
    }

    /// Retries the postponed detaches that are now due.
    pub(super) fn retry_detaches(&mut self, now: Timestamp) {
        while let Some(detach) = self.detaches.take_due(now) {
            self.step(detach, Call::Read);
        }
    }

    pub(super) fn continue_detach(
        &mut self,
        now: Timestamp,
        mut detach: Detach,
        result: Result<Answer, Failure>,
    ) {
        match result {
            Ok(Answer::Lock(read)) => {
                let may_acquire = !self.sessions.knows_all_calls(detach.group, &detach.session)
                    || self.withdrawals.may_acquire(detach.group, &read.state);
                let is_free = matches!(
                    read.state,
                    LockState::Released { .. } | LockState::Abandoned { .. }
                );
                let let_go = Call::Change(Change::DetachSession {
                    session: detach.session.clone(),
                    bumps_index: may_acquire && is_free,
                    seen: read.state,
                    registered: detach.registered,
                });
                self.step(detach, let_go);
            }
            Ok(_) => {
                let Detach { group, session, .. } = detach;
                self.detached(group, &session);
                let waiting_ticket = detach
                    .waiting_call
                    .filter(|waiting_ticket| self.calls.has(*waiting_ticket));
                let Some(waiting_ticket) = waiting_ticket else {
                    return;
                };
                if self.sessions.may_destroy(group, &session) {
                    // The group asked to destroy this session while other groups still used it.
                    // They have since stopped using it, so it can be destroyed after all.
                    let class = self.classes.get(&group).copied();
                    let call = Call::DestroySession(session);
                    self.shared_calls
                        .enqueue(waiting_ticket, group, class, call, detach.timeout);
                } else {
                    self.answer(waiting_ticket, Ok(Answer::Done));
                }
            }
            Err(failure) if failure.kind == FailureKind::Denied && detach.registered => {
                detach.registered = false;
                self.step(detach, Call::Read);
            }
            Err(failure) => {
                detach.tries += 1;
                if failure.kind == FailureKind::Changed && detach.tries < TRIES {
                    self.step(detach, Call::Read);
                    return;
                }
                if let Some(waiting_ticket) = detach.waiting_call.take() {
                    self.answer(waiting_ticket, Err(failure));
                }
                detach.tries = 0;
                detach.registered = true;
                self.detaches.postpone(now + PAUSE, detach);
            }
        }
    }

    /// Queues the next read or write for making a shared session give up a group's keys.
    ///
    /// This cleanup must finish even if the group cancels the call that started it. So the request
    /// gets its own id, instead of sharing that call's id.
    fn step(&mut self, detach: Detach, call: Call) {
        let ticket = Ticket(self.number());
        match call == Call::Read {
            true => self.reads.push_back(ticket),
            false => self.changes.push_back(ticket),
        }
        self.calls
            .insert(ticket, detach.group, call, detach.timeout);
        self.detaches.add(ticket, detach);
    }
}
