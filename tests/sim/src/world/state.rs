//! Pure: the simulation's state for each host, store node and group.

use std::collections::BTreeSet;
use std::ops::{Index, IndexMut};
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::lock::ConfirmedLock;
use vip_core::election::session::SessionId;
use vip_core::election::session_record::SessionRecord;
use vip_core::election::voters::ListNumber;

use super::agent::Service;
use super::busy::Locks;
use super::check::Check;
use super::clients::Outage;
use super::filtered_vip::VipFilter;
use super::holder_probes::Sight;
use super::hooks::HookState;
use super::lists::SentList;
use super::lone_leader::LeaderOnlyState;
use super::pause::Pauses;
use super::preference::PreferredCheck;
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
    /// Until when another program is changing the nftables rules, which blocks the daemon's
    /// changes.
    pub(super) nftables_busy_until: Duration,
    pub(super) locks: Locks,
    pub(super) boot: u32,
    /// The number of the secret stored in the runtime directory, and the boot in which it was
    /// written.
    pub(super) secret: Option<(u64, u32)>,
    /// `full` counts the active faults that keep the runtime directory from being written.
    /// `read_only` counts those of them that also keep files from being removed.
    pub(super) full: u32,
    pub(super) read_only: u32,
    pub(super) check: Check,
    /// How many active faults keep the host without power.
    pub(super) off: u32,
    pub(super) shutdown: Option<Shutdown>,
    /// When the host's daemon was last killed or frozen.
    pub(super) gone: Duration,
    /// When the daemon last sent a request that refreshes its liveness check.
    pub(super) refreshed_at: Duration,
    /// The etcd member to which the daemon sends its requests.
    pub(super) member: usize,
    /// Whether the daemon has ever been connected to the VIP's network, and so knows neighbours
    /// there.
    pub(super) knows_neighbours: bool,
    /// If the daemon is to be restarted as soon as it exits: the state of the session record that
    /// the next one finds.
    pub(super) restart: Option<Record>,
}

/// A host's Consul agent. On the first [`SERVERS`] hosts, the agent is a server. With etcd, these
/// nodes are its members, and the others are not used.
#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) down: u32,
    pub(super) frozen: u32,
    /// Requests that arrived while the node was frozen.
    pub(super) held: Vec<Rc<Request>>,
    /// Whether Consul's catalog shows the node as alive; `None` if that is unknown. `gossip` is the
    /// id of the next update, and `gossiping` is whether that update is scheduled.
    pub(super) alive: Option<bool>,
    pub(super) gossip: u64,
    pub(super) gossiping: bool,
    /// The liveness service that the host's daemon has registered. `known_lock_delay` is whether the agent has
    /// reported it to the catalog.
    pub(super) service: Option<Service>,
    pub(super) known_lock_delay: bool,
}

/// The state of one group on one host.
#[derive(Debug, Default)]
pub(super) struct SeatState {
    pub(super) kernel: Kernel,
    pub(super) second_address: SecondAddress,
    pub(super) election: Option<Election>,
    /// The VIP that the host had when it last led; set only in schedules that edit the config file.
    pub(super) address: Option<std::net::IpAddr>,
    /// How many active faults have taken the group out of the configuration.
    pub(super) removed: u32,
    /// Whether the host got its last lease from the second store, to which hosts are migrated.
    pub(super) is_moved: bool,
    pub(super) outage: Option<Outage>,
    /// Whether the host has become leader since its rtnl or nftables lock was last taken.
    pub(super) has_tried: bool,
    /// When the host last took the VIP, and which other holders its probe could have detected.
    pub(super) taking: Sight,
    /// The host's last probe for the VIP's holder. Cleared when the host becomes leader.
    pub(super) holder_probe: Option<Sight>,
    /// When the host last stopped leading.
    pub(super) led_until: Duration,
    /// The session record in the runtime directory, with the host's boot number and settings at the
    /// time of writing.
    pub(super) saved_record: Option<(SessionRecord, u32, HostPlan)>,
    /// The lock state that a starting process has read in advance, and the boot in which it did so.
    pub(super) confirmed_lock: Option<(ConfirmedLock, u32)>,
    /// When the host, as a voter, last promised a leader not to take the lock.
    pub(super) vouched: Duration,
    pub(super) lone: LeaderOnlyState,
    /// The send time of the last request whose response granted the host a lease.
    pub(super) granted: Duration,
    /// The start and the end of the host's last lease.
    pub(super) lease: (Duration, Duration),
    /// The longest lock-delay that the host's last daemon knew of: its own, or one of another host
    /// that it read from the store.
    pub(super) known_lock_delay: Duration,
    /// How many active faults make the host unfit to lead.
    pub(super) unfit: u32,
    pub(super) preferred_check: PreferredCheck,
    pub(super) filter: VipFilter,
    pub(super) hooks: HookState,
    /// When the host was drained, if it still is.
    pub(super) drained: Option<Duration>,
}

/// The state of a group that spans all hosts.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) invariants: Invariants,
    /// The sessions that have sent a release or a handover.
    pub(super) spent: Vec<SessionId>,
    /// The sessions that a leader has handed the lock to, and that have not led since.
    pub(super) successors: Vec<SessionId>,
    /// The pairs of hosts whose current split brain has already been counted.
    pub(super) overlaps: Vec<(usize, usize)>,
    /// The times at which etcd was restored or lost its data, each with the lock's index
    /// afterwards.
    pub(super) data_losses: Vec<(Duration, Option<u64>)>,
    /// The hosts on the last list of voters that was deleted together with the lock.
    pub(super) lost_voters: Vec<usize>,
    /// The host that most recently added the VIP.
    pub(super) last_holder: Option<usize>,
    /// The voter lists that are active, or may still be committed.
    pub(super) lists: Vec<SentList>,
    /// The numbers of all sent voter lists that permit a fast takeover.
    pub(super) direct_lists: BTreeSet<ListNumber>,
    pub(super) pauses: Pauses,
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
            refreshed_at: Duration::ZERO,
            member: (schedule.seed as usize).wrapping_mul(host + 1) % SERVERS,
            restart: None,
            knows_neighbours: false,
        }
    }

    /// Returns the configuration of the running daemon, or of the next one if none is running.
    pub(super) fn running_plan(&self) -> &HostPlan {
        self.process
            .as_ref()
            .map_or(&self.plan, |process| &process.plan)
    }

    /// Returns whether the host's daemon is running and not frozen.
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
            data_losses: Vec::new(),
            lost_voters: Vec::new(),
            last_holder: None,
            lists: Vec::new(),
            direct_lists: BTreeSet::new(),
            pauses: Pauses::default(),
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
