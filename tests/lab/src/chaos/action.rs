//! Pure: the actions that faults consist of.

use std::time::Duration;

use crate::cluster::{Network, ProxyFault};
use crate::netns::Losses;

/// An action at one moment. It affects the host of the fault, unless its description says
/// otherwise.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FaultAction {
    /// Kill the daemon, and let its supervisor start it again.
    Strike,
    /// Kill the daemon, and do not start it again.
    Kill,
    /// Start the daemon.
    Start,
    /// Start a second daemon on the same host.
    StartSecond,
    /// Suspend the daemon (SIGSTOP).
    Freeze,
    /// Resume the daemon (SIGCONT).
    Thaw,
    /// Make the daemon reload its configuration.
    Reload,
    /// Make the disk of the daemon's log hang for this time.
    StallLog(Duration),
    /// Prevent the daemon from starting further threads and processes.
    ForbidTasks,
    /// Let the daemon start threads and processes again.
    AllowTasks,
    /// Make the health endpoint of Consul's check answer 503.
    FailCheck,
    /// Make the health endpoint of Consul's check answer 200.
    HealCheck,
    /// Set whether the Consul agent discards what its checks print.
    DiscardCheckOutput(bool),
    /// Deregister Consul's check from the agent.
    DeregisterCheck,
    /// Make the Consul agent reload its configuration, which registers the check again.
    ReloadConsul,
    /// Fail the round if the host, whose service is down, still has a VIP.
    ExpectNoAddress,
    /// Cut the host's power.
    Crash,
    /// Boot the host.
    Reboot,
    /// Disconnect the host from all networks; its carrier stays.
    Partition,
    /// Disconnect the host from one network; its carrier stays.
    CutOff(Network),
    /// Take the carrier away from the host's interface in the clients' network.
    TakeCarrier,
    /// Restore the carrier of the host's interface in the clients' network.
    GiveCarrier,
    /// Remove all addresses from the host's interface in the clients' network.
    FlushAddresses,
    /// Restore the host's own addresses in the clients' network.
    RestoreAddresses,
    /// Make the host's cables lose packets.
    Degrade(Losses),
    /// Connect the host to its networks again, with cables that lose nothing.
    Reconnect,
    /// Stop the Consul agent or etcd member.
    StopStore,
    /// Make the Consul agent leave the cluster.
    DismissConsul,
    /// Start the Consul agent or etcd member.
    StartStore,
    /// Set what happens to requests between the daemon and its agent.
    Trouble(ProxyFault),
    /// Set what happens to requests between every daemon and its agent.
    TroubleForAll(ProxyFault),
    /// Fill the file system of the runtime directory.
    FillDisk,
    /// Free the space in the runtime directory again.
    EmptyDisk,
    /// Shift the daemon's wall clock by this many seconds from the real time.
    StepClock(i64),
    /// Stop and start the Consul agent or etcd member of the host with this index.
    RestartStore(usize),
    /// Kill all Consul agents or etcd members.
    KillEveryStore,
    /// Start all Consul agents or etcd members.
    StartEveryStore,
    /// Change the lock in a way that an operator can.
    Meddle(LockChange),
    /// Make the health endpoint that the daemon itself checks answer 503.
    FailLocalHealth,
    /// Make the health endpoint that the daemon itself checks answer 200.
    HealLocalHealth,
    /// Make one group's own health check fail on one host.
    FailGroupCheck(GroupOnHost),
    /// Fail the round if the host still has the group's VIP.
    ExpectGroupGone(GroupOnHost),
    /// Make the group's own health check pass again on the host.
    HealGroupCheck(GroupOnHost),
    /// Add the spare entry to the shared file, and reload, on the host that comes this many places
    /// after the fault's host.
    AddEntry(usize),
    /// Fail the round if no host has the spare entry's VIP, unless there is a second fault.
    ExpectEntryServed,
    /// Remove the spare entry from the shared file, and reload, on the host that comes this many
    /// places after the fault's host.
    RemoveEntry(usize),
    /// Request a switchover to the host, by writing the switchover key.
    Elect,
    /// Request a switchover to a nonexistent host, by writing the switchover key.
    ElectNobody,
    /// Request a switchover to the host, with the operator's command.
    SwitchOver,
    /// Drain the host, with the operator's command.
    Drain,
    /// End the drain, with the operator's command.
    Resume,
    /// Delete the host's candidate entry.
    DeleteCandidate,
    /// Put the host's Consul node into maintenance mode.
    Maintain,
    /// End the maintenance mode of the host's Consul node.
    Release,
    /// Deregister the daemon's service, which has its liveness check, from the agent.
    ForgetService,
    /// Drop the leader's heartbeats to the host.
    Deafen,
    /// Drop the host's heartbeats to the leader.
    Silence,
    /// Drop all heartbeats that the host sends.
    Gag,
    /// Let all heartbeats of all hosts arrive again.
    HealHeartbeats,
    /// Do nothing, so that the previous action has time to take effect.
    Wait,
}

/// A group and a host. Both are counted in the cluster's order, which wraps around.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct GroupOnHost {
    /// How many places after the selected group the group comes.
    pub group: usize,
    /// How many places after the fault's host the host comes.
    pub host: usize,
}

/// What an operator can do to the lock.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LockChange {
    /// Delete the trigger key.
    Delete,
    /// Delete every key of the lock.
    Erase,
    /// Overwrite the trigger key.
    Overwrite,
    /// Destroy the session that holds the lock.
    Destroy,
}
