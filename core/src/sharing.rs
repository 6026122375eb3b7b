//! Pure: combines the store calls of all groups of a process into fewer requests.
//!
//! Each group has its own election, and makes its calls as if it were alone. [`Sharing`] batches
//! these calls: consistent reads of many keys go into one transaction, and so do changes of many
//! keys. One session, with its renewals and its liveness check, serves all groups whose sessions
//! have the same settings.
//!
//! # Why this is safe
//!
//! A lease counts from when its group requested the read that confirms it. So a shared read serves
//! only the calls that were made before it was sent ([`Rule::ReadAnswersEarlierCalls`]). A later
//! call never gets the result of a read that is already in flight or finished.
//!
//! When a session ends, the other hosts wait out the lock-delay for *each* of its keys. So a
//! group's lease does not depend on which other groups use the same session.
//!
//! Sharing does affect the rule that a session which has sent a release never leads again
//! ([`Rule::SpentSessionNeverLeads`]). That rule is enforced per group. A group that gives up a
//! session has *left* it, and is never given it again ([`Rule::DetachedSessionIsNotReused`]). A
//! release that the store applies late then finds another session on the key, and fails. After a
//! group has ended, no new group with the same trigger key is given its session either.
//!
//! A group that gives up a session which other groups keep using *detaches* from it. The group must
//! not destroy the session ([`Rule::OneGroupEndsNoOther`]). Nor may it leave its key locked,
//! because the session lives on. So the group has left the session only once the store has shown
//! all of the following ([`Rule::DetachIsConfirmed`]):
//!
//! - The session does not hold the group's lock.
//! - The session holds no candidate entry of the group, so no leader can hand over to it.
//! - Any acquire that is still in flight will fail its index check.
//!
//! There are three ways to show this: a successful release; a withdrawn candidacy followed by a
//! read (`sharing/withdrawals.rs`); or a read followed by a transaction that checks the state which
//! was read (`sharing/detaching.rs`). If that transaction unlocks the key, it leaves the lock
//! abandoned instead of released, so every host waits out the lock-delay. A group also detaches in
//! this way if it finds its key held by a session that only other groups of this process use.
//!
//! # A known race
//!
//! A delayed write of a candidate entry can arrive after its group has stopped. The entry then
//! lasts as long as the shared session, so the leader may hand the lock over to it. The group has
//! no leader until that session ends, or until this process runs the group again. The race never
//! produces two leaders.

mod batches;
mod detaching;
mod pending_calls;
mod results;
mod service;
mod session_pool;
mod shared_calls;
#[cfg(test)]
mod tests;
mod withdrawals;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use self::batches::InFlight;
use self::detaching::{DETACH_TIMEOUT, PendingDetaches};
use self::pending_calls::PendingCalls;
use self::service::Service;
use self::session_pool::SessionPool;
use self::shared_calls::SharedCalls;
use self::withdrawals::Withdrawals;
use crate::election::call::{Answer, Call, Change, Failure};
use crate::election::rules::Rule;
use crate::election::session_record::PreviousSession;
use crate::election::time::Timestamp;

/// The maximum number of operations in a transaction that every supported store accepts. Consul
/// accepts 64 before version 1.15, and 128 since then; etcd accepts 128.
pub const OPERATIONS: usize = 64;

/// The maximum number of write transactions in flight.
pub const CHANGES: usize = 4;

/// The id of a group within this process. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalGroupId(pub u64);

/// The id of a session class: a set of groups whose sessions have the same settings, so that they
/// can share one session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionClass(pub u64);

/// The id of one group's call to the store, by which its response is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// The id of a request to the store that is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchId(u64);

/// A request to the store. It can carry calls of several groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The id to pass to [`Sharing::done`] with the results.
    pub id: BatchId,
    /// The request's timeout, which is the longest timeout of the calls in it.
    pub timeout: Duration,
    /// The content of the request.
    pub kind: BatchKind,
}

/// The content of a request that is sent for one or more groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchKind {
    /// A consistent read of these groups' trigger keys in one request (with `?consistent` on
    /// Consul). The request must be sent after [`Sharing::next_batch`] has returned it; an earlier
    /// read's result must not be reused.
    Read(Vec<LocalGroupId>),
    /// A transaction that changes keys of these groups. A change may fail only if the store would
    /// also refuse it on its own; all other changes must be applied.
    Change(Vec<(LocalGroupId, Change)>),
    /// A single call that is made for this group. Its response also goes to all other groups that
    /// have made an equivalent call.
    One(LocalGroupId, Call),
}

