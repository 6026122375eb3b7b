//! Pure: lets a stopping standby leave a session that it shares with other groups, without the
//! usual transaction that detaches it. That is possible if the standby's own requests already prove
//! that the session cannot get its lock.
//!
//! The transaction is worth avoiding, because on a free lock it can recreate the key. Other hosts
//! cannot distinguish that from a restored snapshot, and wait for a lock-delay. And the lock is
//! typically free when a standby stops together with its leader.
//!
//! The requests must show the three facts that [`Sharing`](super::Sharing) needs:
//!
//! - The store has deleted the key that advertises this host as a candidate, so no leader can hand
//!   over to the session.
//! - A read that was requested after the deletion shows that the session does not hold the lock.
//! - The lock's index is higher than any index that the group's acquires check, so an acquire in
//!   flight fails.

use alloc::collections::BTreeMap;

use super::{LocalGroupId, Ticket};
use crate::election::call::Change;
use crate::election::lock::LockState;
use crate::election::session::SessionId;

#[derive(Debug, Default)]
pub(super) struct Withdrawals {
    /// An attempt to acquire a lock succeeds only if the key still has the index that the attempt
    /// names. This is the highest index that each group has named. Once the key's index is higher,
    /// none of the group's attempts in flight can succeed.
    acquired_at: BTreeMap<LocalGroupId, u64>,
    /// The groups whose latest write to the store has deleted the key that advertises this host as
    /// a candidate.
    withdrawn: BTreeMap<LocalGroupId, Withdrawal>,
}

#[derive(Debug)]
struct Withdrawal {
    session: SessionId,
    /// The newest request id at the moment when the store confirmed the deletion of this host's
    /// candidate key. Ids increase, so a read with a higher id was requested later, and is certain
    /// to see the deletion.
    after: Ticket,
    is_confirmed: bool,
}

impl Withdrawals {
    /// Records that a group is about to write to the store. The write may lock one of the group's
    /// keys, so the group's session can no longer be assumed to hold none of them.
    pub(super) fn changing(&mut self, group: LocalGroupId, change: &Change) {
        self.withdrawn.remove(&group);
        if let Change::Acquire { index, .. } = change {
            let highest = self.acquired_at.entry(group).or_default();
            *highest = (*highest).max(*index);
        }
    }

    /// Records that the store has deleted the key that advertises this host as a candidate. No
    /// leader can hand the group's lock to `session` any more. A later read must still show that
    /// the session does not hold the lock, and cannot acquire it.
    ///
    /// Call this only for a session that this process created. Otherwise, an earlier process may
    /// still have a request in flight that acquires the lock.
    pub(super) fn withdrew(&mut self, group: LocalGroupId, session: SessionId, after: Ticket) {
        let withdrawal = Withdrawal {
            session,
            after,
            is_confirmed: false,
        };
        self.withdrawn.insert(group, withdrawal);
    }

    /// Records the result of a group's consistent read of its lock.
    pub(super) fn read(&mut self, group: LocalGroupId, ticket: Ticket, state: &LockState) {
        let may_acquire = self.may_acquire(group, state);
        if let Some(one) = self.withdrawn.get_mut(&group) {
            one.is_confirmed =
                ticket > one.after && state.holder() != Some(&one.session) && !may_acquire;
        }
    }

    /// Returns whether an acquire that the group has requested could still succeed, given this
    /// state of its lock.
    pub(super) fn may_acquire(&self, group: LocalGroupId, state: &LockState) -> bool {
        state.index() <= self.acquired_at.get(&group).copied()
    }

    pub(super) fn is_confirmed(&self, group: LocalGroupId, session: &SessionId) -> bool {
        let one = self.withdrawn.get(&group);
        one.is_some_and(|one| one.is_confirmed && one.session == *session)
    }

    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.acquired_at.len() + self.withdrawn.len()
    }

    pub(super) fn forget(&mut self, group: LocalGroupId) {
        self.acquired_at.remove(&group);
        self.withdrawn.remove(&group);
    }
}
