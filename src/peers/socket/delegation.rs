//! Pure: lets a group delegate vouching to the socket, so that the group is not woken for
//! heartbeats.
//!
//! To vouch is to reply to a heartbeat with a promise not to take the lock for one lock-delay.
//! While a group delegates this, it is idle and does not request the lock. Before it acts again, it
//! revokes the delegation, and atomically learns whether a promise was made. The socket records
//! each promise before sending it, so the group never misses one.

use vip_core::election::time::Timestamp;

/// Whether the socket may reply to heartbeats on a group's behalf, and whether it has done so.
#[derive(Debug, Default)]
pub(super) struct Delegation {
    is_delegated: bool,
    is_used: bool,
    /// The request ID of the last heartbeat that the socket replied to for the group.
    answered: Option<u64>,
    /// When the heartbeat in `answered` arrived.
    answered_at: Option<Timestamp>,
}

impl Delegation {
    pub(super) const fn delegate(&mut self) {
        self.is_delegated = true;
    }

    pub(super) const fn is_delegated(&self) -> bool {
        self.is_delegated
    }

    /// Handles a heartbeat from the leader. Returns true if the socket replies to heartbeats for
    /// this group, so that the group's task need not be woken.
    ///
    /// If so, also records that this heartbeat was answered. A `request_id` of 0 means that the
    /// leader wants no reply, so nothing is recorded.
    pub(super) const fn answer(&mut self, request_id: u64, came_at: Timestamp) -> bool {
        if self.is_delegated && request_id != 0 {
            self.is_used = true;
            self.answered_at = Some(came_at);
            self.answered = Some(request_id);
        }
        self.is_delegated
    }

    pub(super) fn has_answered(&self, request_id: u64) -> bool {
        self.answered == Some(request_id)
    }

    pub(super) const fn answered_at(&self) -> Option<Timestamp> {
        self.answered_at
    }

    /// Stops the socket from replying to heartbeats for the group. Returns whether it has replied
    /// to any, and so promised that the group will not take the lock.
    pub(super) fn take_back(&mut self) -> bool {
        self.is_delegated = false;
        std::mem::take(&mut self.is_used)
    }
}
