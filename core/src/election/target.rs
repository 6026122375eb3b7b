//! Pure: what the election wants of the virtual IP, and what the VIP task reports about it.
//!
//! This is level-triggered: only the newest order counts, and the VIP task makes the address match
//! it.

use alloc::string::String;
use core::fmt;

use crate::election::lease::Lease;
use crate::election::words::{Sentence, StoreWords};

/// What should be true of the address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VipTarget {
    /// The address is off.
    Absent,
    /// The address stays as it is: up until its lifetime in the kernel ends, or off. This is used
    /// only while the daemon finds out whether the previous process's session is still ours, and
    /// only where the kernel removes the address in time by itself.
    Kept,
    /// The address is up, and off again when the lease ends.
    HeldUntil(Lease),
}

/// A target with a version number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VipOrder {
    /// Increases whenever the target changes to another kind, or leases are counted by other terms,
    /// but not when a lease is prolonged.
    pub version: u64,
    /// What should be true.
    pub target: VipTarget,
}

impl VipOrder {
    /// Returns the first order for the address, with version 0.
    pub const fn first(target: VipTarget) -> Self {
        Self { version: 0, target }
    }
}

/// The state of the address, as the kernel reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VipReport {
    /// The version of the order that this report answers.
    pub version: u64,
    /// Whether our address is up. `false` means that the kernel has said so, and is never assumed.
    pub held: bool,
    /// Whether the kernel mutes the address when the lease of that order ends.
    pub is_fenced: bool,
    /// Whether somebody else has put the address on this host, where it answers whatever our lease says.
    pub is_bypassed: bool,
    /// Why the address cannot be held here, if something prevents it.
    pub blocker: Option<Blocker>,
}

/// Why this host cannot hold the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// The interface does not exist.
    InterfaceMissing,
    /// The interface is down or has no carrier.
    InterfaceDown,
    /// The address is already on this host, and this daemon did not put it there.
    Foreign,
    /// The kernel refused the address, with this message.
    Refused(String),
    /// The address is an IPv6 address, and IPv6 is disabled on the interface.
    Ipv6Disabled,
    /// The store's answers come too late to hold the address on them.
    SlowConsul,
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &StoreWords::CONSUL)
    }
}

impl Sentence for Blocker {
    fn write(&self, f: &mut dyn fmt::Write, words: &StoreWords) -> fmt::Result {
        let store = words.store;
        match self {
            Self::InterfaceMissing => f.write_str("the interface does not exist"),
            Self::InterfaceDown => f.write_str("the interface is down or has no carrier"),
            Self::Foreign => f.write_str(
                "the address is already on this host and was not put there by vip-elector; \
                 choose another virtual IP if it is this host's own, else remove it, or stop what adds it",
            ),
            Self::Refused(message) => f.write_str(message),
            Self::Ipv6Disabled => f.write_str(
                "IPv6 is disabled on the interface (disable_ipv6=1); `vip-elector doctor` has the command that enables it",
            ),
            Self::SlowConsul => write!(
                f,
                "{store}'s answers come too late for this lock-delay; find out why {store} is slow, or raise --lock-delay"
            ),
        }
    }
}
