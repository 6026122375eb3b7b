//! Pure: a group's permission for the socket to vouch in its name, so that the group is not woken for heartbeats.
//!
//! To vouch is to promise not to ask for the lock for a while. A group that has given the permission is asleep, and
//! asks for nothing. Before it acts again, it takes the permission back, and learns in the same step whether a promise
//! was made. The socket records the promise before it sends it, so the group overlooks none.

use vip_core::election::time::Timestamp;

/// Whether the socket may vouch for a group, and whether it has.
#[derive(Debug, Default)]
pub(super) struct Proxy {
    is_given: bool,
    is_used: bool,
    /// The last question that the socket has answered for the group.
    answered: Option<u64>,
    /// When that question came.
    answered_at: Option<Timestamp>,
}

impl Proxy {
    pub(super) const fn give(&mut self) {
        self.is_given = true;
    }

    pub(super) const fn is_given(&self) -> bool {
        self.is_given
    }

    /// Returns whether the socket may answer this question for the group, and records that it does.
    pub(super) const fn answer(&mut self, question: u64, came_at: Timestamp) -> bool {
        if self.is_given && question != 0 {
            self.is_used = true;
            self.answered_at = Some(came_at);
            self.answered = Some(question);
        }
        self.is_given
    }

    pub(super) fn has_answered(&self, question: u64) -> bool {
        self.answered == Some(question)
    }

    pub(super) const fn answered_at(&self) -> Option<Timestamp> {
        self.answered_at
    }

    /// Ends the permission. Returns whether it was used.
    pub(super) fn take_back(&mut self) -> bool {
        self.is_given = false;
        std::mem::take(&mut self.is_used)
    }
}
