//! Pure: further rules of the election, named so that the simulation can break them.
//!
//! [`Rule`](crate::election::rules::Rule) is released, so it cannot get variants for them.

/// A rule of a check that only prefers, of a first leader, of a restart, or of a leader that lists only itself.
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
    /// A leader knows the warning that the store loses its quorum. If broken, it drops that as 0.4.0 does.
    WarningIsHeeded,
    /// If nobody vouches for it then, it lists only itself. If broken, it removes the guard.
    WarnedLeaderListsItself,
    /// No other leader does. If broken, each does that has no voter.
    LoneListNeedsWarning,
    /// That list is not direct. If broken, it is.
    LoneListIsNotDirect,
    /// It counts once the store has confirmed it. If broken, it counts from when it is sent.
    LoneListIsConfirmed,
    /// The leader deletes the warning only then. If broken, it does so at once.
    WarningWaitsForList,
    /// A warning counts for 30 s. If broken, it counts for the whole tenure.
    WarningExpires,
    /// It no longer counts once another host has vouched. If broken, it still does.
    VoterEndsWarning,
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
        Self::WarningIsHeeded,
        Self::WarnedLeaderListsItself,
        Self::LoneListNeedsWarning,
        Self::LoneListIsNotDirect,
        Self::LoneListIsConfirmed,
        Self::WarningWaitsForList,
        Self::WarningExpires,
        Self::VoterEndsWarning,
    ];
}
