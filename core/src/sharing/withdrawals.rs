//! Pure: detects when a stopping candidate's own requests already prove that it has left its shared
//! session, so that it can skip the detach transaction.
//!
//! Detaching from a free lock can recreate the key. Other hosts cannot distinguish that from a
//! restored snapshot, and wait for a lock-delay. The lock is typically free when a candidate stops
//! together with its leader, so this case is worth avoiding.
//!
//! The requests must show the three facts that [`Sharing`](super::Sharing) needs:
//!
//! - The store has deleted the candidate entry, so no leader can hand over to the session.
//! - A read that was requested after the deletion shows that the session does not hold the lock.
//! - The key's index is higher than any index that the group's acquires check, so an acquire in
//!   flight fails.

use alloc::collections::BTreeMap;

use super::{LocalGroupId, Ticket};
use crate::election::call::Change;
use crate::election::lock::LockState;
use crate::election::session::SessionId;

#[derive(Debug, Default)]
pub(super) struct Withdrawals {
    /// For each group, the highest lock index with which it has requested an acquire.
    acquired_at: BTreeMap<LocalGroupId, u64>,
    /// The groups whose latest change has deleted their candidate entry.
    withdrawn: BTreeMap<LocalGroupId, Withdrawal>,
}

#[derive(Debug)]
struct Withdrawal {
    session: SessionId,
    /// The last ticket that was issued before the store confirmed the deletion. Only reads with a
    /// later ticket are evidence.
    after: Ticket,
    is_confirmed: bool,
}

impl Withdrawals {
    /// Records that a group has requested a change, which invalidates any earlier evidence that it
    /// has left its session.
    pub(super) fn changing(&mut self, group: LocalGroupId, change: &Change) {
        self.withdrawn.remove(&group);
        if let Change::Acquire { index, .. } = change {
            let highest = self.acquired_at.entry(group).or_default();
            *highest = (*highest).max(*index);
        }
    }

    /// Records that a group's candidate entry has been deleted. This process must have created the
    /// session, because an earlier process's acquires are unknown.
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
