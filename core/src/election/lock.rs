//! Pure: the state of a group's lock, as the store shows it.

use alloc::string::String;
use alloc::sync::Arc;

use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

/// The answer to one read of the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRead {
    /// The index that the next watch continues from. Never 0.
    pub index: u64,
    /// The index at which the key was created; 0 if there is none. [`COUNTS_AGAIN`] in a store like etcd.
    pub created: u64,
    /// The state of the lock.
    pub state: LockState,
}

/// What a store says in place of the index of a key's creation if, after it was restored from a snapshot, it uses the
/// indexes again that came after that snapshot.
pub const COUNTS_AGAIN: u64 = 0;

/// A proof of the lock's state that was made before the machine of the group ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockProof {
    /// What the store has shown.
    pub read: LockRead,
    /// When its answer came.
    pub answered: Timestamp,
}

/// The state of the lock, as one read shows it.
///
/// `index` is the index of the key's last change, in the store's own count of changes. An acquire
/// checks that the key still has the index at which the lock was seen free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockState {
    /// There is no key. It was deleted because its session died, or by an operator.
    Missing,
    /// A session holds the lock.
    Held {
        /// The holder.
        by: SessionId,
        /// The holder's trigger value.
        value: String,
        /// The index of the key's last change.
        index: u64,
        /// Whether the key is still marked as a lock. A plain write removes the mark, but the
        /// session keeps holding the lock.
        is_marked: bool,
        /// Whether the key's value ends with [`LEAVING`], which `value` leaves out.
        is_leaving: bool,
        /// The number of the list of voters that is in force, if the lock is guarded by one.
        list: Option<ListNumber>,
    },
    /// The last leader released the lock after its address was off. It can be acquired at once.
    Released {
        /// The index that the acquire must check.
        index: u64,
    },
    /// The key has a trigger value but no session. Nobody has said that the last leader's address
    /// is off.
    Abandoned {
        /// The index that the acquire must check.
        index: u64,
        /// The value of the key.
        value: String,
        /// The number of the list of voters that is in force, if the lock is guarded by one.
        list: Option<ListNumber>,
    },
    /// The trigger key holds something that is not a lock. We leave it alone.
    NotALock {
        /// The index of the key's last change.
        index: u64,
        /// What the key holds.
        found: Arc<NotALock>,
    },
}

/// What a lock says that was missing and is there again. It does not say who had it before.
pub const VACANT: &str = "(vacant)";

/// What a lock says after an operator has declared that the last leader is off.
pub const FORCED: &str = "(forced)";

/// What follows the name of a leader that waits for vip-manager to take the address off.
pub const LEAVING: &str = " (leaving)";

/// A key that is not a lock, described in the terms of its store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotALock {
    /// What distinguishes it from a lock, in a word or two.
    pub mark: String,
    /// The command that deletes it.
    pub delete: String,
    /// The error message when a daemon starts: what is wrong, and what to do.
    pub message: String,
}

impl LockState {
    /// Returns whether the holder has taken its name out of the key, so that vip-manager removes
    /// the VIP.
    pub const fn is_leaving(&self) -> bool {
        matches!(
            self,
            Self::Held {
                is_leaving: true,
                ..
            }
        )
    }

    /// Returns the index of the key's last change, or `None` if there is no key.
    pub const fn index(&self) -> Option<u64> {
        match self {
            Self::Missing => None,
            Self::Held { index, .. }
            | Self::Released { index }
            | Self::Abandoned { index, .. }
            | Self::NotALock { index, .. } => Some(*index),
        }
    }

    /// Returns the number of the list of voters that guards the lock, if there is one.
    pub const fn list(&self) -> Option<ListNumber> {
        match self {
            Self::Held { list, .. } | Self::Abandoned { list, .. } => *list,
            Self::Missing | Self::Released { .. } | Self::NotALock { .. } => None,
        }
    }

    /// Returns the session that holds the lock, if there is one.
    pub const fn holder(&self) -> Option<&SessionId> {
        match self {
            Self::Held { by, .. } => Some(by),
            Self::Missing
            | Self::Released { .. }
            | Self::Abandoned { .. }
            | Self::NotALock { .. } => None,
        }
    }
}
