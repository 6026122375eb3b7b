//! Pure: an operator's pause of a group, as the store shows it.
//!
//! While a group is paused, only a switchover or a drain moves its VIP to another host. The host on
//! which the VIP stays is the *paused leader*. A pause lasts for as long as its key exists. Even a
//! pause with a deadline ends by the deletion of its key, so the election needs no wall clock.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::election::lock::{FORCED, LEAVING, LockState, VACANT};

/// What the keys below the trigger key say about pausing the group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PauseKeys {
    /// The current pause, if there is one.
    pub current: Option<Pause>,
    /// The hosts whose entries do not state that they respect a pause, such as those that run
    /// version 0.9. The election does not use this list.
    pub ignored_by: Vec<String>,
}

/// The key `<trigger key>/pause`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pause {
    /// The index of the key's last change.
    pub index: u64,
    /// The paused leader, or `None` if no leader has recorded itself yet.
    pub leader: Option<PausedLeader>,
    /// The unparsed content, which says who paused the group, when and why. The election only
    /// passes it back to the store when it records the paused leader.
    pub content: Arc<[u8]>,
}

/// The host on which a paused group's VIP stays. Each leader records itself in the pause's key,
/// because a released or deleted lock names no host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PausedLeader {
    /// The host's trigger value.
    pub value: String,
    /// Whether the host is drained, which lets any other host lead. The host has to state this,
    /// because the other hosts do not read the key that drains a host in all its groups.
    pub is_drained: bool,
}

impl Pause {
    /// Returns the only host that may take the lock, or `None` if the paused leader is unknown or
    /// drained. `in_lock` is the [host that the lock names](host_in), and `is_drained` tells whether
    /// a host is drained in this group.
    ///
    /// The name in the lock takes precedence, because a new leader needs a moment to record itself
    /// in the pause's key.
    pub(crate) fn reserves_lock_for<'a>(
        &'a self,
        in_lock: Option<&'a str>,
        is_drained: impl Fn(&str) -> bool,
    ) -> Option<&'a str> {
        let recorded = self.leader.as_ref();
        let host = in_lock.or(recorded.map(|leader| leader.value.as_str()))?;
        let says_drained = recorded.is_some_and(|leader| leader.value == host && leader.is_drained);
        (!is_drained(host) && !says_drained).then_some(host)
    }
}

/// Returns the host that holds `lock`, or that has lost it without releasing it.
pub(crate) fn host_in(lock: &LockState) -> Option<&str> {
    match lock {
        LockState::Held {
            value,
            is_marked: true,
            ..
        }
        | LockState::Abandoned { value, .. } => {
            // An abandoned lock keeps the suffix that its holder wrote for vip-manager.
            Some(value.trim_end_matches(LEAVING)).filter(|name| ![VACANT, FORCED].contains(name))
        }
        LockState::Held { .. }
        | LockState::Missing
        | LockState::Released { .. }
        | LockState::NotALock { .. } => None,
    }
}
