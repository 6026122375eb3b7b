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
}

impl InternalRule {
    /// Returns all that can be broken.
    pub fn all() -> impl Iterator<Item = Self> {
        let features = FeatureRule::ALL.iter().copied().map(Self::Feature);
        KernelRule::ALL
            .map(Self::Kernel)
            .into_iter()
            .chain(features)
            .chain([Self::NoHandoverBesideCopy, Self::SlowGrantCounts])
    }

    /// Returns the rule if it is about a busy kernel.
    pub const fn of_kernel(self) -> Option<KernelRule> {
        match self {
            Self::Kernel(rule) => Some(rule),
            Self::Feature(_) | Self::NoHandoverBesideCopy | Self::SlowGrantCounts => None,
        }
    }
}

impl fmt::Display for InternalRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&match self {
            Self::Kernel(rule) => format!("{rule:?}"),
            Self::Feature(rule) => format!("{rule:?}"),
            Self::NoHandoverBesideCopy | Self::SlowGrantCounts => format!("{self:?}"),
        })
    }
}
