//! Pure: this host as a voter: for which leader it vouches, and when it last promised not to take
//! the lock.
//!
//! To refuse is always safe, and so is to vouch, as long as the promise is kept. But a host vouches for one tenure
//! only. If two hosts ever believe that they lead, the earlier one thus loses its lease if it has a voter. And it
//! carries a leader over a silent store, but not past a host that could do better.
//!
//! Invariant: the time of the last promise never moves back. A session whose tenure is over gets no
//! promise until it is seen to hold the lock again.

use alloc::collections::VecDeque;

use crate::election::lock::{LockState, VACANT};
use crate::election::machine::store_state::history::remember;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

#[derive(Debug, Default)]
pub(crate) struct Vouching {
    /// When this host last vouched.
    last_at: Option<Timestamp>,
    /// The sessions of the last tenure that was seen, and its list. A leader that takes its lock again has
    /// another session, and the same list.
    tenure: VecDeque<SessionId>,
    list: Option<ListNumber>,
    /// Whether the lock was last seen in a state in which no leader may go on.
    is_vacant: bool,
    /// The sessions of tenures that are over.
    over: VecDeque<SessionId>,
    /// A session that asks although another one was seen to hold the lock, and since when.
    stranger: Option<(SessionId, Timestamp)>,
    /// A session that holds the lock although its leader gives way, and until when it is not vouched for.
    suspended: Option<(SessionId, Timestamp)>,
}

impl Vouching {
    /// Records a promise that was made at `now` or before.
    pub(crate) fn promise(&mut self, now: Timestamp) {
        self.last_at = self.last_at.max(Some(now));
    }

    /// Returns whether this host vouches for a session. It does for one that it has never seen, because the store
    /// may be silent to this host only, or since before this process began.
    pub(crate) fn is_for(&self, leader: &SessionId) -> bool {
        let is_suspended = self
            .suspended
            .as_ref()
            .is_some_and(|(session, _)| session == leader);
        !self.is_vacant && !self.over.contains(leader) && !is_suspended
    }

    /// Records that a session asks. If no leader may go on, this one stays refused until it is seen to hold the lock.
    pub(crate) fn hear(&mut self, now: Timestamp, leader: &SessionId) {
        self.suspended.take_if(|(_, until)| now >= *until);
        if self.is_vacant {
            remember(&mut self.over, leader.clone());
        }
    }

    /// Vouches for nobody until another state of the lock is seen.
    pub(crate) fn refuse(&mut self) {
        self.is_vacant = true;
    }

    /// Records that another tenure has begun, so that the last one is over.
    pub(crate) fn begin_tenure(&mut self) {
        self.is_vacant = false;
        for session in self.tenure.drain(..).rev() {
            remember(&mut self.over, session);
        }
    }

    /// Records the newest state of the lock.
    pub(crate) fn see(&mut self, state: &LockState) {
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

    pub(crate) const fn last_at(&self) -> Option<Timestamp> {
        self.last_at
    }

    /// Returns whether a session belongs to the last tenure that was seen.
    pub(crate) fn is_in_tenure(&self, session: &SessionId) -> bool {
        self.tenure.contains(session)
    }

    /// Records that `leader` asks although another session holds the lock. Returns since when it has.
    pub(crate) fn meet_stranger(&mut self, now: Timestamp, leader: &SessionId) -> Timestamp {
        self.stranger.take_if(|(session, _)| session != leader);
        self.stranger.get_or_insert_with(|| (leader.clone(), now)).1
    }

    /// Stops vouching for `leader` until it is seen to hold the lock.
    pub(crate) fn dismiss(&mut self, leader: &SessionId) {
        remember(&mut self.over, leader.clone());
    }

    /// Stops vouching for `leader` until `until`.
    pub(crate) fn suspend(&mut self, leader: SessionId, until: Timestamp) {
        self.suspended = Some((leader, until));
    }

    pub(crate) const fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn earlier_tenure_gets_no_promise() {
        let (first, second) = (SessionId::new("first"), SessionId::new("second"));
        let mut vouching = Vouching::default();
        vouching.see(&held(5, "first").state);
        assert!(vouching.is_for(&first));
        vouching.see(&held(6, "second").state);
        assert!(!vouching.is_for(&first) && vouching.is_for(&second));
        vouching.see(&abandoned(7).state);
        assert!(!vouching.is_for(&second));
    }

    #[test]
    fn last_promise_never_moves_back() {
        let mut vouching = Vouching::default();
        vouching.promise(at(20));
        vouching.promise(at(10));
        assert_eq!(vouching.last_at(), Some(at(20)));
    }
}
