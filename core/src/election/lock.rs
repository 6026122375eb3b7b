//! Pure: the state of a group's lock, as the store shows it.

use alloc::string::String;
use alloc::sync::Arc;

use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

/// The result of one read of the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRead {
    /// The index that the next watch continues from. Never 0.
    pub index: u64,
    /// The store's index at which the key was created, or 0 if there is no key. On etcd, this is
    /// always the placeholder [`REUSES_INDEXES`].
    pub created: u64,
    /// The state of the lock.
    pub state: LockState,
}

/// The placeholder that stands in for every key's creation index on etcd. The real index cannot
/// identify a key there, because etcd reuses indexes after a restore from a snapshot.
pub const REUSES_INDEXES: u64 = 0;

/// A consistent read of the lock that was made during startup, before the group's state machine
/// ran.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfirmedLock {
    /// The result of the read.
    pub read: LockRead,
    /// When the response arrived.
    pub answered: Timestamp,
}

/// The state of the lock, as one read shows it.
///
/// In each variant, `index` is the store's index of the key's last change. An acquire checks that
/// the key still has the index at which the lock was seen free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockState {
    /// The key does not exist. It was never created, or was deleted by an operator or at the end of
    /// its session.
    Missing,
    /// A session holds the lock.
    Held {
        /// The session that holds the lock.
        by: SessionId,
        /// The holder's trigger value.
        value: String,
        /// The index of the key's last change.
        index: u64,
        /// Whether the key still has the flag that identifies it as a lock. A plain write clears
        /// the flag, although the session keeps holding the lock.
        is_marked: bool,
        /// Whether the key's value ends with [`LEAVING`]. That suffix is stripped from `value`.
        is_leaving: bool,
        /// The ID of the active voter list, which names the peers that extend the leader's lease.
        /// `None` if the lock refers to no list.
        list: Option<ListNumber>,
    },
    /// The last leader released the lock after removing its VIP, so the lock can be acquired
    /// without a wait.
    Released {
        /// The index that the acquire must check.
        index: u64,
    },
    /// The key has a value, but no session holds it. The last leader may still have the VIP, so a
    /// standby must wait before it acquires the lock.
    Abandoned {
        /// The index that the acquire must check.
        index: u64,
        /// The value of the key.
        value: String,
        /// The ID of the last leader's voter list, which names the peers that extend its lease.
        /// `None` if the lock refers to no list.
        list: Option<ListNumber>,
    },
    /// The trigger key exists but is not a lock. The daemon does not acquire such a key.
    NotALock {
        /// The index of the key's last change.
        index: u64,
        /// A description of the key for the operator.
        found: Arc<NotALock>,
    },
}

/// The value with which a missing lock is recreated. It shows that the previous leader is unknown.
pub const VACANT: &str = "(vacant)";

/// The lock's value after a forced failover, in which an operator declares that the last leader is
/// powered off.
pub const FORCED: &str = "(forced)";

/// The suffix that a leader appends to its name in the trigger key while it waits for vip-manager
/// to remove the VIP.
pub const LEAVING: &str = " (leaving)";

/// Store-specific texts that describe a trigger key which is not a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotALock {
    /// A word or two on how the key differs from a lock.
    pub difference: String,
    /// The shell command that deletes the key.
    pub delete: String,
    /// The error message to print at startup, with the problem and its remedy.
    pub message: String,
}

impl LockState {
    /// Returns whether the holder has appended `(leaving)` to its name in the key, so that
    /// vip-manager removes the VIP.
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

    /// Returns the ID of the active voter list, which names the peers that extend the leader's
    /// lease. Returns `None` if the lock refers to no list.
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
