//! Pure: the rules that are enforced outside `vip-core`, and that the simulation therefore disables
//! in its own model of the daemon. The submodules list the rules of `vip-core`.

pub mod election;
pub mod follower;

use std::fmt;

use crate::kernel::KernelRule;

/// A rule of the simulated daemon or kernel. It is displayed as the name that `--break` takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelRule {
    /// A rule that applies while the kernel is busy.
    Kernel(KernelRule),
    /// A host hands over only if no other program has the VIP on that host. If disabled, the kernel
    /// model does not report the other program's copy.
    NoHandoverBesideCopy,
    /// A late lock confirmation is still accepted while the fence works. If disabled, the state
    /// machine never learns that the fence works.
    SlowGrantCounts,
    /// A machine that answers for both the VIP and a group member's own address is recognised as a
    /// previous leader. If disabled, the members' own addresses are not pinged.
    OldHolderIsRecognised,
    /// A leader does not add a VIP for which another machine replied to a probe. If disabled, the
    /// replies are dropped.
    TakenAddressStaysOff,
    /// A standby probes its leader's VIP, which reveals a dead switch port on the leader. If
    /// disabled, the standby relies only on heartbeats.
    StandbyAsksForAddress,
    /// A standby whose own switch port is dead withdraws its candidacy. If disabled, its state
    /// machine is not notified.
    DeadPortWithdraws,
    /// Only a reply proves that a neighbour is reachable. If disabled, any frame from that
    /// neighbour does.
    OnlyRepliesCount,
    /// A standby keeps probing the VIP of a leader that has lost its session. If disabled, it
    /// stops.
    DeadPortEndsVouching,
    /// An unresponsive VIP is blamed on the leader only if a third machine replies. If disabled, a
    /// third machine always appears to reply.
    SilenceNeedsThirdMachine,
    /// With `reclaim-after`, a host of higher priority requests a switchover to itself. If
    /// disabled, it never does.
    PreferredHostReclaims,
    /// A host waits before reclaiming the leadership after its lease has expired. If disabled,
    /// expiries are not counted.
    ReclaimRestsAfterExpiry,
    /// A leader clears the store's record of each VIP that is missing from its configuration. If
    /// disabled, the record stays.
    RecordIsTakenBack,
    /// A standby tells the leader that its VIP has stopped answering. If disabled, the standby's
    /// state machine is not notified.
    LostVipIsReported,
}

impl ModelRule {
    /// Returns all rules that can be disabled.
    pub fn all() -> impl Iterator<Item = Self> {
        KernelRule::ALL.map(Self::Kernel).into_iter().chain([
            Self::NoHandoverBesideCopy,
            Self::SlowGrantCounts,
            Self::OldHolderIsRecognised,
            Self::TakenAddressStaysOff,
            Self::StandbyAsksForAddress,
            Self::DeadPortWithdraws,
            Self::OnlyRepliesCount,
            Self::DeadPortEndsVouching,
            Self::SilenceNeedsThirdMachine,
            Self::PreferredHostReclaims,
            Self::ReclaimRestsAfterExpiry,
            Self::RecordIsTakenBack,
            Self::LostVipIsReported,
        ])
    }

    /// Returns the inner rule of the `Kernel` variant, or `None` for other variants.
    pub const fn of_kernel(self) -> Option<KernelRule> {
        if let Self::Kernel(rule) = self {
            Some(rule)
        } else {
            None
        }
    }
}

impl fmt::Display for ModelRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Print `Kernel(Name)` as just `Name`.
        let name = format!("{self:?}");
        f.pad(
            name.trim_end_matches(')')
                .rsplit('(')
                .next()
                .unwrap_or_default(),
        )
    }
}
