//! Pure: the rules that a simulation can break besides those of the released enum `Rule`.

use std::fmt;

use vip_core::election::machine::FeatureRule;

use crate::kernel::KernelRule;

/// A rule that is no part of the released API. It is displayed as the name that `--break` takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalRule {
    /// One that the model of the daemon breaks.
    Kernel(KernelRule),
    /// One that the shipped machine breaks.
    Feature(FeatureRule),
    /// A host hands over only if no other program has the address on it. Broken, its kernel does not report that, as in 0.5.0.
    NoHandoverBesideCopy,
    /// A late answer of the store counts while the fence works. Broken, the machine never learns that it does, as in 0.5.0.
    SlowGrantCounts,
    /// A machine that also answers for the own address of a host is an old holder. Broken, no host is pinged.
    OldHolderIsRecognised,
    /// A leader adds no address for which another machine has answered. Broken, it learns of no answer.
    TakenAddressStaysOff,
    /// A standby asks for its leader's address, which shows a dead port there. Broken, it relies on heartbeats.
    StandbyAsksForAddress,
    /// A standby whose own port is dead is no candidate. Broken, its machine is not told.
    DeadPortWithdraws,
    /// Only a reply shows that a neighbour is reached. Broken, so does a request of that neighbour, as in 0.6.0.
    OnlyRepliesCount,
    /// A standby goes on asking for the address of a leader that has lost its session. Broken, it stops, as in 0.6.0.
    DeadPortEndsVouching,
    /// A silent address counts against its leader only if a third machine answers. Broken, one always seems to.
    SilenceNeedsThirdMachine,
    /// With `reclaim-after`, a preferred host asks for the lead. Broken, it never does.
    PreferredHostReclaims,
    /// It rests after its lease has run out. Broken, that is not counted, as in 0.5.0.
    ReclaimRestsAfterExpiry,
    /// A tenure takes back the record of each address that its file lacks. Broken, it stays, as in 0.7.0.
    RecordIsTakenBack,
}

impl InternalRule {
    /// Returns all that can be broken.
    pub fn all() -> impl Iterator<Item = Self> {
        let features = FeatureRule::ALL.iter().copied().map(Self::Feature);
        KernelRule::ALL
            .map(Self::Kernel)
            .into_iter()
            .chain(features)
            .chain([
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

impl fmt::Display for InternalRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Of `Kernel(Name)` and `Feature(Name)`, only the inner name is left.
        let name = format!("{self:?}");
        f.pad(
            name.trim_end_matches(')')
                .rsplit('(')
                .next()
                .unwrap_or_default(),
        )
    }
}
