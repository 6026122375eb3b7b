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
}

impl Promise {
    /// Returns for how long the opposite may be true.
    pub const fn bound(self) -> Duration {
        match self {
            Self::IllLetsGo => Duration::from_secs(5),
            Self::StaleGivesWay => Duration::from_secs(20),
            Self::RestartIsFree => Duration::ZERO,
            Self::SomebodyLeads
            | Self::LongWaitShows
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
            Self::SomebodyLeads => "a fit host waits in vain",
            Self::LongWaitShows => "a long wait without a word",
            Self::EveryDaemonVotes => "a daemon that is no voter",
            Self::EveryVoterExists => "a voter that does not exist",
        }
    }
}
