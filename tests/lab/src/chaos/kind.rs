//! Pure: the kinds of faults, which hosts each can affect, and which can come at the same time.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A kind of fault. On etcd, read "agent" as all members, "session" as etcd lease, and "health
/// check" as the daemon's own check.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub enum Kind {
    /// The daemon is killed, and its supervisor starts it again.
    KillSupervised,
    /// The daemon is killed, and started again after its VIP has expired.
    Kill,
    /// An operator manually starts a second daemon while the service is running.
    SecondDaemon,
    /// The leader's daemon is suspended for up to 0.2 s less than the default lock-delay.
    PauseBelowLockDelay,
    /// The leader's daemon is suspended for about the default lock-delay, or a little longer.
    PauseAboveLockDelay,
    /// The daemon is suspended for longer than its lease.
    FreezePastLease,
    /// The daemon is suspended for longer than its session can live.
    FreezePastSession,
    /// The host loses power, and boots again.
    Crash,
    /// The host is cut off from the network.
    Partition,
    /// The leader's host is cut off from the network while it is also the store's Raft leader.
    PartitionOfBothLeaders,
    /// The host is cut off from clients and from the heartbeats of the other hosts, first for a
    /// moment and then for longer, but still reaches the store.
    CutOffFromClients,
    /// The host is cut off from the store's other servers, but clients and heartbeats still reach
    /// it.
    #[serde(alias = "CutOffFromConsul")]
    CutOffFromStore,
    /// The host's port repeatedly loses its carrier.
    PortFlaps,
    /// All addresses of the host are removed, and then its own ones are added again.
    AddressesFlushed,
    /// The host receives nothing, but can send.
    Deaf,
    /// Nothing that the host sends arrives, but it can receive.
    Mute,
    /// The host's cable loses packets.
    PacketLoss,
    /// The host's Consul agent or etcd member is stopped and started.
    AgentRestart,
    /// The host's Consul agent leaves the cluster and comes back.
    AgentLeave,
    /// All servers are killed at once, and started again.
    ServersTogether,
    /// All servers are restarted one after the other.
    ServersInTurn,
    /// Requests reach the agent late.
    LateRequests,
    /// The agent's answers arrive late.
    LateAnswers,
    /// The store answers every request, but each answer is slightly late, for a long time.
    SlowAnswers,
    /// Requests do not reach the agent.
    LostRequests,
    /// Requests are carried out, but the answers are lost.
    LostAnswers,
    /// The agent's answers are cut off in the middle.
    CutAnswers,
    /// Connections to the agent are reset.
    Resets,
    /// The agent answers 500.
    ServerErrors,
    /// The agent answers 429.
    TooManyRequests,
    /// The file system of the runtime directory is full while the daemon is killed and started
    /// again.
    DiskFull,
    /// The disk that the daemon logs to hangs, as it may while a backup is made of it.
    LogDiskStill,
    /// The daemon cannot start further threads or processes.
    TaskLimit,
    /// The wall clock jumps forwards and backwards.
    ClockSteps,
    /// The health check fails and recovers, twice.
    CheckFlaps,
    /// The health check fails for longer than a leader may take to give up the VIP.
    CheckFails,
    /// The health check fails without output, so that it looks like a check that has not run yet.
    CheckFailsSilently,
    /// The health check is deregistered for several seconds, as when its service stops.
    CheckVanishes,
    /// An operator deletes the trigger key.
    KeyDeleted,
    /// An operator overwrites the trigger key.
    KeyOverwritten,
    /// An operator destroys the session that holds the lock.
    SessionDestroyed,
    /// The leader loses contact with its agent, and then an operator destroys its session.
    SessionDestroyedUnheard,
    /// The leader loses contact with its agent, and then an operator deletes all keys of the lock.
    KeyDeletedUnheard,
    /// The leader is suspended, and then an operator destroys its session.
    SessionDestroyedFrozen,
    /// The service behind the VIP fails, which the daemon itself detects, and then recovers.
    LocalHealth,
    /// An operator requests a switchover to one of the other hosts.
    Switchover,
    /// An operator requests a switchover to a host that does not exist.
    SwitchoverToNobody,
    /// An operator requests a switchover to one of the other hosts with the command, which waits
    /// for the result.
    SwitchoverByCommand,
    /// An operator drains a host and ends the drain, with the commands.
    Drain,
    /// An operator deletes the entry of a candidate.
    CandidateDeleted,
    /// The host's Consul node is in maintenance mode for a while.
    Maintenance,
    /// The agent loses the service that has the daemon's liveness check.
    ServiceForgotten,
    /// One of the other hosts does not receive the leader's heartbeats.
    HeartbeatsOneWay,
    /// The leader and one of the other hosts do not receive each other's heartbeats.
    HeartbeatsBothWays,
    /// No host receives the leader's heartbeats.
    HeartbeatsOfLeader,
    /// One group's own health check fails on one host, for longer than a handover takes.
    GroupCheckFails,
    /// One group's own health check fails and recovers on one host, three times.
    GroupCheckFlaps,
    /// The checks of two groups fail on different hosts at once, and then each on the next host,
    /// until each has failed on all hosts.
    GroupChecksFailInTurn,
    /// An operator adds an entry to the shared file and removes it again, with a reload on one host
    /// after the other.
    EntryAddedAndRemoved,
}

