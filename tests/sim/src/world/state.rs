//! Pure: what a simulation knows of each host, each node and each group.

use std::collections::BTreeSet;
use std::ops::{Index, IndexMut};
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::lock::LockProof;
use vip_core::election::note::SessionRecord;
use vip_core::election::session::SessionId;
use vip_core::election::voters::ListNumber;

use super::agent::Service;
use super::busy::Locks;
use super::check::Check;
use super::clients::Outage;
use super::lists::SentList;
use super::lone_leader::LoneLeader;
use super::preference::PreferredCheck;
use super::questions::Sight;
use super::second_address::SecondAddress;
use super::shutdown::Shutdown;
use crate::clock::Clock;
use crate::election::Election;
use crate::fault::Record;
use crate::group::Seat;
use crate::invariants::Invariants;
use crate::kernel::Kernel;
use crate::process::Process;
use crate::raft::SERVERS;
use crate::request::Request;
use crate::schedule::{HostPlan, Schedule};

/// A host and its daemon.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) plan: HostPlan,
    pub(super) clock: Clock,
    pub(super) seats: Vec<SeatState>,
    pub(super) process: Option<Process>,
    /// Until when another program changes the rules of nftables. Nobody else can do so meanwhile.
    pub(super) nftables_busy_until: Duration,
    pub(super) locks: Locks,
    pub(super) boot: u32,
    /// The secret in the runtime directory, by its number, and the boot in which it was written.
    pub(super) secret: Option<(u64, u32)>,
    /// `full` counts the active faults that keep the runtime directory from being written.
    /// `read_only` counts those of them that also keep files from being removed.
    pub(super) full: u32,
    pub(super) read_only: u32,
    pub(super) check: Check,
    /// How many active faults keep the host without power.
    pub(super) off: u32,
    pub(super) shutdown: Option<Shutdown>,
    /// When its daemon was last killed or frozen.
    pub(super) gone: Duration,
    /// When its daemon last sent a request that passes its liveness check.
    pub(super) fed: Duration,
    /// The member of etcd that its daemon asks.
    pub(super) member: usize,
    /// Whether it has ever been on the network of the address, and so knows machines there.
    pub(super) knows_neighbours: bool,
    /// What the next daemon finds, if it is to be started as soon as this one has ended.
    pub(super) restart: Option<Record>,
}

/// A host's Consul agent. On the first [`SERVERS`] hosts, the agent is a server. With etcd, these
/// nodes are its members, and the others are not used.
#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) down: u32,
    pub(super) frozen: u32,
    /// Requests that arrived while it was frozen.
    pub(super) held: Vec<Rc<Request>>,
    /// Whether Consul's catalog shows the node as alive; `None` where it shows nothing. `gossip`
    /// and `gossiping` belong to the next update: its number, and whether it is on its way.
    pub(super) alive: Option<bool>,
    pub(super) gossip: u64,
    pub(super) gossiping: bool,
    /// The service that the host's daemon has registered. `told` says whether the agent has
    /// reported it to the catalog.
    pub(super) service: Option<Service>,
    pub(super) told: bool,
}

