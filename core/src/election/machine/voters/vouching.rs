//! Pure: this host as a voter. Tracks for which leader it *vouches*, that is, promises not to take
//! the lock, and when it last did so.
//!
//! Refusing to vouch is always safe, and so is vouching, as long as the promise is kept. But a host
//! vouches for only one tenure at a time. If two hosts ever believe that they lead, the earlier one
//! therefore loses its lease, provided that it has a voter. A voter keeps a leader in place through
//! a store outage, but not if a fitter host could take over.
//!
//! Invariant: the time of the last promise never moves back. A session whose tenure is over gets no
//! promise until it is seen holding the lock again.

use alloc::collections::VecDeque;

use crate::election::lock::{LockState, VACANT};
use crate::election::machine::store_state::history::remember;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

#[derive(Debug, Default)]
pub(crate) struct Vouching {
    /// When this host last promised a leader not to take the lock.
    last_at: Option<Timestamp>,
    /// The sessions that the last known leader has used, and the number of its list of voters.
    /// There are several if the leader lost its session, kept leading, and acquired the lock again
    /// with a new one.
    tenure: VecDeque<SessionId>,
    list: Option<ListNumber>,
    /// Whether this host currently extends no host's lease. That is so in these cases:
    ///
    /// - The lock was last seen missing, released or `(vacant)`, or the key was not a lock.
    /// - The leader's session has ended, and it had listed no peers that could extend its lease.
    /// - `refuse` was called, because this host's own session holds the lock after the store was
    ///   restored from a snapshot.
    is_vacant: bool,
    /// The sessions of former leaders. This host no longer extends their leases.
    over: VecDeque<SessionId>,
    /// A session that sends heartbeats as the leader although the store shows another session
    /// holding the lock, and the time at which this host first noticed the conflict.
    unknown_leader: Option<(SessionId, Timestamp)>,
    /// A leader that wants to step down but still holds the lock, and until when this host declines
    /// to extend its lease.
    suspended: Option<(SessionId, Timestamp)>,
}

impl Vouching {
    /// Records that this host has promised the leader not to take the lock. The promise counts from
    /// `now`, even if it was made earlier.
    pub(crate) fn promise(&mut self, now: Timestamp) {
        self.last_at = self.last_at.max(Some(now));
    }

    /// Returns whether this host is willing to extend the lease of `leader`, by promising not to
    /// take the lock.
    ///
    /// This host need not have seen `leader` hold the lock. It may be the only host that cannot
    /// reach the store, or the store may have been down since before this process started.
    pub(crate) fn is_for(&self, leader: &SessionId) -> bool {
        let is_suspended = self
            .suspended
            .as_ref()
            .is_some_and(|(session, _)| session == leader);
        !self.is_vacant && !self.over.contains(leader) && !is_suspended
    }

    /// Records that the session `leader` has sent a heartbeat that asks this host to extend its
    /// lease.
    ///
    /// If this host believes that the group has no leader, the sender is probably a former one. Its
    /// requests are then declined until the store shows that session holding the lock.
    pub(crate) fn record_heartbeat(&mut self, now: Timestamp, leader: &SessionId) {
        self.suspended.take_if(|(_, until)| now >= *until);
        if self.is_vacant {
            remember(&mut self.over, leader.clone());
        }
    }

    /// Makes this host decline all requests to extend a leader's lease, until it next learns the
    /// lock's state from the store.
    pub(crate) fn refuse(&mut self) {
        self.is_vacant = true;
    }

    /// Records a change of leader. From now on, this host does not extend the previous leader's
    /// lease.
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

    /// Returns whether the last known leader has used `session` during its current, unbroken time
    /// as leader.
    pub(crate) fn is_in_tenure(&self, session: &SessionId) -> bool {
        self.tenure.contains(session)
    }

    /// Records that `leader` sends heartbeats as if it led, although another session holds the
    /// lock. Returns since when it has done so.
    pub(crate) fn record_unknown_leader(
        &mut self,
        now: Timestamp,
        leader: &SessionId,
    ) -> Timestamp {
        self.unknown_leader
            .take_if(|(session, _)| session != leader);
        self.unknown_leader
            .get_or_insert_with(|| (leader.clone(), now))
            .1
    }

    /// Stops extending the lease of `leader`, until the store shows that session holding the lock.
    pub(crate) fn dismiss(&mut self, leader: &SessionId) {
        remember(&mut self.over, leader.clone());
    }

    /// Stops extending the lease of `leader` until the given time.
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
    fn standby_does_not_extend_lease_of_an_earlier_leader() {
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
    fn time_of_last_lease_acknowledgement_never_moves_backwards() {
        let mut vouching = Vouching::default();
        vouching.promise(at(20));
        vouching.promise(at(10));
        assert_eq!(vouching.last_at(), Some(at(20)));
    }
}
