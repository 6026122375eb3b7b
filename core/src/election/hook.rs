//! Pure: the operator's commands for which a move of the VIP waits.
//!
//! The other hooks, such as `on-leader`, only follow the status, so the election does not know
//! them.

use core::fmt;

/// A command that prepares this host for a change of its role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// Must succeed before a new leader adds the VIP.
    BeforeLeader,
    /// Runs after a leader has removed the VIP, and before it passes the lock on.
    BeforeStandby,
}

impl Hook {
    /// Both hooks.
    pub const ALL: [Self; 2] = [Self::BeforeLeader, Self::BeforeStandby];

    /// Returns the name of the option that sets the hook.
    pub const fn name(self) -> &'static str {
        match self {
            Self::BeforeLeader => "before-leader",
            Self::BeforeStandby => "before-standby",
        }
    }
}

impl fmt::Display for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Which hooks a group has. They are ignored unless the daemon manages the VIP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConfiguredHooks {
    /// Whether `before-leader` is set.
    pub before_leader: bool,
    /// Whether `before-standby` is set.
    pub before_standby: bool,
}
