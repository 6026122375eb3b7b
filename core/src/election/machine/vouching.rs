//! Pure: for whom this host vouches.
//!
//! To refuse is always safe, and so is to vouch, as long as the promise is kept. But a host vouches for one tenure
//! only. If two hosts ever believe that they lead, the earlier one thus loses its lease if it has a voter. And it
//! carries a leader over a silent store, but not past a host that could do better.

use alloc::collections::VecDeque;

use super::history::remember;
use crate::election::lock::{LockState, VACANT};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

#[derive(Debug, Default)]
pub(super) struct Vouching {
    /// When this host last vouched.
    pub(super) last_at: Option<Timestamp>,
    /// The sessions of the last tenure that was seen, and its list. A leader that takes its lock again has
    /// another session, and the same list.
    pub(super) tenure: VecDeque<SessionId>,
    list: Option<ListNumber>,
    /// Whether the lock was last seen in a state in which no leader may go on.
    is_vacant: bool,
    /// The sessions of tenures that are over.
    pub(super) over: VecDeque<SessionId>,
    /// A session that asks although another one was seen to hold the lock, and since when.
    pub(super) stranger: Option<(SessionId, Timestamp)>,
    /// A session that holds the lock although its leader gives way, and until when it is not vouched for.
    pub(super) suspended: Option<(SessionId, Timestamp)>,
}

impl Vouching {
    /// Records a promise that was made at `now` or before.
    pub(super) fn promise(&mut self, now: Timestamp) {
        self.last_at = self.last_at.max(Some(now));
    }

    /// Returns whether this host vouches for a session. It does for one that it has never seen, because the store
    /// may be silent to this host only, or since before this process began.
    pub(super) fn is_for(&self, leader: &SessionId) -> bool {
        let is_suspended = self
            .suspended
            .as_ref()
            .is_some_and(|(session, _)| session == leader);
        !self.is_vacant && !self.over.contains(leader) && !is_suspended
    }

    /// Records that a session asks. If no leader may go on, this one stays refused until it is seen to hold the lock.
    pub(super) fn hear(&mut self, leader: &SessionId) {
        if self.is_vacant {
            remember(&mut self.over, leader.clone());
        }
    }

    /// Vouches for nobody until another state of the lock is seen.
    pub(super) fn refuse(&mut self) {
        self.is_vacant = true;
    }

    /// Records that another tenure has begun, so that the last one is over.
    pub(super) fn begin_tenure(&mut self) {
        self.is_vacant = false;
        for session in self.tenure.drain(..).rev() {
            remember(&mut self.over, session);
        }
    }

    /// Records the newest state of the lock.
    pub(super) fn see(&mut self, state: &LockState) {
        let last_list = core::mem::replace(&mut self.list, state.list());
        self.is_vacant = match state {
            LockState::Held { by, list, .. } => {
                let is_taken_again = list.is_some() && *list == last_list;
                if !is_taken_again && self.tenure.front() != Some(by) {
                    self.begin_tenure();
                }
                self.over.retain(|session| session != by);
                remember(&mut self.tenure, by.clone());
                false
            }
            LockState::Abandoned { list, value, .. } => list.is_none() || value == VACANT,
            LockState::Missing | LockState::Released { .. } | LockState::NotALock { .. } => true,
        };
    }
}
