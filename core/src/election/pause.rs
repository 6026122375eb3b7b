//! Pure: an operator's pause of a group, as the store shows it.
//!
//! While a group is paused, only a switchover or a drain moves its VIP to another host. The host on
//! which the VIP stays is the *paused leader*. A pause lasts for as long as its key exists. Even a
//! pause with a deadline ends by the deletion of its key, so the election needs no wall clock.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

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
