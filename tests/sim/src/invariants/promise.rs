//! Pure: what the manual promises with the shipped settings, and how soon.

use std::time::Duration;

/// How long a host may need to act on the store after it reaches it again: a lost watch times out
/// after 13 s, and is followed by a pause or by the lock-delay.
pub(super) const CATCHING_UP: Duration = Duration::from_secs(20);

/// A state that must not last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// A leader that can know that it is ill lets go.
    IllLetsGo,
    /// A leader with a check whose agent is gone gives way to a host that is well.
    StaleGivesWay,
    /// An agent that is back and has the check passing within 15 s moves nothing.
    RestartIsFree,
    /// A fit host takes a lock that nobody holds, if any daemon on the list reaches the store.
    SomebodyLeads,
    /// If none does, the status of a fit host shows the long wait, so that an operator can end it.
    LongWaitShows,
    /// Every running daemon is on the list, except the one beside the raft leader.
    EveryDaemonVotes,
    /// Every host on the list has a running daemon.
    EveryVoterExists,
    /// A leader whose preferred check fails hands over to a host that passes.
    FailingHandsOver,
    /// It does so as soon as that host has been better for 2 s, if nothing else has gone wrong.
    FailingHandsOverAtOnce,
    /// A leader that has skipped its wait gives way to a machine that it hears, or that would answer its question.
    PreparedGivesWay,
    /// If nothing else has gone wrong, it removes the request, and leaves the key as if nobody had led.
    TenureIsTakenBack,
    /// If nothing else has gone wrong, a daemon that finds no note ends the session of the one before it.
    PredecessorGoes,
    /// While one machine is off, an orderly reboot of another costs no more than a handover.
    RebootIsFree,
    /// A leader that reaches the store does not list only itself after its warning is over.
    LoneListGoes,
    /// While the store answers within a second, a host with a fence leads soon after a death or a pause, and stays.
    SlowStoreHasLeader,
    /// A standby whose port is dead leaves the candidates, also while it hears heartbeats.
    DeadPortWithdraws,
    /// A leader that has lost only the store stays, also beside a standby whose port is dead.
    StaysWithoutStore,
    /// A leader adds an address that it has withheld once nobody else has it.
    FreeAddressIsAdded,
    /// With `reclaim-after` of up to 5 s, a fit host of higher priority gets the lead, also after one rest of 10 s.
    PreferredHostReclaims,
    /// If nothing else has gone wrong, no host waits for the address that its leader has.
    ServedAddressIsKnown,
}

impl Promise {
    /// Returns for how long the opposite may be true.
    pub const fn bound(self) -> Duration {
        match self {
            Self::IllLetsGo => Duration::from_secs(5),
            Self::StaleGivesWay => Duration::from_secs(20),
            Self::RestartIsFree
            | Self::RebootIsFree
            | Self::SlowStoreHasLeader
            | Self::StaysWithoutStore => Duration::ZERO,
            Self::PredecessorGoes | Self::TenureIsTakenBack => Duration::from_secs(1),
            Self::PreparedGivesWay => Duration::from_secs(2),
            Self::FailingHandsOverAtOnce | Self::ServedAddressIsKnown => Duration::from_secs(3),
            Self::DeadPortWithdraws | Self::FreeAddressIsAdded => Duration::from_secs(10),
            Self::PreferredHostReclaims => Duration::from_secs(30),
            Self::SomebodyLeads
            | Self::FailingHandsOver
            | Self::LongWaitShows
            | Self::LoneListGoes
            | Self::EveryDaemonVotes
            | Self::EveryVoterExists => CATCHING_UP,
        }
    }

    /// Returns the opposite, in words.
    pub const fn breach(self) -> &'static str {
        match self {
            Self::IllLetsGo => "an ill host with the address",
            Self::StaleGivesWay => "a leader without its agent",
            Self::RestartIsFree => "address lost to a restart",
            Self::RebootIsFree => "address lost to a reboot",
            Self::SlowStoreHasLeader => "no steady leader beside a slow store",
            Self::DeadPortWithdraws => "a candidate with a dead port",
            Self::StaysWithoutStore => "address lost with the store",
            Self::FreeAddressIsAdded => "a free address stays off",
            Self::PreferredHostReclaims => "a preferred host waits in vain",
            Self::ServedAddressIsKnown => "a wait for a served address",
            Self::LoneListGoes => "a lone list stays",
            Self::SomebodyLeads => "a fit host waits in vain",
            Self::LongWaitShows => "a long wait without a word",
            Self::EveryDaemonVotes => "a daemon that is no voter",
            Self::EveryVoterExists => "a voter that does not exist",
            Self::FailingHandsOver | Self::FailingHandsOverAtOnce => "a failing leader stays",
            Self::PreparedGivesWay => "a first leader beside a rival",
            Self::TenureIsTakenBack => "a tenure not taken back",
            Self::PredecessorGoes => "a predecessor's entry stays",
        }
    }
}
