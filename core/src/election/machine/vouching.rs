//! Pure: for whom this host vouches.
//!
//! To refuse is always safe, and so is to vouch, as long as the promise is kept. But a host vouches for one tenure
//! only. If two hosts ever believe that they lead, the earlier one thus loses its lease. And it carries a leader
//! over a silent store, but not past a host that could do better.

use alloc::collections::VecDeque;
use core::time::Duration;

use super::history::remember;
use super::standby::Standby;
use super::{CALL_TIMEOUT, Core};
use crate::election::lock::{LockState, VACANT};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

/// How long a leader is given to look at its health when the store is back. After an outage that took all agents
/// along, it must not lose the address to a host that was only faster at that.
pub(super) const RECOVERY: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Vouching {
    /// When this host last vouched.
    pub(super) last_at: Option<Timestamp>,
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

impl Core {
    /// Stops vouching for `leader` if another tenure holds the lock. It also does if nobody has held the lock for
    /// as long as `loyalty`, and another host could lead. Only a new proof decides, so a silent store ends nothing.
    pub(super) fn review_leader(
        &mut self,
        now: Timestamp,
        standby: &mut Standby,
        leader: &SessionId,
        loyalty: Duration,
    ) {
        self.vouching.suspended.take_if(|(_, until)| now >= *until);
        if !self.vouching.is_for(leader) {
            return;
        }
        let proof_since = if standby.sees_leader() && !self.vouching.tenure.contains(leader) {
            let stranger = &mut self.vouching.stranger;
            stranger.take_if(|(session, _)| session != leader);
            stranger.get_or_insert_with(|| (leader.clone(), now)).1
        } else if let Some((value, since)) = standby.abandoned_by()
            && now >= since + loyalty
            && self.knows_fit_host_except(value)
        {
            now.before(CALL_TIMEOUT)
        } else {
            return;
        };
        match standby.is_proven_since(proof_since) {
            true => remember(&mut self.vouching.over, leader.clone()),
            false => standby.invalidate(now),
        }
    }

    /// Does not vouch for a leader while it gives way and still holds the lock, if another host could lead. Its
    /// renewals may reach the store although no answer comes back: then it neither hands over nor loses its session.
    pub(super) fn suspend_holder(&mut self, now: Timestamp, standby: &Standby, leader: &SessionId) {
        if let Some(holder) = standby.holder()
            && holder.session == *leader
            && self.knows_fit_host_except(&holder.value)
        {
            self.vouching.suspended = Some((holder.session, now + RECOVERY));
        }
    }

    fn knows_fit_host_except(&self, leader: &str) -> bool {
        self.may_lead() && !self.lacks_session
            || self
                .group
                .has_candidate_except([leader, &self.params.value])
    }
}
