//! Pure: the desired state of the VIP, which the election publishes, and the VIP task's reports of
//! the actual state.
//!
//! The interface is level-triggered: only the newest desired state matters, and the VIP task makes
//! the kernel match it.

use alloc::string::String;
use core::fmt;

use crate::election::lease::Lease;
use crate::election::store_nouns::{Sentence, StoreNouns};

/// The desired state of the VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VipTarget {
    /// The VIP must not be on the interface.
    Absent,
    /// Leave the VIP as it is: do not add or refresh it. If present, it stays until its lifetime in
    /// the kernel ends. It is removed early only if another program has lengthened that lifetime.
    ///
    /// A restarted daemon uses this while it checks whether it is still the leader. That is safe
    /// only if the kernel would stop answering for the VIP by the end of the old lease, without the
    /// daemon's help. A leader also uses this for a VIP that it must not add, such as one that
    /// another machine may be using.
    Kept,
    /// The VIP must be on the interface until this lease ends.
    HeldUntil(Lease),
}

/// The desired state of the VIP. It is versioned, so that status reports about an earlier desired
/// state can be recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DesiredVipState {
    /// Increases whenever `target` changes to another variant or the lease parameters change, but
    /// not when a lease is merely extended.
    pub version: u64,
    /// The desired state.
    pub target: VipTarget,
}

impl DesiredVipState {
    /// Returns the initial desired state, with version 0.
    pub const fn first(target: VipTarget) -> Self {
        Self { version: 0, target }
    }
}

/// The actual state of the VIP, as the kernel reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VipReport {
    /// The version of the desired state (`DesiredVipState`) that this report responds to.
    pub version: u64,
    /// Whether this daemon's VIP is on the interface. `false` is never assumed: it means that the
    /// kernel has reported the VIP as absent.
    pub held: bool,
    /// Whether nftables rules (the fence) will drop the VIP's packets when the current lease ends,
    /// even if the daemon is dead by then.
    pub is_fenced: bool,
    /// Whether another program or an operator has added a copy of the VIP on this host. Such a copy
    /// answers regardless of the lease.
    pub is_bypassed: bool,
    /// The problem that keeps this host from holding the VIP, if any.
    pub blocker: Option<Blocker>,
}

/// Why this host cannot hold the VIP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// The interface does not exist.
    InterfaceMissing,
    /// The interface is down or has no carrier.
    InterfaceDown,
    /// The VIP is already on this host, and this daemon did not add it.
    Foreign,
    /// The kernel refused to add the VIP, with this error message.
    Refused(String),
    /// The VIP is an IPv6 address, and IPv6 is disabled on the interface.
    Ipv6Disabled,
    /// The store responds so slowly that too little of each lease is left to hold the VIP.
    SlowConsul,
    /// The hook `before-leader` has failed, for this reason.
    HookFailed(String),
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, &StoreNouns::CONSUL)
    }
}

impl Sentence for Blocker {
    fn write(&self, f: &mut dyn fmt::Write, nouns: &StoreNouns) -> fmt::Result {
        let store = nouns.store;
        match self {
            Self::InterfaceMissing => f.write_str("the interface does not exist"),
            Self::InterfaceDown => f.write_str("the interface is down or has no carrier"),
            Self::Foreign => f.write_str(
                "the address is already on this host and was not put there by vip-elector; \
                 choose another virtual IP if it is this host's own, else remove it, or stop what adds it",
            ),
            Self::Refused(message) => f.write_str(message),
            Self::Ipv6Disabled => f.write_str(
                "IPv6 is disabled on the interface (disable_ipv6=1); run `vip-elector doctor` for \
                 the command to enable it",
            ),
            Self::HookFailed(why) => write!(f, "before-leader failed: {why}"),
            Self::SlowConsul => write!(
                f,
                "{store} responds too slowly for this lock-delay; find out why {store} is slow, \
                 or raise --lock-delay"
            ),
        }
    }
}