/// Queues the store calls of all groups of a process, batches them into requests, and distributes
/// the responses.
#[derive(Debug, Default)]
pub struct Sharing {
    classes: BTreeMap<LocalGroupId, SessionClass>,
    sessions: SessionPool,
    services: BTreeMap<SessionClass, Service>,
    /// The time and error of the last attempt to create a session that failed because of a health
    /// check. Groups that can share a session share one entry, so that they do not all repeat the
    /// failing request.
    refusals: BTreeMap<SessionClass, (Timestamp, Failure)>,
    detaches: PendingDetaches,
    withdrawals: Withdrawals,
    shared_calls: SharedCalls,
    calls: PendingCalls,
    reads: VecDeque<Ticket>,
    changes: VecDeque<Ticket>,
    in_flight: BTreeMap<BatchId, InFlight>,
    answers: Vec<(Ticket, Result<Answer, Failure>)>,
    /// When the last call was made, or the last result arrived.
    now: Timestamp,
    numbers: u64,
    broken: Option<Rule>,
}

impl Sharing {
    /// Disables one safety rule, so that a simulation can show that the rule is needed.
    #[must_use]
    pub fn breaking(mut self, rule: Rule) -> Self {
        self.broken = Some(rule);
        self
    }

    /// Adds a group, with the session that the previous process has left for it. If several groups
    /// will adopt the same session, all of them must be added before any group makes a call.
    pub fn enter(
        &mut self,
        group: LocalGroupId,
        key: &str,
        class: SessionClass,
        before: &PreviousSession,
    ) {
        self.sessions.enter(group, key);
        self.classes.insert(group, class);
        match before {
            PreviousSession::Adoptable { session, .. } => {
                self.sessions.join(session, class, None, [group])
            }
            PreviousSession::Leftover {
                session: Some(session),
                ..
            } => {
                self.sessions.join(session, class, None, [group]);
                self.sessions.spend(group, session);
            }
            PreviousSession::Leftover { session: None, .. } | PreviousSession::Nothing => {}
        }
    }

    /// Removes a group that has ended. Its pending calls are dropped, except for those that detach
    /// it from a shared session.
    pub fn depart(&mut self, group: LocalGroupId) {
        self.withdrawals.forget(group);
        let detaches = &self.detaches;
        self.calls
            .remove_group(group, |ticket| detaches.has(ticket));
        // The group has stopped, but other groups keep renewing the sessions that it shared with
        // them. Keys that those sessions hold for this group would never expire, so unlock them.
        for session in self.sessions.depart(group) {
            self.detach(group, session, None, DETACH_TIMEOUT);
        }
        if let Some(class) = self.classes.remove(&group)
            && let Some(service) = self.services.get_mut(&class)
        {
            service.depart(group);
        }
    }

    /// Returns whether a group, which may already have ended, is still detaching from a shared
    /// session.
    pub fn is_detaching(&self, group: LocalGroupId) -> bool {
        self.detaches.is_detaching(group)
    }

    /// Returns the result of a call without contacting the store, if another group has just made
    /// the same call. This applies to creating or renewing the shared session, and to registering
    /// or refreshing its liveness check. Such calls are frequent, and this is cheaper than
    /// [`enqueue`](Self::enqueue).
    pub fn known(
        &mut self,
        now: Timestamp,
        group: LocalGroupId,
        call: &Call,
        timeout: Duration,
    ) -> Option<Result<Answer, Failure>> {
        if let Call::RenewSession(session) = call {
            return self.sessions.renewed(now, session, timeout);
        }
        let class = *self.classes.get(&group)?;
        if let Call::CreateSession { liveness, .. } = call {
            let returns = !self.keeps(Rule::DetachedSessionIsNotReused);
            let session = self.sessions.current(group, class, *liveness, returns)?;
            return Some(Ok(Answer::Created(session)));
        }
        let service = self.services.get_mut(&class)?;
        let is_done = if let Call::RegisterLivenessCheck { leads } = call {
            service.has_registered(group, *leads)
        } else {
            matches!(call, Call::PassLivenessCheck) && service.was_passed_recently(now, timeout)
        };
        is_done.then_some(Ok(Answer::Done))
    }