/// What a host has of one group.
#[derive(Debug, Default)]
pub(super) struct SeatState {
    pub(super) kernel: Kernel,
    pub(super) second_address: SecondAddress,
    pub(super) election: Option<Election>,
    /// The address of its last tenure, if its file is a shared one.
    pub(super) address: Option<std::net::IpAddr>,
    /// How many active faults have taken the group out of the configuration.
    pub(super) removed: u32,
    /// Whether its last lease is from the second store.
    pub(super) is_moved: bool,
    pub(super) outage: Option<Outage>,
    /// Whether it has begun to lead since a lock of its kernel was last taken.
    pub(super) has_tried: bool,
    /// When it last took the address, and what it could know of the others then.
    pub(super) taking: Sight,
    /// Its last question for the holder, unless it has led since.
    pub(super) question: Option<Sight>,
    /// When its last tenure ended.
    pub(super) led_until: Duration,
    /// The note in the runtime directory, with the host's boot number and settings at the time of
    /// writing.
    pub(super) note: Option<(SessionRecord, u32, HostPlan)>,
    /// What a process that is about to start has proven of the lock, and the boot in which it did so.
    pub(super) proven: Option<(LockProof, u32)>,
    /// When it last vouched for a leader.
    pub(super) vouched: Duration,
    pub(super) lone: LoneLeader,
    /// When the request was sent whose answer has last given it a lease.
    pub(super) granted: Duration,
    /// From when its last lease counts, and when it ends.
    pub(super) lease: (Duration, Duration),
    /// The longest lock-delay that the host's last daemon knew of: its own, and those that Consul
    /// has reported for other holders.
    pub(super) told: Duration,
    /// How many active faults make the host unfit to lead.
    pub(super) unfit: u32,
    pub(super) preferred_check: PreferredCheck,
    /// When the host was drained, if it still is.
    pub(super) drained: Option<Duration>,
}

/// What is recorded of a group on all hosts.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) invariants: Invariants,
    /// The sessions that have sent a release or a handover.
    pub(super) spent: Vec<SessionId>,
    /// The sessions that a leader has handed the lock to, and that have not led since.
    pub(super) successors: Vec<SessionId>,
    /// The pairs of hosts that answer side by side, and have been counted.
    pub(super) overlaps: Vec<(usize, usize)>,
    /// When etcd has gone back in time, and the index that the lock had then.
    pub(super) setbacks: Vec<(Duration, Option<u64>)>,
    /// The hosts on the last list of voters that was deleted together with the lock.
    pub(super) lost_voters: Vec<usize>,
    /// The host that last got the address.
    pub(super) last_holder: Option<usize>,
    /// The lists of voters that are in force, or can still be carried out.
    pub(super) lists: Vec<SentList>,
    /// The numbers of all direct lists that were sent.
    pub(super) direct_lists: BTreeSet<ListNumber>,
}

impl Host {
    pub(super) fn new(schedule: &Schedule, host: usize) -> Self {
        let plan = schedule.hosts[host];
        Self {
            plan,
            clock: Clock::new(Duration::ZERO, plan.clock_reads, plan.drift_ppm),
            seats: (0..schedule.groups())
                .map(|_| SeatState::default())
                .collect(),
            process: None,
            nftables_busy_until: Duration::ZERO,
            locks: Locks::default(),
            secret: None,
            boot: 0,
            full: 0,
            read_only: 0,
            check: Check::default(),
            off: 0,
            shutdown: None,
            gone: Duration::ZERO,
            fed: Duration::ZERO,
            member: (schedule.seed as usize).wrapping_mul(host + 1) % SERVERS,
            restart: None,
            knows_neighbours: false,
        }
    }

    /// Returns the configuration of its daemon, or of its next one.
    pub(super) fn running_plan(&self) -> &HostPlan {
        self.process
            .as_ref()
            .map_or(&self.plan, |process| &process.plan)
    }

    /// Returns whether it has a daemon that is not frozen.
    pub(super) fn is_awake(&self) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.frozen == 0)
    }
}

impl Group {
    pub(super) fn new(schedule: &Schedule) -> Self {
        Self {
            invariants: Invariants::new(schedule.hosts.len(), schedule.unlisted_wait()),
            spent: Vec::new(),
            successors: Vec::new(),
            overlaps: Vec::new(),
            setbacks: Vec::new(),
            lost_voters: Vec::new(),
            last_holder: None,
            lists: Vec::new(),
            direct_lists: BTreeSet::new(),
        }
    }
}

impl Index<Seat> for Vec<Host> {
    type Output = SeatState;

    fn index(&self, seat: Seat) -> &SeatState {
        &self[seat.host].seats[seat.group]
    }
}

impl IndexMut<Seat> for Vec<Host> {
    fn index_mut(&mut self, seat: Seat) -> &mut SeatState {
        &mut self[seat.host].seats[seat.group]
    }
}
