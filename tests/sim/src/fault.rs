//! Pure: the faults that a schedule can contain.

use std::fmt;
use std::time::Duration;

use vip_store::access::StoreKind;

/// The host that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The host that has the address when the fault begins, or a random one if none has it.
    Leader,
    /// The host that last got the address, even if nobody is answered there any more.
    LastLeader,
    /// A host that does not have the address when the fault begins.
    Standby,
    /// This host.
    Host(usize),
}

/// In which direction a cut stops messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ways {
    /// In both directions.
    Both,
    /// Only outgoing messages.
    Out,
    /// Only incoming messages.
    In,
}

/// What the next daemon finds in the runtime directory after one was killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    /// The note that the killed daemon left.
    Kept,
    /// Nothing.
    Lost,
    /// Something that cannot be read.
    Garbage,
    /// A note from an earlier boot.
    OtherBoot,
}

/// How the check of a dead service shows in the agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// It is critical, and says why.
    Loud,
    /// It is critical without output, like one that has not run yet.
    Silent,
    /// It was deregistered with its service.
    Deregistered,
    /// Its script exits with 1, so it warns. That ends no session.
    Warning,
}

/// A key that a lock has in etcd, besides the trigger key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockKey {
    /// The one that names the last leader and its list of voters.
    Holder,
    /// The one that has the leader's lease.
    Lock,
}

/// Keys of a group in etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// This one.
    One(LockKey),
    /// All keys below the trigger key.
    Below,
    /// Those and the trigger key.
    All,
}

/// How reliably the network delivers messages.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct NetworkConditions {
    /// The share of messages that is lost.
    pub loss: f64,
    /// The share of messages that is delivered twice.
    pub twice: f64,
    /// The share of messages that is late.
    pub late: f64,
    /// The longest delay of a late message.
    pub by: Duration,
}

