//! Pure: the faults of the benchmark, with their durations and takeover timeouts.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;

/// A fault of the host that has the virtual IP, or of the store.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Fault {
    /// The program is stopped (SIGTERM)
    Stop,
    /// An operator requests a switchover to another host
    Switchover,
    /// The service behind the virtual IP fails, and the program itself detects that
    LocalHealth,
    /// The service behind the virtual IP fails, and Consul's check reports that
    Check,
    /// The program is killed (SIGKILL), and not started again
    Kill,
    /// The program is suspended (SIGSTOP)
    Freeze,
    /// The host loses power; the store's Raft leader is another host
    Crash,
    /// The host is cut off from the network; the store's Raft leader is another host
    Partition,
    /// The host loses power, and is also the store's Raft leader
    CrashRaftLeader,
    /// All of the store's servers are suspended for 10 s; no host should take over, and the outage
    /// counts
    #[value(alias = "silent-consul")]
    SilentStore,
}

/// Where the store's Raft leader must run, relative to the host that has the VIP.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum RaftLeader {
    /// On any host.
    Anywhere,
    /// Not on the host that has the VIP.
    Elsewhere,
    /// On the host that has the VIP.
    Here,
}

impl Fault {
    /// Returns where the store's Raft leader must be before the fault.
    pub(super) fn raft_leader(self) -> RaftLeader {
        match self {
            Self::Stop
            | Self::Switchover
            | Self::LocalHealth
            | Self::Check
            | Self::Kill
            | Self::Freeze
            | Self::SilentStore => RaftLeader::Anywhere,
            Self::Crash | Self::Partition => RaftLeader::Elsewhere,
            Self::CrashRaftLeader => RaftLeader::Here,
        }
    }

    /// Returns whether a run takes so long that the fault is repeated only a few times.
    pub(super) fn is_slow(self) -> bool {
        match self {
            Self::Stop | Self::Switchover | Self::LocalHealth | Self::Check => false,
            Self::Kill
            | Self::Freeze
            | Self::Crash
            | Self::Partition
            | Self::CrashRaftLeader
            | Self::SilentStore => true,
        }
    }

    /// Returns whether another host should take over.
    pub(super) fn moves_address(self) -> bool {
        self != Self::SilentStore
    }

    /// Returns how long to wait for another host to answer, before the fault is healed anyway.
    pub(super) fn limit(self) -> Duration {
        if !self.moves_address() {
            return self.hold();
        }
        Duration::from_secs(if self.is_slow() { 60 } else { 20 })
    }

    /// Returns the minimum duration of the fault, which leaves time to observe a split brain that
    /// lasts as long as the fault.
    pub(super) fn hold(self) -> Duration {
        Duration::from_secs(if self.is_slow() { 10 } else { 0 })
    }

    /// Returns whether the host is down while the fault lasts.
    pub(super) fn is_fatal(self) -> bool {
        matches!(self, Self::Crash | Self::CrashRaftLeader)
    }

    /// Returns its name on the command line and in file names.
    pub(super) fn name(self) -> String {
        self.to_possible_value()
            .map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::Stop => "stop",
            Self::Switchover => "switchover",
            Self::LocalHealth => "local health",
            Self::Check => "check critical",
            Self::Kill => "SIGKILL",
            Self::Freeze => "freeze",
            Self::Crash => "host crash",
            Self::Partition => "partition",
            Self::CrashRaftLeader => "crash of raft leader",
            Self::SilentStore => "silent store",
        })
    }
}
