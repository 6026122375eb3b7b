//! Pure: the faults that a schedule can contain.

use std::fmt;
use std::time::Duration;

use vip_store::access::StoreKind;

/// Selects the host that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The host that has the VIP when the fault begins, or a random host if none has it.
    Leader,
    /// The host that most recently added the VIP, even if it no longer answers for it.
    LastLeader,
    /// A host that does not have the VIP when the fault begins.
    Standby,
    /// The host with this number.
    Host(usize),
}

/// The directions in which a network fault blocks messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ways {
    /// In both directions.
    Both,
    /// Only outgoing messages.
    Out,
    /// Only incoming messages.
    In,
}

/// The state of the session record that a restarted daemon finds in the runtime directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record {
    /// The previous daemon's record is intact.
    Kept,
    /// The record is missing.
    Lost,
    /// The record is corrupt.
    Garbage,
    /// The record is from an earlier boot.
    OtherBoot,
}

/// How the Consul agent reports the health check of a failed service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// The check is critical and has output.
    Loud,
    /// The check is critical without output, like a check that has not run yet.
    Silent,
    /// The check was deregistered together with its service.
    Deregistered,
    /// The check was deregistered, but the agent may not remove it from the catalog, where it stays
    /// passing.
    LeftInCatalog,
    /// The check's script exits with 1, so the check is in the warning state, which ends no
    /// session.
    Warning,
}

/// One of the two etcd keys that, together with the trigger key, make up a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockKey {
    /// The key that names the last leader and its voter list.
    Holder,
    /// The key that is attached to the leader's etcd lease.
    Lock,
}

/// A selection of a group's keys in etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// A single key of the lock.
    One(LockKey),
    /// All keys below the trigger key.
    Below,
    /// The trigger key and all keys below it.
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