/// One fault, which begins at an instant and ends after a while. On etcd, a server and an agent are the host's member, and
/// a daemon that is cut from its agent reaches no member.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The daemon gets SIGKILL. When the fault ends, another one is started.
    Kill { whom: Target, record: Record },
    /// The daemon gets SIGSTOP, and SIGCONT when the fault ends.
    Freeze { whom: Target },
    /// The daemon and the Consul server on the same host get SIGSTOP, and SIGCONT when the fault
    /// ends.
    FreezeBoth { whom: Target },
    /// The Consul server gets SIGSTOP, and SIGCONT when the fault ends.
    FreezeServer { whom: Target },
    /// The Consul server that is the raft leader gets SIGSTOP, and SIGCONT when the fault ends.
    FreezeRaftLeader,
    /// The host loses power. When the fault ends, it boots.
    Crash { whom: Target },
    /// The daemon gets SIGTERM. When the fault ends, another one is started.
    Stop { whom: Target },
    /// The daemon gets SIGTERM. When the fault ends, one with another lock-delay is started.
    Reconfigure { whom: Target, lock_delay: Duration },
    /// Messages between the daemon and its Consul agent are lost.
    CutAgent { whom: Target, ways: Ways },
    /// Messages between the host and all others are lost.
    Isolate { whom: Target, ways: Ways },
    /// Messages between two hosts are lost.
    CutPair {
        whom: Target,
        with: usize,
        ways: Ways,
    },
    /// Messages between daemons and Consul, and between daemons, are lost, late or duplicated.
    Weather(NetworkConditions),
    /// The agent restarts. It may leave the cluster before that, and it may forget what was
    /// registered with it.
    RestartAgent {
        whom: Target,
        leave: bool,
        forgets: bool,
    },
    /// Another server becomes raft leader, and the old one believes for a while that it still
    /// leads.
    ChangeRaftLeader,
    /// The check that the host's session is bound to is critical.
    FlapCheck { whom: Target },
    /// A server applies committed commands only after a while.
    Lag { whom: Target },
    /// Somebody deletes the trigger key.
    DeleteKey,
    /// Somebody destroys the session that holds the lock.
    DestroySession,
    /// Somebody overwrites the trigger key without the lock flag and without a session. A session
    /// that holds the key goes on holding it.
    Overwrite,
    /// Somebody replaces the trigger key with a value that has the lock flag and no session.
    WriteValue,
    /// The interface is down. With `flushes` it also loses the address, as happens with IPv6.
    LinkDown { whom: Target, flushes: bool },
    /// Somebody removes the address.
    RemoveAddress { whom: Target },
    /// The host is not fit to lead, because its own probe fails or because it is under maintenance.
    Unfit { whom: Target },
    /// An operator requests a switchover: to this host, or with `None` to the best candidate.
    Switchover { to: Option<usize> },
    /// An operator drains the host, and resumes it when the fault ends.
    Drain { whom: Target },
    /// Heartbeats and all other datagrams between two daemons are lost. Nothing else is.
    CutPeers {
        whom: Target,
        with: usize,
        ways: Ways,
    },
    /// The host's port is removed from the network of the address. There, the host and all others
    /// cannot reach each other, though frames may pass one way. Consul is reached over another network.
    CutPort { whom: Target },
    /// Somebody replays old datagrams.
    Replay,
    /// Somebody deletes the host's candidate entry.
    DeleteEntry { whom: Target },
    /// Somebody takes a snapshot of Consul, and restores it when the fault ends.
    Restore,
    /// All of Consul's servers lose all data. They go on with none, and count from zero.
    LoseData,
    /// Another program removes the fence, as `nft flush ruleset` does. If it `goes_on` changing
    /// rules, the daemon has to wait until it can put the fence back.
    RemoveFence { whom: Target, goes_on: bool },
    /// The runtime directory cannot be written. With `full`, files can still be removed from it.
    NoMemory { whom: Target, full: bool },
    /// The service behind the address is dead.
    ServiceDown { whom: Target, symptom: Symptom },
    /// The daemon gets SIGTERM. When the fault ends, one with another trigger value is started.
    Rename { whom: Target },
    /// The host loses power. When the fault ends, one with its name and another machine id boots.
    Replace { whom: Target },
    /// Consul answers reads, but transactions are lost or take seconds.
    SlowWrites,
    /// Somebody deletes these keys of etcd.
    DeleteKeys(Keys),
    /// Somebody overwrites this key of etcd, without a lease.
    OverwriteKey(LockKey),
    /// etcd has no space left. Puts and grants fail; reads, deletes, keepalives and revokes work.
    NoSpace,
    /// Other programs change their keys in etcd so often that a snapshot from before does not catch up with that.
    OthersWrite,
    /// Like `Restore`, but etcd gets a new token, and with it another cluster id.
    RestoreAsNewCluster,
    /// The daemon gets SIGTERM, and another one is started as soon as it has ended.
    Restart { whom: Target, record: Record },
    /// Somebody copies the keys of the group to the second store.
    CopyKeys,
    /// Like `Restart`, but the new daemon uses the second store.
    Move { whom: Target, record: Record },
    /// The group is taken out of the daemon's configuration, and put back when the fault ends.
    StopGroup { whom: Target },
    /// The store answers nobody.
    Silence,
    /// Something holds the kernel's lock for network configuration. No address is added, refreshed, removed or expired.
    HoldRtnl { whom: Target },
    /// Another program's change of nftables takes this long. Nothing is put behind the fence, and no fence is put back.
    HoldNftables { whom: Target },
    /// A check fails that only prefers.
    FailPreferredCheck { whom: Target },
    /// Another program on the host, such as keepalived, has the address and announces it.
    ForeignAddress { whom: Target },
    /// A machine that is no host of the group has the address.
    Stranger { announces: bool },
    /// The host shuts down in order: its daemon stops, it warns the leader if the store needs it for a quorum, and its server
    /// stops. When the fault ends, it boots.
    Reboot { whom: Target },
    /// Somebody warns the leader that the store is about to lose its quorum, and stops nothing.
    StrayWarning,
    /// Every request takes up to `there` until the store carries it out, and its answer up to `back`. With `is_steady`, they
    /// always take that long.
    SlowStore {
        there: Duration,
        back: Duration,
        is_steady: bool,
    },
    /// A machine that is no host of the group has the second of its two addresses.
    SecondAddressTaken,
    /// The owner writes the address with this last number into the host's shared file, and reloads.
    Edit { whom: Target, address: u8 },
    /// The owner marks that address as removed, for good.
    Retire { address: u8 },
    /// A machine that is no host of the group has that address, and does not announce it.
    OtherServer { address: u8 },
    /// No host reaches another one, the clients or the store. With `splits_store`, the servers lose each other, too.
    Outage { splits_store: bool },
}

