//! Pure: the behaviour that the manual guarantees with the default settings, and the time limit of
//! each guarantee.

use std::time::Duration;

/// How long a host may need to act after the store becomes reachable again: a lost watch times out
/// after 13 s, and is followed by a retry pause or the lock-delay.
pub(super) const CATCHING_UP: Duration = Duration::from_secs(20);

/// A guarantee of the manual, which may be unmet only for a limited time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// A leader that is able to detect that it is unhealthy gives up the VIP.
    IllLetsGo,
    /// A leader that cannot read its health check, because its Consul agent is down, steps down for
    /// a healthy host.
    StaleStepsDown,
    /// A Consul agent restart does not move the VIP if the health check passes again within 15 s.
    RestartIsFree,
    /// A fit host takes a free lock if any daemon on the voter list can reach the store.
    FitHostLeads,
    /// If no daemon on the voter list can reach the store, the status of a fit host shows its long
    /// wait, so that an operator can force a failover.
    LongWaitShows,
    /// Every running daemon is on the voter list, except the one on the raft leader's host.
    EveryDaemonVotes,
    /// Every host on the voter list has a running daemon.
    EveryVoterExists,
    /// A leader whose `prefer` check fails hands over to a host whose check passes.
    FailingHandsOver,
    /// Absent other faults, a leader whose `prefer` check fails hands over as soon as another host
    /// has been healthier for 2 s.
    FailingHandsOverAtOnce,
    /// A first leader that skipped its wait steps down if another machine announces the VIP, or
    /// would reply to a probe for it.
    PreparedStepsDown,
    /// Absent other faults, a first leader that steps down for a conflict deletes the switchover
    /// request, and leaves the key as if it had never had a leader.
    TenureIsTakenBack,
    /// Absent other faults, a daemon that finds no session record destroys the previous daemon's
    /// session.
    PredecessorGoes,
    /// While one machine is off, a clean reboot of another interrupts the VIP for no longer than a
    /// handover.
    RebootIsFree,
    /// A leader that can reach the store replaces its leader-only voter list once the quorum
    /// warning has ended.
    LeaderOnlyListIsReplaced,
    /// While the store responds within a second, a host with a fence becomes a stable leader soon
    /// after a crash or a pause.
    SlowStoreHasLeader,
    /// A standby whose switch port is dead withdraws its candidacy, even while it receives
    /// heartbeats.
    DeadPortWithdraws,
    /// A leader that has lost only the store keeps the VIP, even if a standby's switch port is
    /// dead.
    StaysWithoutStore,
    /// A leader adds a VIP that it withheld because of a conflict, once no other machine uses it.
    FreeAddressIsAdded,
    /// With a `reclaim-after` of up to 5 s, a fit host of higher priority becomes leader, even
    /// after one hold-down of 10 s.
    PreferredHostReclaims,
    /// Absent other faults, no host treats a VIP that its leader already has as new and waits to
    /// probe it.
    ServedAddressIsKnown,
    /// Absent other faults, a leader hands over a VIP that has stopped answering the standbys.
    LostVipMoves,
    /// A VIP moves for being unreachable only if it has stopped answering, and only once.
    OnlyLostVipMoves,
}

impl Promise {
    /// Returns for how long the guarantee may be unmet.
    pub const fn bound(self) -> Duration {
        match self {
            Self::IllLetsGo => Duration::from_secs(5),
            Self::StaleStepsDown => Duration::from_secs(20),
            Self::RestartIsFree
            | Self::RebootIsFree
            | Self::SlowStoreHasLeader
            | Self::OnlyLostVipMoves
            | Self::StaysWithoutStore => Duration::ZERO,
            Self::LostVipMoves => Duration::from_secs(12),
            Self::PredecessorGoes | Self::TenureIsTakenBack => Duration::from_secs(1),
            Self::PreparedStepsDown => Duration::from_secs(2),
            Self::FailingHandsOverAtOnce | Self::ServedAddressIsKnown => Duration::from_secs(3),
            Self::DeadPortWithdraws | Self::FreeAddressIsAdded => Duration::from_secs(10),
            Self::PreferredHostReclaims => Duration::from_secs(30),
            Self::FitHostLeads
            | Self::FailingHandsOver
            | Self::LongWaitShows
            | Self::LeaderOnlyListIsReplaced
            | Self::EveryDaemonVotes
            | Self::EveryVoterExists => CATCHING_UP,
        }
    }

    /// Returns a short description of a breach of the guarantee.
    pub const fn breach(self) -> &'static str {
        match self {
            Self::IllLetsGo => "an ill host with the address",
            Self::StaleStepsDown => "a leader without its agent",
            Self::RestartIsFree => "address lost to a restart",
            Self::RebootIsFree => "address lost to a reboot",
            Self::SlowStoreHasLeader => "no steady leader beside a slow store",
            Self::DeadPortWithdraws => "a candidate with a dead port",
            Self::StaysWithoutStore => "address lost with the store",
            Self::FreeAddressIsAdded => "a free address stays off",
            Self::PreferredHostReclaims => "a preferred host waits in vain",
            Self::ServedAddressIsKnown => "a wait for a served address",
            Self::LostVipMoves => "an unreachable address stays",
            Self::OnlyLostVipMoves => "a needless move for unreachability",
            Self::LeaderOnlyListIsReplaced => "a lone list stays",
            Self::FitHostLeads => "a fit host waits in vain",
            Self::LongWaitShows => "a long wait without a word",
            Self::EveryDaemonVotes => "a daemon that is no voter",
            Self::EveryVoterExists => "a voter that does not exist",
            Self::FailingHandsOver | Self::FailingHandsOverAtOnce => "a failing leader stays",
            Self::PreparedStepsDown => "a first leader beside a rival",
            Self::TenureIsTakenBack => "a tenure not taken back",
            Self::PredecessorGoes => "a predecessor's entry stays",
        }
    }
}
