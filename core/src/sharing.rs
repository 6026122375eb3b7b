//! Pure: combines the calls of all groups of a process into fewer requests to the store.
//!
//! Each group has its own election, and makes its calls as if it were alone. [`Sharing`] makes
//! fewer requests out of these calls. Consistent reads of many keys go into one transaction, and so
//! do changes of many keys. One session, with its renewals and its liveness check, serves all
//! groups whose sessions are created with the same settings.
//!
//! # Why this is safe
//!
//! A lease counts from the moment at which its group asked for the read that proves it. So a read
//! only answers the calls that were made before it was sent ([`Rule::ReadAnswersEarlierCalls`]).
//! The result of a read that is under way, or that has come back, is never given to a later call.
//!
//! When a session dies, the other hosts wait out the lock-delay for *each* of its keys. So it does
//! not matter to the lease of a group which other groups use the same session. It does matter to
//! the rule that a session which has sent a release never leads again
//! ([`Rule::SpentSessionNeverLeads`]). This rule is kept for each group separately. A group that
//! gives up a session has *left* it, and is never given it again
//! ([`Rule::LeftSessionIsNotReturned`]). If a release takes effect late, it then finds that the key
//! has another session, and fails. After a group that used a session has ended, no new group
//! with its trigger key is given this session either.
//!
//! A group that gives up a session which other groups go on using *detaches* from it. It must not
//! end the session ([`Rule::OneGroupEndsNoOther`]). It must not leave its key locked either,
//! because the session lives on. So the group has left the session only when all of this is
//! *proven* ([`Rule::LeavingIsProven`]):
//!
//! - The session does not lock the group's key.
//! - No candidate entry offers the session to a leader that hands over.
//! - An acquire that is still under way will find another index, and fail.
//!
//! The proof is the answer to the release, or those to a candidate that withdraws
//! (`sharing/withdrawals.rs`), or a read and then a transaction that checks what the
//! read has shown (`sharing/detaching.rs`). If this transaction unlocks the key, the value that it
//! writes does not say that the address is off, so every host waits out the lock-delay. If a key is
//! seen to be held by a session of this process that the key's group does not use, the group
//! detaches from that session in the same way.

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

use self::batches::UnderWay;
use self::detaching::{DETACH_TIMEOUT, PendingDetaches};
use self::pending_calls::PendingCalls;
use self::service::Service;
use self::session_pool::SessionPool;
use self::shared_calls::SharedCalls;
use self::withdrawals::Withdrawals;
use crate::election::call::{Answer, Call, Change, Failure};
use crate::election::note::PreviousSession;
use crate::election::rules::Rule;
use crate::election::time::Timestamp;

/// The most operations that a transaction may have in every store. Consul accepts 64 before version
/// 1.15, and 128 since then; etcd accepts 128.
pub const OPERATIONS: usize = 64;

/// How many transactions with changes are under way at most.
pub const CHANGES: usize = 4;

/// The number of a group in this process. It is never used for another group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalGroupId(pub u64);

/// The number of a session class: the groups whose sessions are created with the same settings, so
/// that they can share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionClass(pub u64);

/// The number of a call that a group has made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// The number of a request that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchId(u64);

/// A request to the store. It can carry calls of several groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// To be passed to [`Sharing::done`] with the results.
    pub id: BatchId,
    /// How long the groups wait for the answer at most.
    pub timeout: Duration,
    /// What is requested.
    pub kind: BatchKind,
}

/// What a batch requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchKind {
    /// Reads the trigger keys of these groups consistently (with `?consistent` in Consul), all in
    /// one request. It must be sent after [`Sharing::next_batch`] has returned the batch.
    Read(Vec<LocalGroupId>),
    /// Changes keys of these groups. Only those changes are refused that the store would also
    /// refuse on their own; the others are carried out.
    Change(Vec<(LocalGroupId, Change)>),
    /// A single call. It is made for this group, and for all others that wait for the same answer.
    One(LocalGroupId, Call),
}

/// The calls of all groups of a process, and the requests that are made for them.
#[derive(Debug, Default)]
pub struct Sharing {
    classes: BTreeMap<LocalGroupId, SessionClass>,
    sessions: SessionPool,
    services: BTreeMap<SessionClass, Service>,
    /// When a new session was last refused because of its health checks, and why.
    refusals: BTreeMap<SessionClass, (Timestamp, Failure)>,
    detaches: PendingDetaches,
    withdrawals: Withdrawals,
    shared_calls: SharedCalls,
    calls: PendingCalls,
    reads: VecDeque<Ticket>,
    changes: VecDeque<Ticket>,
    under_way: BTreeMap<BatchId, UnderWay>,
    answers: Vec<(Ticket, Result<Answer, Failure>)>,
    /// When the last call was made, or the last result arrived.
    now: Timestamp,
    numbers: u64,
    broken: Option<Rule>,
}

impl Sharing {
    /// Breaks one of the rules, so that a simulation can show that the rule is needed.
    #[must_use]
    pub fn breaking(mut self, rule: Rule) -> Self {
        self.broken = Some(rule);
        self
    }

    /// Adds a group, with the session that the previous process has left for it. If several groups
    /// are to adopt the same session, all of them must be added before any group makes a call.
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

    /// Removes a group that has ended. Its calls are dropped, except those by which it detaches
    /// from a session.
    pub fn depart(&mut self, group: LocalGroupId) {
        self.withdrawals.forget(group);
        let detaches = &self.detaches;
        self.calls
            .remove_group(group, |ticket| detaches.has(ticket));
        // The group has not left these sessions yet, so it detaches from them now.
        for session in self.sessions.depart(group) {
            self.detach(group, session, None, DETACH_TIMEOUT);
        }
        if let Some(class) = self.classes.remove(&group)
            && let Some(service) = self.services.get_mut(&class)
        {
            service.depart(group);
        }
    }

    /// Returns whether a group, which may have ended, is still detaching from a session.
    pub fn is_detaching(&self, group: LocalGroupId) -> bool {
        self.detaches.is_detaching(group)
    }

    /// Returns the result of a call about the session or its check if another group has already done what
    /// it asks for. There are many of these calls, and this costs less than [`ask`](Self::ask).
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
            let returns = !self.keeps(Rule::LeftSessionIsNotReturned);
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

    /// Records a call of a group. The answer is returned by [`answers`](Self::answers), in some
    /// cases immediately.
    pub fn ask(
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

    /// Records that nobody waits for the answer to a call any more. If the call has been sent, it
    /// may still take effect. If not, it is not sent any more.
    pub fn forget(&mut self, ticket: Ticket) {
        self.calls.remove(ticket);
    }

    /// Removes and returns the answers that have arrived. There is none for a call that nobody
    /// waits for any more.
    pub fn answers(&mut self) -> Vec<(Ticket, Result<Answer, Failure>)> {
        for (ticket, _) in &self.answers {
            self.calls.remove(*ticket);
        }
        core::mem::take(&mut self.answers)
    }

    /// Returns the result of a creation, renewal or check refresh if it needs no request.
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

    /// Handles a call that is neither a read nor a change. The call is answered at once if there is
    /// nothing left for the store to do.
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
                    || self.withdrawals.is_proven(group, session)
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
                // The group asks this because a watch has shown that `holder` holds its key.
                self.detach_foreign(group, holder.clone(), timeout);
                Some(call)
            }
            (_, _) => Some(call),
        };
        match needed {
            Some(call) => self.shared_calls.ask(ticket, group, class, call, timeout),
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