impl Fault {
    /// The names of all kinds, as returned by [`kind`](Self::kind).
    const KINDS: [&str; 60] = [
        "kill",
        "freeze",
        "freeze daemon and server",
        "freeze server",
        "freeze raft leader",
        "host crash",
        "clean stop",
        "daemon cut from agent",
        "host isolated",
        "pair of hosts cut",
        "bad weather",
        "agent restart",
        "raft leader change",
        "check flap",
        "replication lag",
        "key deleted",
        "session destroyed",
        "key overwritten",
        "value without session",
        "interface down",
        "address removed",
        "runtime directory broken",
        "reconfiguration",
        "host unfit",
        "switchover request",
        "heartbeats cut",
        "old datagrams again",
        "candidate's entry deleted",
        "host drained",
        "port cut",
        "store restored",
        "store's data lost",
        "fence removed",
        "service down",
        "host renamed",
        "host replaced",
        "slow writes",
        "keys of etcd deleted",
        "key of etcd overwritten",
        "no space",
        "others write much",
        "restored as a new cluster",
        "restart",
        "keys copied",
        "host moved",
        "group stopped",
        "store silent",
        "rtnl held",
        "nftables held",
        "preferred check fails",
        "foreign address",
        "address on a stranger",
        "reboot",
        "stray warning",
        "slow store",
        "second address taken",
        "address edited",
        "address retired",
        "address given away",
        "whole network out",
    ];

    /// Returns the names of the kinds that the schedules of one group have on a store.
    pub fn kinds(store: StoreKind) -> Vec<&'static str> {
        let lacks: &[&str] = match store {
            StoreKind::Consul => &[
                "keys of etcd deleted",
                "key of etcd overwritten",
                "no space",
                "others write much",
                "restored as a new cluster",
            ],
            StoreKind::Etcd => &["check flap", "service down"],
        };
        let all = Self::KINDS.into_iter();