/// A fault that the simulation injects for a period of time. On etcd, "server" and "agent" both
/// mean the host's etcd member, and a daemon that is cut off from its agent reaches no member.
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
    BadNetwork(NetworkConditions),
    /// The Consul agent restarts. With `leave`, it leaves the cluster first. With `forgets`, it
    /// loses its registered services.
    RestartAgent {
        whom: Target,
        leave: bool,
        forgets: bool,
    },
    /// Another server becomes raft leader, and the old one believes for a while that it still
    /// leads.
    ChangeRaftLeader,
    /// The Consul health check that the host's session is bound to becomes critical.
    FlapCheck { whom: Target },
    /// A store server applies committed commands with a delay.
    Lag { whom: Target },
    /// An operator deletes the trigger key.
    DeleteKey,
    /// An operator destroys the session that holds the lock.
    DestroySession,
    /// An operator overwrites the trigger key without the lock flag and without a session. If a
    /// session holds the key, it continues to hold it.
    Overwrite,
    /// An operator replaces the trigger key with a value that has the lock flag but no session.
    WriteValue,
    /// The VIP's interface goes down. With `flushes`, it also loses the VIP, as happens with IPv6.
    LinkDown { whom: Target, flushes: bool },
    /// Another program removes the VIP from the interface.
    RemoveAddress { whom: Target },
    /// The host is unfit to lead, because its health check fails or it is under maintenance.
    Unfit { whom: Target },
    /// An operator requests a switchover to the host `to`, or with `None` to the best candidate.
    Switchover { to: Option<usize> },
    /// An operator drains the host, and resumes it when the fault ends.
    Drain { whom: Target },
    /// All datagrams between two daemons, including heartbeats, are lost. Other traffic is
    /// unaffected.
    CutPeers {
        whom: Target,
        with: usize,
        ways: Ways,
    },
    /// The host's switch port on the VIP's network fails, so the host and the other machines cannot
    /// reach each other there, though frames may still pass in one direction. The store stays
    /// reachable over another network.
    CutPort { whom: Target },
    /// Recorded datagrams are delivered again later.
    Replay,
    /// An operator deletes the host's candidate entry from the store.
    DeleteEntry { whom: Target },
    /// An operator takes a snapshot of the store, and restores it when the fault ends.
    Restore,
    /// All store servers lose their data, and continue empty with their index reset.
    LoseData,
    /// Another program removes the nftables fence, as `nft flush ruleset` does. With `goes_on`,
    /// that program keeps changing rules, which delays the daemon in restoring the fence.
    RemoveFence { whom: Target, goes_on: bool },
    /// The runtime directory cannot be written. With `full`, it is merely full, so files can still
    /// be deleted.
    NoMemory { whom: Target, full: bool },
    /// The service behind the VIP is down.
    ServiceDown { whom: Target, symptom: Symptom },
    /// The daemon gets SIGTERM. When the fault ends, one with another trigger value is started.
    Rename { whom: Target },
    /// The host loses power. When the fault ends, a replacement with the same name but another
    /// machine id boots.
    Replace { whom: Target },
    /// The store answers reads, but transactions are lost or take seconds.
    SlowWrites,
    /// An operator deletes these etcd keys.
    DeleteKeys(Keys),
    /// An operator overwrites this etcd key, which detaches it from its lease.
    OverwriteKey(LockKey),
    /// etcd has no space left. Puts and grants fail; reads, deletes, keepalives and revokes work.
    NoSpace,
    /// Other programs advance etcd's revision so far that, after a restore from an earlier
    /// snapshot, the revision never catches up.
    OthersWrite,
    /// Like `Restore`, but etcd gets a new cluster token, and therefore a new cluster id.
    RestoreAsNewCluster,
    /// The daemon gets SIGTERM, and another one is started as soon as it has ended.
    Restart { whom: Target, record: Record },
    /// An operator copies the group's keys to a second store, to prepare a migration.
    CopyKeys,
    /// Like `Restart`, but the new daemon uses the second store.
    Move { whom: Target, record: Record },
    /// The group is removed from the daemon's configuration, and added again when the fault ends.
    StopGroup { whom: Target },
    /// The store is unreachable for all daemons.
    Silence,
    /// Another task holds rtnl, the kernel's lock for network configuration. Meanwhile no IP
    /// address can be added, refreshed, removed or expired.
    HoldRtnl { whom: Target },
    /// Another program's nftables transaction lasts for the whole fault. Meanwhile no VIP can be
    /// added to the fence, and a removed fence cannot be restored.
    HoldNftables { whom: Target },
    /// A health check with `health-mode: prefer` fails. The host may still lead, but healthy hosts
    /// are preferred.
    FailPreferredCheck { whom: Target },
    /// Another program on the host, such as keepalived, adds the VIP and announces it.
    ForeignAddress { whom: Target },
    /// A machine outside the group uses the VIP.
    UnknownHost { announces: bool },
    /// The host shuts down cleanly: its daemon stops, it warns the leader if the store will lose
    /// its quorum, and its store server stops. When the fault ends, the host boots.
    Reboot { whom: Target },
    /// The leader is warned that the store is about to lose its quorum, but no server stops.
    StrayWarning,
    /// The store is slow: each request is delayed by up to `there`, and each response by up to
    /// `back`. With `is_steady`, the delays are always that long.
    SlowStore {
        there: Duration,
        back: Duration,
        is_steady: bool,
    },
    /// A machine outside the group uses the second of the group's two VIPs.
    SecondAddressTaken,
    /// An operator changes the VIP in the host's config file to the one with this last octet, and
    /// reloads the daemon.
    Edit { whom: Target, address: u8 },
    /// An operator writes a permanent tombstone for the VIP with this last octet.
    Retire { address: u8 },
    /// A machine outside the group uses the VIP with this last octet, without announcing it.
    OtherServer { address: u8 },
    /// No host can reach another host, the clients or the store. With `splits_store`, the store's
    /// servers cannot reach each other either.
    Outage { splits_store: bool },
    /// The host's switch port drops the replies to the standbys' probes of the VIP, as a source
    /// guard does. The host's own address still works.
    FilterVip { whom: Target },
    /// An operator pauses the group, and unpauses it when the fault ends.
    Pause,
}

impl Fault {
    /// The names of all kinds, as returned by [`kind`](Self::kind).
    const KINDS: [&str; 62] = [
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
        "address filtered",
        "pause",
    ];

    /// Returns the names of the fault kinds that are common in single-group schedules on `store`.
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

        all.filter(|kind| {
            !lacks.contains(kind) && !["group stopped", "address filtered", "pause"].contains(kind)
        })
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
            Self::BadNetwork(_) => 10,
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
            Self::UnknownHost { .. } => 51,
            Self::Reboot { .. } => 52,
            Self::StrayWarning => 53,
            Self::SlowStore { .. } => 54,
            Self::SecondAddressTaken => 55,
            Self::Edit { .. } => 56,
            Self::Retire { .. } => 57,
            Self::OtherServer { .. } => 58,
            Self::Outage { .. } => 59,
            Self::FilterVip { .. } => 60,
            Self::Pause => 61,
        }]
    }

    /// Returns whether this fault is a scripted scenario step, which delays no daemon and no
    /// message.
    pub(crate) const fn is_scenario_step(&self) -> bool {
        matches!(
            self,
            Self::FailPreferredCheck { .. }
                | Self::ForeignAddress { .. }
                | Self::UnknownHost { .. }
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
            | Self::FilterVip { whom }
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
            | Self::BadNetwork(_)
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
            | Self::UnknownHost { .. }
            | Self::Pause
            | Self::Replay => None,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
