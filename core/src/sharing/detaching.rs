//! Pure: detaches a group from a session that other groups go on using.
//!
//! First, a consistent read shows the state of the group's lock. Then one transaction does all of
//! this:
//!
//! - It checks that the lock is still in this state.
//! - It unlocks the key if the session holds it.
//! - It deletes the candidate entry, because another host could use it to hand the lock over to the
//!   session.
//! - It gives the key a new index if the lock is free and an acquire may be under way, so that this fails.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::{LocalGroupId, Sharing, Ticket};
use crate::election::call::{Answer, Call, Change, Failure, FailureKind};
use crate::election::lock::LockState;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// How often the key may change between the read and the transaction before the next attempt is put
/// off.
const TRIES: u32 = 3;

/// How long the next attempt is put off, unless a group asks for it earlier.
const PAUSE: Duration = Duration::from_secs(1);

/// The timeout of the requests if no group has asked for them.
pub(super) const DETACH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct PendingDetaches {
    under_way: BTreeMap<Ticket, Detach>,
    /// Those that have failed, each with the time of the next attempt. The group may have ended
    /// meanwhile.
    postponed: Vec<(Timestamp, Detach)>,
    /// How many of them each group has. A process that stops may have thousands.
    of_groups: BTreeMap<LocalGroupId, usize>,
}

/// A group that is detaching from a session, and how far it has got.
#[derive(Debug)]
pub(super) struct Detach {
    group: LocalGroupId,
    session: SessionId,
    /// The call that waits for this. `None` if no group has asked for it, for example because a
    /// session that the group has left turns out to hold the key after all.
    waiting_call: Option<Ticket>,
    timeout: Duration,
    tries: u32,
    /// Whether the candidate entry is deleted as well. It is not if the ACL does not allow that.
    registered: bool,
}

impl PendingDetaches {
    fn add(&mut self, ticket: Ticket, detach: Detach) {
        *self.of_groups.entry(detach.group).or_default() += 1;
        self.under_way.insert(ticket, detach);
    }

    pub(super) fn take(&mut self, ticket: Ticket) -> Option<Detach> {
        let detach = self.under_way.remove(&ticket)?;
        self.uncount(detach.group, 1);
        Some(detach)
    }

    fn postpone(&mut self, until: Timestamp, detach: Detach) {
        *self.of_groups.entry(detach.group).or_default() += 1;
        self.postponed.push((until, detach));
    }

    /// Takes out one that was put off, and is due.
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
        self.under_way.contains_key(&ticket)
    }

    pub(super) fn is_detaching(&self, group: LocalGroupId) -> bool {
        self.of_groups.contains_key(&group)
    }

    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.under_way.len() + self.postponed.len()
    }

    /// Returns the entry of this group and this session, if the group is detaching from the session
    /// already.
    fn under_way(&mut self, group: LocalGroupId, session: &SessionId) -> Option<&mut Detach> {
        if !self.is_detaching(group) {
            return None;
        }
        let mut all = self.under_way.values_mut();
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
        asked: Option<Ticket>,
        timeout: Duration,
    ) {
        if let Some(detach) = self.detaches.under_way(group, &session) {
            detach.waiting_call = asked.or(detach.waiting_call);
            return;
        }
        if !self.keeps(Rule::LeavingIsProven) {
            self.detached(group, &session);
            if let Some(asked) = asked {
                self.answer(asked, Ok(Answer::Done));
            }
            return;
        }
        // A new request does not wait for the attempt that was put off.
        self.detaches.forget_later(group, &session);
        let detach = Detach {
            group,
            session,
            waiting_call: asked,
            timeout,
            tries: 0,
            registered: true,
        };
        self.step(detach, Call::Read);
    }

    /// Handles that `session` holds the group's key. If other groups of this process keep that
    /// session alive and this group does not use it, the group detaches from it. There are three
    /// possible causes: the group used the session earlier, under another [`LocalGroupId`]; the
    /// group used it in the previous process; or a request that took effect very late has given the
    /// key to the session.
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

    /// Starts the attempts that were put off and are due now.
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
                let asked = detach.waiting_call.filter(|asked| self.calls.has(*asked));
                let Some(asked) = asked else { return };
                if self.sessions.may_destroy(group, &session) {
                    // The other groups have left the session meanwhile, so this one ends it.
                    let class = self.classes.get(&group).copied();
                    let call = Call::DestroySession(session);
                    self.shared_calls
                        .ask(asked, group, class, call, detach.timeout);
                } else {
                    self.answer(asked, Ok(Answer::Done));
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
                if let Some(asked) = detach.waiting_call.take() {
                    self.answer(asked, Err(failure));
                }
                detach.tries = 0;
                detach.registered = true;
                self.detaches.postpone(now + PAUSE, detach);
            }
        }
    }

    /// Makes the next call that detaching takes. No group can withdraw it.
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