/// Which hosts a fault can affect.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Victim {
    /// Any host.
    Anybody,
    /// The leader: the fault makes no sense for another host.
    Leader,
    /// A host that does not lead: the fault makes no sense for the leader.
    Other,
    /// All of the store, or the lock.
    Everybody,
}

/// A component that a fault modifies. Two simultaneous faults must not modify the same component.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Part {
    Daemon,
    Cable,
    Agent,
    Way,
    Clock,
    Check,
    Health,
    GroupCheck,
    Lock,
    Heartbeats,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 59] = [
        Self::KillSupervised,
        Self::Kill,
        Self::SecondDaemon,
        Self::PauseBelowLockDelay,
        Self::PauseAboveLockDelay,
        Self::FreezePastLease,
        Self::FreezePastSession,
        Self::Crash,
        Self::Partition,
        Self::PartitionOfBothLeaders,
        Self::CutOffFromClients,
        Self::CutOffFromStore,
        Self::PortFlaps,
        Self::AddressesFlushed,
        Self::Deaf,
        Self::Mute,
        Self::PacketLoss,
        Self::AgentRestart,
        Self::AgentLeave,
        Self::ServersTogether,
        Self::ServersInTurn,
        Self::LateRequests,
        Self::LateAnswers,
        Self::SlowAnswers,
        Self::LostRequests,
        Self::LostAnswers,
        Self::CutAnswers,
        Self::Resets,
        Self::ServerErrors,
        Self::TooManyRequests,
        Self::DiskFull,
        Self::LogDiskStill,
        Self::TaskLimit,
        Self::ClockSteps,
        Self::CheckFlaps,
        Self::CheckFails,
        Self::CheckFailsSilently,
        Self::CheckVanishes,
        Self::KeyDeleted,
        Self::KeyOverwritten,
        Self::SessionDestroyed,
        Self::SessionDestroyedUnheard,
        Self::KeyDeletedUnheard,
        Self::SessionDestroyedFrozen,
        Self::LocalHealth,
        Self::Switchover,
        Self::SwitchoverToNobody,
        Self::SwitchoverByCommand,
        Self::Drain,
        Self::CandidateDeleted,
        Self::Maintenance,
        Self::ServiceForgotten,
        Self::HeartbeatsOneWay,
        Self::HeartbeatsBothWays,
        Self::HeartbeatsOfLeader,
        Self::GroupCheckFails,
        Self::GroupCheckFlaps,
        Self::GroupChecksFailInTurn,
        Self::EntryAddedAndRemoved,
    ];

    /// Returns whether this fault needs a cluster whose groups are entries of one file.
    pub fn needs_entries(self) -> bool {
        matches!(
            self,
            Self::GroupCheckFails
                | Self::GroupCheckFlaps
                | Self::GroupChecksFailInTurn
                | Self::EntryAddedAndRemoved
        )
    }

    /// Returns whether it affects a single host, and not all of the store or the lock.
    pub fn is_of_one_host(self) -> bool {
        self.victim() != Victim::Everybody
    }

    /// Returns whether this fault is the loss of one whole machine, for which the daemon's
    /// readiness verdict predicts a failover time.
    pub(super) fn is_loss_of_machine(self) -> bool {
        matches!(
            self,
            Self::Crash | Self::Partition | Self::PartitionOfBothLeaders
        )
    }

    /// Returns which hosts it can affect.
    pub(super) fn victim(self) -> Victim {
        match self {
            Self::PartitionOfBothLeaders
            | Self::PauseBelowLockDelay
            | Self::PauseAboveLockDelay
            | Self::LogDiskStill
            | Self::TaskLimit
            | Self::SessionDestroyedUnheard
            | Self::KeyDeletedUnheard
            | Self::SessionDestroyedFrozen
            | Self::HeartbeatsOfLeader => Victim::Leader,
            Self::Switchover
            | Self::SwitchoverByCommand
            | Self::CandidateDeleted
            | Self::HeartbeatsOneWay
            | Self::HeartbeatsBothWays => Victim::Other,
            Self::ServersTogether
            | Self::ServersInTurn
            | Self::SlowAnswers
            | Self::KeyDeleted
            | Self::KeyOverwritten
            | Self::SessionDestroyed
            | Self::SwitchoverToNobody
            | Self::GroupChecksFailInTurn
            | Self::EntryAddedAndRemoved => Victim::Everybody,
            Self::KillSupervised
            | Self::Kill
            | Self::SecondDaemon
            | Self::FreezePastLease
            | Self::FreezePastSession
            | Self::Crash
            | Self::Partition
            | Self::CutOffFromClients
            | Self::CutOffFromStore
            | Self::PortFlaps
            | Self::AddressesFlushed
            | Self::Deaf
            | Self::Mute
            | Self::PacketLoss
            | Self::AgentRestart
            | Self::AgentLeave
            | Self::LateRequests
            | Self::LateAnswers
            | Self::LostRequests
            | Self::LostAnswers
            | Self::CutAnswers
            | Self::Resets
            | Self::ServerErrors
            | Self::TooManyRequests
            | Self::DiskFull
            | Self::ClockSteps
            | Self::CheckFlaps
            | Self::CheckFails
            | Self::CheckFailsSilently
            | Self::CheckVanishes
            | Self::LocalHealth
            | Self::Drain
            | Self::Maintenance
            | Self::ServiceForgotten
            | Self::GroupCheckFails
            | Self::GroupCheckFlaps => Victim::Anybody,
        }
    }

    pub(super) fn meddles_with(self) -> &'static [Part] {
        match self {
            Self::KillSupervised
            | Self::Kill
            | Self::SecondDaemon
            | Self::PauseAboveLockDelay
            | Self::FreezePastLease
            | Self::FreezePastSession
            | Self::DiskFull
            | Self::LogDiskStill
            | Self::TaskLimit
            | Self::EntryAddedAndRemoved => &[Part::Daemon],
            // A leader only survives this pause if its voters have replied during the last second,
            // so the network must be intact.
            Self::PauseBelowLockDelay => &[Part::Daemon, Part::Cable, Part::Heartbeats],
            Self::Crash => &[
                Part::Daemon,
                Part::Cable,
                Part::Agent,
                Part::Way,
                Part::Clock,
            ],
            Self::Partition
            | Self::PartitionOfBothLeaders
            | Self::CutOffFromClients
            | Self::CutOffFromStore
            | Self::PortFlaps
            | Self::AddressesFlushed
            | Self::Deaf
            | Self::Mute
            | Self::PacketLoss => &[Part::Cable],
            Self::AgentRestart | Self::ServersTogether | Self::ServersInTurn => &[Part::Agent],
            // The agent informs the other agents before it answers, so it must be able to reach
            // them.
            Self::AgentLeave | Self::Maintenance | Self::ServiceForgotten => {
                &[Part::Agent, Part::Cable]
            }
            Self::LateRequests
            | Self::LateAnswers
            | Self::SlowAnswers
            | Self::LostRequests
            | Self::LostAnswers
            | Self::CutAnswers
            | Self::Resets
            | Self::ServerErrors
            | Self::TooManyRequests => &[Part::Way],
            Self::ClockSteps => &[Part::Clock],
            Self::CheckFlaps => &[Part::Check],
            // The daemon can only notice the failed check if it is running and can reach its agent.
            Self::CheckFails | Self::CheckFailsSilently | Self::CheckVanishes => {
                &[Part::Check, Part::Daemon, Part::Agent, Part::Way]
            }
            Self::LocalHealth => &[Part::Health],
            Self::GroupCheckFlaps => &[Part::GroupCheck],
            // Only a running daemon can remove the VIP in time.
            Self::GroupCheckFails | Self::GroupChecksFailInTurn => {
                &[Part::GroupCheck, Part::Daemon]
            }
            Self::HeartbeatsOneWay | Self::HeartbeatsBothWays | Self::HeartbeatsOfLeader => {
                &[Part::Heartbeats]
            }
            // These need an agent that answers.
            Self::KeyDeleted
            | Self::KeyOverwritten
            | Self::SessionDestroyed
            | Self::Switchover
            | Self::SwitchoverToNobody
            | Self::SwitchoverByCommand
            | Self::Drain
            | Self::CandidateDeleted => &[Part::Lock, Part::Agent, Part::Cable],
            Self::SessionDestroyedUnheard | Self::KeyDeletedUnheard => {
                &[Part::Lock, Part::Agent, Part::Cable, Part::Way]
            }
            Self::SessionDestroyedFrozen => &[Part::Lock, Part::Agent, Part::Cable, Part::Daemon],
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.pad(match self {
            Self::KillSupervised => "SIGKILL, supervised",
            Self::Kill => "SIGKILL, started by hand",
            Self::SecondDaemon => "second daemon by hand",
            Self::PauseBelowLockDelay => "pauses below the lock-delay",
            Self::PauseAboveLockDelay => "pause above the lock-delay",
            Self::FreezePastLease => "freeze past the lease",
            Self::FreezePastSession => "freeze past the session",
            Self::Crash => "host crash",
            Self::Partition => "partition",
            Self::PartitionOfBothLeaders => "partition with raft leader",
            Self::CutOffFromClients => "cut off from clients",
            Self::CutOffFromStore => "cut off from the store",
            Self::PortFlaps => "port flaps",
            Self::AddressesFlushed => "addresses flushed",
            Self::Deaf => "hears nobody",
            Self::Mute => "nobody hears it",
            Self::PacketLoss => "30 % packet loss",
            Self::AgentRestart => "agent or member restart",
            Self::AgentLeave => "agent leaves",
            Self::ServersTogether => "all servers at once",
            Self::ServersInTurn => "all servers in turn",
            Self::LateRequests => "late requests",
            Self::LateAnswers => "late answers",
            Self::SlowAnswers => "each answer 0.4 s late",
            Self::LostRequests => "lost requests",
            Self::LostAnswers => "lost answers",
            Self::CutAnswers => "answers cut off",
            Self::Resets => "connections reset",
            Self::ServerErrors => "consul answers 500",
            Self::TooManyRequests => "consul answers 429",
            Self::DiskFull => "disk full, and SIGKILL",
            Self::LogDiskStill => "disk of the log still",
            Self::TaskLimit => "no further threads",
            Self::ClockSteps => "clock steps",
            Self::CheckFlaps => "check flaps",
            Self::CheckFails => "check fails",
            Self::CheckFailsSilently => "check fails silently",
            Self::CheckVanishes => "check vanishes",
            Self::KeyDeleted => "key deleted",
            Self::KeyOverwritten => "key overwritten",
            Self::SessionDestroyed => "session destroyed",
            Self::SessionDestroyedUnheard => "session destroyed, unheard",
            Self::KeyDeletedUnheard => "key deleted, unheard",
            Self::SessionDestroyedFrozen => "session destroyed, frozen",
            Self::LocalHealth => "local health fails",
            Self::Switchover => "switchover",
            Self::SwitchoverToNobody => "switchover to nobody",
            Self::SwitchoverByCommand => "switchover by command",
            Self::Drain => "drain and resume",
            Self::CandidateDeleted => "candidate deleted",
            Self::Maintenance => "node maintenance",
            Self::ServiceForgotten => "liveness service forgotten",
            Self::HeartbeatsOneWay => "heartbeats cut one way",
            Self::HeartbeatsBothWays => "heartbeats cut both ways",
            Self::HeartbeatsOfLeader => "all heartbeats cut",
            Self::GroupCheckFails => "one group's check fails",
            Self::GroupCheckFlaps => "one group's check flaps",
            Self::GroupChecksFailInTurn => "two groups' checks in turn",
            Self::EntryAddedAndRemoved => "entry added and removed",
        })
    }
}
