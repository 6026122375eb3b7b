//! Pure: further rules of the election, named so that the simulation can break them.
//!
//! [`Rule`](crate::election::rules::Rule) is released, so it cannot get variants for them.

/// A rule of a check that only prefers, of a first leader, or of a restart.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FeatureRule {
    /// A leader whose check fails hands over to a host that passes. If broken, it stays.
    FailingLeaderHandsOver,
    /// No host gets the lock that would hand it straight back. If broken, every candidate counts as passing.
    SuccessorPasses,
    /// A first leader waits until nobody has answered for as long as a failover takes. If broken, two probes are enough.
    FirstLeaderWaits,
    /// It waits longer once a machine has answered. If broken, it does not.
    AnswerLengthensWait,
    /// A host that a switchover names waits while another program still has the address on it. If broken, it begins afterwards.
    NamedHostPrepares,
    /// No other host does. If broken, each takes itself for named.
    OnlyNamedHostPrepares,
    /// A leader that has skipped its wait gives way to a machine with the address. If broken, it stays.
    PreparedLeaderGivesWay,
    /// It leaves the key as if nobody had led. If broken, it releases the lock.
    TenureIsRetracted,
    /// A process ends the session of the one before it that no note names. If broken, that session runs out.
    PredecessorIsEnded,
}

impl FeatureRule {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::FailingLeaderHandsOver,
        Self::SuccessorPasses,
        Self::FirstLeaderWaits,
        Self::AnswerLengthensWait,
        Self::NamedHostPrepares,
        Self::OnlyNamedHostPrepares,
        Self::PreparedLeaderGivesWay,
        Self::TenureIsRetracted,
        Self::PredecessorIsEnded,
    ];
}
