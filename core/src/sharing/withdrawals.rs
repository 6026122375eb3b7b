//! Pure: notices when a candidate has itself proven that it has left its session, so that it need not detach.
//!
//! To detach from a free lock creates its key anew. Other hosts cannot tell that from a restored snapshot, and wait
//! for a lock-delay. But a lock is free just when a candidate stops together with its leader.
//!
//! The proof has the three parts that [`Sharing`](super::Sharing) needs. The store has deleted the candidate entry,
//! so nobody can hand over to the session. A read that was asked for after that shows that the session does not
//! hold the lock. And the key is newer than what any acquire of the group checks, so these fail.

use alloc::collections::BTreeMap;

use super::{LocalGroupId, Ticket};
use crate::election::call::Change;
use crate::election::lock::LockState;
use crate::election::session::SessionId;

#[derive(Debug, Default)]
pub(super) struct Withdrawals {
    /// The highest index that an acquire of each group has checked.
    acquired_at: BTreeMap<LocalGroupId, u64>,
    /// The groups whose last change has deleted their entry.
    withdrawn: BTreeMap<LocalGroupId, Withdrawal>,
}

#[derive(Debug)]
struct Withdrawal {
    session: SessionId,
    /// The last call that was made before the store had answered.
    after: Ticket,
    is_proven: bool,
}

impl Withdrawals {
    /// Records that a group asks for a change, which may undo what was proven.
    pub(super) fn changing(&mut self, group: LocalGroupId, change: &Change) {
        self.withdrawn.remove(&group);
        if let Change::Acquire { index, .. } = change {
            let highest = self.acquired_at.entry(group).or_default();
            *highest = (*highest).max(*index);
        }
    }

    /// Records that a group's entry is deleted. The session must be one that this process has created: the
    /// acquires of an earlier process are not known.
    pub(super) fn withdrew(&mut self, group: LocalGroupId, session: SessionId, after: Ticket) {
        let withdrawal = Withdrawal {
            session,
            after,
            is_proven: false,
        };
        self.withdrawn.insert(group, withdrawal);
    }

    /// Records the answer to a consistent read.
    pub(super) fn read(&mut self, group: LocalGroupId, ticket: Ticket, state: &LockState) {
        let may_acquire = self.may_acquire(group, state);
        if let Some(one) = self.withdrawn.get_mut(&group) {
            one.is_proven =
                ticket > one.after && state.holder() != Some(&one.session) && !may_acquire;
        }
    }

    /// Returns whether an acquire that the group has asked for could succeed in this state of its key.
    pub(super) fn may_acquire(&self, group: LocalGroupId, state: &LockState) -> bool {
        state.index() <= self.acquired_at.get(&group).copied()
    }

    pub(super) fn is_proven(&self, group: LocalGroupId, session: &SessionId) -> bool {
        let one = self.withdrawn.get(&group);
        one.is_some_and(|one| one.is_proven && one.session == *session)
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
