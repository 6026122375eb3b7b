//! Pure: the rules that are enforced outside `vip-core`, and that the simulation therefore breaks in
//! its own model of the daemon. The submodules list the rules of `vip-core`.

pub mod election;
pub mod follower;

use std::fmt;

use crate::kernel::KernelRule;

/// A rule of the simulated daemon or kernel. It is displayed as the name that `--break` takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelRule {
    /// A rule that applies while the kernel is busy.
    Kernel(KernelRule),
    /// A host hands over only if no other program has the address on it. Broken, its kernel does not report that.
    NoHandoverBesideCopy,
    /// A late answer of the store counts while the fence works. Broken, the machine never learns that it does.
    SlowGrantCounts,
    /// A machine that also answers for the own address of a host is an old holder. Broken, no host is pinged.
    OldHolderIsRecognised,
    /// A leader adds no address for which another machine has answered. Broken, it learns of no answer.
    TakenAddressStaysOff,
    /// A standby asks for its leader's address, which shows a dead port there. Broken, it relies on heartbeats.
    StandbyAsksForAddress,
    /// A standby whose own port is dead is no candidate. Broken, its machine is not told.
    DeadPortWithdraws,
    /// Only a reply shows that a neighbour is reached. Broken, so does a request of that neighbour.
    OnlyRepliesCount,
    /// A standby goes on asking for the address of a leader that has lost its session. Broken, it stops.
    DeadPortEndsVouching,
    /// A silent address counts against its leader only if a third machine answers. Broken, one always seems to.
    SilenceNeedsThirdMachine,
    /// With `reclaim-after`, a preferred host asks for the lead. Broken, it never does.
    PreferredHostReclaims,
    /// It rests after its lease has run out. Broken, that is not counted.
    ReclaimRestsAfterExpiry,
    /// A tenure takes back the record of each address that its file lacks. Broken, it stays.
    RecordIsTakenBack,
}

impl ModelRule {
    /// Returns all that can be broken.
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
        ])
    }

    /// Returns the rule if it is about a busy kernel.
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
        // Of `Kernel(Name)`, only the inner name is left.
        let name = format!("{self:?}");
        f.pad(
            name.trim_end_matches(')')
                .rsplit('(')
                .next()
                .unwrap_or_default(),
        )
    }
}
