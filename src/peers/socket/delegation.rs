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
    /// The request ID of the last heartbeat that was answered automatically.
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

    /// Decides whether a heartbeat from the leader is handled automatically. Returns true if so,
    /// and false if the group's task must be woken to handle it.
    ///
    /// An automatically handled heartbeat is recorded as answered, unless its `request_id` is 0,
    /// which means that the leader wants no reply.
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

    /// Turns off automatic heartbeat replies. Returns true if any were sent since the last call.
    /// The group must know that, because each reply is a promise not to take the lock for one
    /// lock-delay.
    pub(super) fn take_back(&mut self) -> bool {
        self.is_delegated = false;
        std::mem::take(&mut self.is_used)
    }
}