    /// Queues a group's call, and returns its ticket. The response is later returned by
    /// [`answers`](Self::answers), in some cases immediately.
    pub fn enqueue(
        &mut self,
        now: Timestamp,
        group: LocalGroupId,
        call: Call,
        timeout: Duration,
    ) -> Ticket {
        self.now = now;
        self.retry_detaches(now);
        let ticket = Ticket(self.number());
        self.calls.insert(ticket, group, call.clone(), timeout);
        if call == Call::Read {
            self.queue_read(ticket, group);
        } else if let Call::Change(change) = &call {
            self.queue_change(ticket, group, change);
        } else if let Some(result) = self.known_or_refused(group, &call, timeout) {
            self.answers.push((ticket, result));
        } else {
            self.share(ticket, group, call, timeout);
        }
        ticket
    }

    /// Abandons a call, so that its response is dropped. A call that was already sent may still
    /// take effect; any other call is never sent.
    pub fn forget(&mut self, ticket: Ticket) {
        self.calls.remove(ticket);
    }

    /// Removes and returns the responses that have arrived. Abandoned calls get no response.
    pub fn answers(&mut self) -> Vec<(Ticket, Result<Answer, Failure>)> {
        for (ticket, _) in &self.answers {
            self.calls.remove(*ticket);
        }
        core::mem::take(&mut self.answers)
    }

    /// Tries to answer a call from a cached result, without contacting the store. This works for
    /// three kinds of call: creating a session, renewing it, and refreshing its liveness check.
    /// Another group may just have made the same call, and its result then serves this group too. A
    /// recent refusal to create a session is reused in the same way.
    fn known_or_refused(
        &mut self,
        group: LocalGroupId,
        call: &Call,
        timeout: Duration,
    ) -> Option<Result<Answer, Failure>> {
        match (call, self.classes.get(&group).copied()) {
            (Call::CreateSession { .. }, Some(class)) => {
                let known = self.known(self.now, group, call, timeout);
                known.or_else(|| self.refusal(self.now, class).map(Err))
            }
            (Call::RenewSession(_) | Call::PassLivenessCheck, _) => {
                self.known(self.now, group, call, timeout)
            }
            (_, _) => None,
        }
    }

    /// Handles a call that is neither a consistent read nor a change of keys, such as a call about
    /// the session, by merging it with equal calls of other groups. The call is completed
    /// immediately if it needs no request to the store.
    fn share(&mut self, ticket: Ticket, group: LocalGroupId, call: Call, timeout: Duration) {
        let class = self.classes.get(&group).copied();
        let needed = match (&call, class) {
            (Call::DestroySession(session) | Call::Depose(session), _)
                if self.sessions.has_ended(session) =>
            {
                None
            }
            (Call::DestroySession(session), Some(_)) => {
                if self.sessions.has_left(group, session) {
                    None
                } else if self.sessions.may_destroy(group, session)
                    || !self.keeps(Rule::OneGroupEndsNoOther)
                {
                    Some(call)
                } else if self.sessions.has_left_cleanly(group, session)
                    || self.withdrawals.is_confirmed(group, session)
                {
                    self.detached(group, session);
                    None
                } else {
                    return self.detach(group, session.clone(), Some(ticket), timeout);
                }
            }
            (Call::RegisterLivenessCheck { leads }, Some(class)) => {
                let service = self.services.entry(class).or_default();
                service.set_leads(group, *leads)
            }
            (Call::DeregisterLivenessCheck, Some(class)) => {
                self.services.entry(class).or_default().remove_group(group)
            }
            (Call::SessionLockDelay(holder), _) => {
                // `holder` is the session that holds this group's lock. It may be one of our own
                // sessions that only other groups use. They keep renewing it, so the lock would
                // never expire. In that case, unlock the key.
                self.detach_foreign(group, holder.clone(), timeout);
                Some(call)
            }
            (_, _) => Some(call),
        };
        match needed {
            Some(call) => self
                .shared_calls
                .enqueue(ticket, group, class, call, timeout),
            None => self.answers.push((ticket, Ok(Answer::Done))),
        }
    }

    fn answer(&mut self, ticket: Ticket, result: Result<Answer, Failure>) {
        if self.calls.has(ticket) {
            self.answers.push((ticket, result));
        }
    }

    fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }
}