        all.filter(|kind| !lacks.contains(kind) && *kind != "group stopped")
            .collect()
    }

    /// Returns the name of the fault's kind.
    pub const fn kind(&self) -> &'static str {
        Self::KINDS[match self {
            Self::Kill { .. } => 0,
            Self::Freeze { .. } => 1,
            Self::FreezeBoth { .. } => 2,
            Self::FreezeServer { .. } => 3,
            Self::FreezeRaftLeader => 4,
            Self::Crash { .. } => 5,
            Self::Stop { .. } => 6,
            Self::CutAgent { .. } => 7,
            Self::Isolate { .. } => 8,
            Self::CutPair { .. } => 9,
            Self::Weather(_) => 10,
            Self::RestartAgent { .. } => 11,
            Self::ChangeRaftLeader => 12,
            Self::FlapCheck { .. } => 13,
            Self::Lag { .. } => 14,
            Self::DeleteKey => 15,
            Self::DestroySession => 16,
            Self::Overwrite => 17,
            Self::WriteValue => 18,
            Self::LinkDown { .. } => 19,
            Self::RemoveAddress { .. } => 20,
            Self::NoMemory { .. } => 21,
            Self::Reconfigure { .. } => 22,
            Self::Unfit { .. } => 23,
            Self::Switchover { .. } => 24,
            Self::CutPeers { .. } => 25,
            Self::Replay => 26,
            Self::DeleteEntry { .. } => 27,
            Self::Drain { .. } => 28,
            Self::CutPort { .. } => 29,
            Self::Restore => 30,
            Self::LoseData => 31,
            Self::RemoveFence { .. } => 32,
            Self::ServiceDown { .. } => 33,
            Self::Rename { .. } => 34,
            Self::Replace { .. } => 35,
            Self::SlowWrites => 36,
            Self::DeleteKeys(_) => 37,
            Self::OverwriteKey(_) => 38,
            Self::NoSpace => 39,
            Self::OthersWrite => 40,
            Self::RestoreAsNewCluster => 41,
            Self::Restart { .. } => 42,
            Self::CopyKeys => 43,
            Self::Move { .. } => 44,
            Self::StopGroup { .. } => 45,
            Self::Silence => 46,
            Self::HoldRtnl { .. } => 47,
            Self::HoldNftables { .. } => 48,
            Self::FailPreferredCheck { .. } => 49,
            Self::ForeignAddress { .. } => 50,
            Self::Stranger { .. } => 51,
            Self::Reboot { .. } => 52,
            Self::StrayWarning => 53,
            Self::SlowStore { .. } => 54,
            Self::SecondAddressTaken => 55,
            Self::Edit { .. } => 56,
            Self::Retire { .. } => 57,
            Self::OtherServer { .. } => 58,
            Self::Outage { .. } => 59,
        }]
    }

    /// Returns whether it is a step of a scenario, which holds up no daemon and no message.
    pub(crate) const fn is_scenario_step(&self) -> bool {
        matches!(
            self,
            Self::FailPreferredCheck { .. }
                | Self::ForeignAddress { .. }
                | Self::Stranger { .. }
                | Self::Switchover { .. }
                | Self::Edit { .. }
                | Self::Retire { .. }
                | Self::OtherServer { .. }
        )
    }

    /// Returns which host the fault hits, or `None` if it does not hit a single host.
    pub const fn whom(&self) -> Option<Target> {
        match self {
            Self::Kill { whom, .. }
            | Self::Freeze { whom }
            | Self::FreezeBoth { whom }
            | Self::FreezeServer { whom }
            | Self::Crash { whom }
            | Self::Reboot { whom }
            | Self::Stop { whom }
            | Self::Reconfigure { whom, .. }
            | Self::CutAgent { whom, .. }
            | Self::Isolate { whom, .. }
            | Self::CutPair { whom, .. }
            | Self::RestartAgent { whom, .. }
            | Self::FlapCheck { whom }
            | Self::Lag { whom }
            | Self::LinkDown { whom, .. }
            | Self::RemoveAddress { whom }
            | Self::Unfit { whom }
            | Self::CutPeers { whom, .. }
            | Self::DeleteEntry { whom }
            | Self::Drain { whom }
            | Self::CutPort { whom }
            | Self::ServiceDown { whom, .. }
            | Self::Rename { whom }
            | Self::Restart { whom, .. }
            | Self::Move { whom, .. }
            | Self::Edit { whom, .. }
            | Self::StopGroup { whom }
            | Self::Replace { whom }
            | Self::HoldRtnl { whom }
            | Self::HoldNftables { whom }
            | Self::FailPreferredCheck { whom }
            | Self::ForeignAddress { whom }
            | Self::RemoveFence { whom, .. }
            | Self::NoMemory { whom, .. } => Some(*whom),
            Self::FreezeRaftLeader
            | Self::Weather(_)
            | Self::ChangeRaftLeader
            | Self::DeleteKey
            | Self::DestroySession
            | Self::Overwrite
            | Self::WriteValue
            | Self::Switchover { .. }
            | Self::Restore
            | Self::LoseData
            | Self::SlowWrites
            | Self::DeleteKeys(_)
            | Self::OverwriteKey(_)
            | Self::NoSpace
            | Self::OthersWrite
            | Self::RestoreAsNewCluster
            | Self::CopyKeys
            | Self::Silence
            | Self::StrayWarning
            | Self::SlowStore { .. }
            | Self::SecondAddressTaken
            | Self::Retire { .. }
            | Self::OtherServer { .. }
            | Self::Outage { .. }
            | Self::Stranger { .. }
            | Self::Replay => None,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
