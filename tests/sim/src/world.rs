//! Pure: runs one simulation. Events are processed in the order of true time, and drive the
//! production state machines and reconcilers. All randomness comes from the seed.

mod account;
mod agent;
mod busy;
mod calls;
mod catalog;
mod check;
mod clients;
mod daemons;
mod drivers;
mod ending;
mod etcd;
mod event;
mod fence;
mod filtered_vip;
mod first_leader;
mod groups;
mod holder_probes;
mod hooks;
mod leader_address;
mod lists;
mod lone_leader;
mod new_addresses;
mod observer;
mod operator;
mod outage;
mod pause;
mod peers;
mod preference;
mod promises;
mod raft;
mod reclaim;
mod replies;
mod requests;
mod restore;
mod second_address;
mod session_records;
mod shutdown;
mod slow_store;
mod socket;
mod state;
mod strikes;
mod takeover;
mod unknown_hosts;
mod vip;
mod watches;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use vip_core::election::rules::Rule;
use vip_core::sharing::LocalGroupId;
use vip_store::access::StoreKind;

use self::event::Event;
use self::first_leader::FirstTenure;
use self::outage::LastLeader;
use self::promises::Overdue;
pub(crate) use self::reclaim::Reclaim;
pub(crate) use self::socket::Delegation;
use self::state::{Group, Host, Node};
use self::takeover::LostLeader;
use self::unknown_hosts::ForeignAddress;
use crate::agenda::Agenda;
use crate::clock::Clock;
use crate::fault::Fault;
use crate::group::Seat;
use crate::invariants::{Sessions, Violation};
use crate::kernel::KernelRule;
use crate::network::Network;
use crate::raft::{Cluster, SERVERS};
use crate::replica::Replica;
use crate::rules::ModelRule;
use crate::schedule::Schedule;
use crate::simulation::{Ended, Simulation};
use crate::tally::Tally;
use crate::trace::Trace;

/// The options of a simulation: the store, and which rule of the daemon is disabled, if any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunOptions {
    /// The store.
    pub store: StoreKind,
    /// The election rule that is deliberately disabled, if any.
    pub broken: Option<Rule>,
    /// The rule that is deliberately disabled in the model of the daemon, if any.
    pub broken_in_model: Option<ModelRule>,
    /// Which violations end the simulation.
    pub counted_violations: CountedViolations,
    /// Whether each process reads the lock some time before its group starts, as a process with
    /// many groups does.
    pub looks_ahead: bool,
    /// Whether each process has several groups.
    pub has_several_groups: bool,
    /// The operator's feature that the schedules use, if any.
    pub feature: Option<OperatorFeature>,
}

/// A feature that only schedules of its own use, so that all other seeds keep their schedules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorFeature {
    /// An operator pauses and unpauses the group.
    Pause,
    /// The hosts have `before-leader` and `before-standby`. Some of these schedules have pauses
    /// too.
    Hooks,
}

/// Selects which violations fail a simulation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CountedViolations {
    /// Every violation fails the simulation.
    #[default]
    All,
    /// Only a split brain fails the simulation. This shows whether a disabled rule can lead to the
    /// worst outcome.
    Overlap,
}

impl RunOptions {
    /// Returns options for a simulation on Consul in which `rule` is disabled, and any violation is
    /// a failure.
    pub const fn breaking(rule: Rule) -> Self {
        Self {
            store: StoreKind::Consul,
            broken: Some(rule),
            broken_in_model: None,
            counted_violations: CountedViolations::All,
            looks_ahead: false,
            has_several_groups: false,
            feature: None,
        }
    }

    fn broken_kernel_rule(self) -> Option<KernelRule> {
        self.broken_in_model?.of_kernel()
    }
}

/// Returns why simulations on `store` can never detect that `rule` is disabled, or `None` if they
/// can.
pub const fn why_never_noticed(store: StoreKind, rule: Rule) -> Option<&'static str> {
    match (store, rule) {
        (StoreKind::Etcd, Rule::LivenessOutlastsKernel) => Some("no lease is shorter than 2 s"),
        (StoreKind::Etcd, Rule::StaleLeaderStepsDown) => Some("there is no agent to lose"),
        (_, _) => None,
    }
}

impl Simulation for RunOptions {
    type Schedule = Schedule;
    type Violation = Violation;

    fn schedule(self, seed: u64, without: &[usize]) -> Schedule {
        let schedule = match (self.feature, self.has_several_groups) {
            (None, true) => Schedule::draw_several(self.store, seed),
            (None, false) => Schedule::draw_on(self.store, seed),
            (Some(feature), several) => Schedule::draw_with(feature, several, self.store, seed),
        };
        schedule.without(without)
    }

    fn faults(schedule: &Schedule) -> usize {
        schedule.faults.len()
    }

    fn kind(violation: &Violation) -> &'static str {
        violation.kind()
    }

    fn run(self, schedule: &Schedule, trace: Trace) -> Ended<Violation> {
        let mut world = World::new(schedule, self, trace);
        world.begin();
        let violation = world.play();
        if !world.tally.excused.is_empty() {
            world.tally.saw("schedules with an excused overlap");
        }
        Ended::new(world.now, violation, world.tally, world.trace)
    }

    fn broken(self) -> Option<Rule> {
        self.broken
    }

    fn broken_in_model(self) -> Option<ModelRule> {
        self.broken_in_model
    }

    fn store(self) -> StoreKind {
        self.store
    }

    fn flag(self) -> Option<&'static str> {
        match (self.feature, self.has_several_groups) {
            (Some(OperatorFeature::Pause), false) => Some("--pause"),
            (Some(OperatorFeature::Pause), true) => Some("--pause --many"),
            (Some(OperatorFeature::Hooks), false) => Some("--hooks"),
            (Some(OperatorFeature::Hooks), true) => Some("--hooks --many"),
            (None, true) => Some("--many"),
            (None, false) => self.looks_ahead.then_some("--looks-ahead"),
        }
    }
}

struct World<'a> {
    schedule: &'a Schedule,
    game: RunOptions,
    now: Duration,
    coming: Agenda<Event>,
    draw: Rng,
    hosts: Vec<Host>,
    nodes: Vec<Node>,
    cluster: Cluster,
    network: Network,
    groups: Vec<Group>,
    sessions: Sessions,
    violation: Option<Violation>,
    /// The snapshots that `Fault::Restore` has taken of the store, by the number of the fault.
    snapshots: BTreeMap<usize, Box<Replica>>,
    /// The host that each fault has hit, by the number of the fault.
    victims: Vec<usize>,
    /// The last unique id that was given to a session, a process or a service.
    numbers: u64,
    /// The number of leaders that were deposed by a host that missed their heartbeats.
    deposes: u32,
    /// The leader whose daemon was killed or frozen by the only fault of the schedule, until
    /// another host has taken over.
    vacated: Option<LostLeader>,
    /// The leader that must keep the VIP, because the schedule's only fault is a short pause.
    rides_out: Option<usize>,
    /// The leaders that must keep the VIP, because the only fault so far is a held rtnl or nftables
    /// lock on their host.
    staying: Vec<Seat>,
    /// Whether the last leader stepped down because a host of higher priority used `reclaim-after`.
    is_reclaimed: bool,
    /// The VIPs that other programs currently have.
    foreign: Vec<ForeignAddress>,
    /// The number of active faults in which an unknown host uses the group's second VIP.
    second_address_taken: u32,
    last_leader: LastLeader,
    first_tenure: FirstTenure,
    overdue: Overdue,
    tally: Tally,
    trace: Trace,
}

impl<'a> World<'a> {
    fn new(schedule: &'a Schedule, game: RunOptions, trace: Trace) -> Self {
        let hosts = Vec::from_iter((0..schedule.hosts.len()).map(|host| Host::new(schedule, host)));
        let clocks: Vec<Clock> = (0..SERVERS)
            .map(|server| {
                let drift = schedule.hosts.get(server).map_or(0, |plan| plan.drift_ppm);
                Clock::new(Duration::ZERO, Duration::from_secs(1), drift)
            })
            .collect();
        Self {
            schedule,
            game,
            now: Duration::ZERO,
            coming: Agenda::new(),
            draw: Rng::with_seed(schedule.seed ^ 0x5eed_5eed_5eed_5eed),
            nodes: (0..hosts.len().max(SERVERS))
                .map(|_| Node {
                    alive: Some(true),
                    ..Node::default()
                })
                .collect(),
            groups: (0..schedule.groups())
                .map(|_| Group::new(schedule))
                .collect(),
            sessions: Sessions::default(),
            hosts,
            cluster: Cluster::new(schedule.store, &clocks),
            network: if schedule.has_calm_network() {
                Network::calm()
            } else {
                Network::default()
            },
            violation: None,
            snapshots: BTreeMap::new(),
            victims: vec![0; schedule.faults.len()],
            numbers: 0,
            deposes: 0,
            vacated: None,
            rides_out: None,
            staying: Vec::new(),
            is_reclaimed: false,
            foreign: Vec::new(),
            second_address_taken: 0,
            last_leader: LastLeader::default(),
            first_tenure: FirstTenure::default(),
            overdue: Overdue::default(),
            tally: Tally::default(),
            trace,
        }
    }

    fn begin(&mut self) {
        self.network.has_heartbeat_network = self.schedule.surroundings.has_heartbeat_network;
        self.network.one_way_ports = self.schedule.surroundings.one_way_ports;
        self.found_cluster();
        for host in 0..self.hosts.len() {
            self.at(self.hosts[host].plan.starts, Event::Start { host });
        }
        for (number, timed) in self.schedule.faults.iter().enumerate() {
            self.at(timed.at, Event::Strike(number));
            self.at(timed.until, Event::EndFault(number));
        }
        self.at(self.schedule.healed(), Event::Healed);
        self.poll();
    }

    fn play(&mut self) -> Option<(Duration, Violation)> {
        while let Some((at, event)) = self.coming.pop() {
            self.now = at;
            self.tally.events += 1;
            // The kernels have been in this state since the previous event.
            self.check_invariants();
            self.check_taken_over();
            // An ignored violation must not skip the event: without the next poll, the run would
            // never end.
            if let Some(violation) = self.take_violation() {
                return Some((at, violation));
            }
            let is_over = matches!(event, Event::Poll) && self.is_over();
            if self.violation.is_none() {
                self.happen(event);
            }
            if let Some(violation) = self.take_violation() {
                return Some((at, violation));
            }
            if is_over {
                break;
            }
        }
        None
    }

    /// Records a violation that concerns one group.
    fn violate(&mut self, group: usize, violation: Violation) {
        self.violation = Some(match self.groups.len() {
            1 => violation,
            _ => Violation::InGroup(group, Box::new(violation)),
        });
    }

    /// Takes the last recorded violation, and returns it unless `counted_violations` ignores its
    /// kind.
    fn take_violation(&mut self) -> Option<Violation> {
        let seen = self.violation.take()?;
        let counts = match self.game.counted_violations {
            CountedViolations::All => true,
            CountedViolations::Overlap => seen.kind() == Violation::TWO_HOLDERS,
        };
        counts.then_some(seen)
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Arrive(request) => self.arrive(request),
            Event::Commit(proposal) => self.commit(*proposal),
            Event::Apply { server, upto } => self.apply(server, upto),
            Event::WatchOver { server, request } => self.watch_over(server, &request),
            Event::Reply(request, results) => self.reply(&request, results),
            Event::Timeout(request) => self.time_out(&request),
            Event::Ttl { server } => self.ttl(server),
            Event::Elect => self.elect(),
            Event::Gossip { node, number } => self.gossip(node, number),
            Event::AntiEntropy { node } => self.anti_entropy(node),
            Event::LivenessOver { node, number } => self.liveness_over(node, number),
            Event::Reap { node, number } => self.reap(node, number),
            Event::Receive {
                seat,
                from,
                secret,
                sent,
                datagram,
            } => self.receive_datagram(from, seat, secret, sent, datagram),
            Event::Vouched {
                seat,
                by,
                request_id,
                voter,
            } => self.vouched(seat, by, request_id, voter),
            Event::Answered { seat, id, found } => self.answered(seat, id, found),
            Event::HolderAnswer {
                seat,
                asked,
                params,
                replies,
            } => self.holder_answered(seat, asked, &params, &replies),
            Event::ProbeDuplicates { seat, id, .. }
            | Event::DuplicatesProbed { seat, id, .. }
            | Event::Second { seat, id }
            | Event::LeaderAnswer { seat, id, .. }
                if !self.is_running(seat, id) =>
            {
                // Retry later for a frozen daemon, and drop the event if the group has ended.
                if self.hosts[seat]
                    .election
                    .as_ref()
                    .is_some_and(|election| election.id == id)
                {
                    self.after(Duration::from_millis(100), event);
                }
            }
            Event::ProbeDuplicates {
                seat,
                id,
                number,
                addresses,
            } => self.probe_for_duplicates(seat, id, number, &addresses),
            Event::DuplicatesProbed {
                seat,
                number,
                replies,
                is_taken,
                ..
            } => self.record_duplicate_replies(seat, number, &replies, is_taken),
            Event::Second { seat, id } => {
                self.probe_leader(seat);
                self.reclaim(seat);
                self.keep_records(seat);
                self.after(Duration::from_secs(1), Event::Second { seat, id });
            }
            Event::LeaderAnswer { seat, asked, .. } => self.leader_answered(seat, &asked),
            Event::Probe { host, process } => self.probed(host, process),
            Event::Drive { host, process } => self.drive(host, process),
            Event::WakeVipTask { seat, id, turn } => self.run_vip_task(seat, id, turn),
            Event::Fence { host, process } => self.restore_fence(host, process),
            Event::Expire { seat, token } => self.expire(seat, token),
            Event::Start { host } => self.start(host),
            Event::TooLong { host, process } => self.too_long(host, process),
            Event::ShutDown { host } => self.shut_down(host),
            Event::Strike(number) => self.strike(number),
            Event::EndFault(number) => self.end_fault(number),
            Event::Healed => self.healed(),
            Event::Poll => self.poll(),
            Event::Tidy => self.tidy(),
            Event::AddressBack { host } => {
                self.rebind(host);
                self.pump(host);
            }
            Event::HookEnds { seat, number } => self.end_hook(seat, number),
            Event::Reload { host } => self.reload(host),
            Event::GroupTooLong { seat, id } => self.group_too_long(seat, id),
        }
    }

    /// Returns whether the run `id` of a group is still active, in a process that is not frozen.
    fn is_running(&self, seat: Seat, id: LocalGroupId) -> bool {
        let election = self.hosts[seat].election.as_ref();
        election.is_some_and(|election| election.id == id) && self.hosts[seat.host].is_awake()
    }

    /// Returns whether the only faults so far were scripted scenario steps.
    fn is_undisturbed(&self) -> bool {
        self.disturbances().next().is_none()
    }

    /// Returns the faults that have begun, except for scripted scenario steps.
    fn disturbances(&self) -> impl Iterator<Item = Fault> {
        let begun = self
            .schedule
            .faults
            .iter()
            .filter(|timed| timed.at <= self.now);
        begun
            .map(|timed| timed.fault)
            .filter(|fault| !fault.is_scenario_step())
    }

    /// Returns all groups of a host.
    fn seats_on(&self, host: usize) -> impl Iterator<Item = Seat> + use<> {
        (0..self.groups.len()).map(move |group| Seat { host, group })
    }

    /// Returns the instances of `group` on all hosts.
    fn seats_of(&self, group: usize) -> impl Iterator<Item = Seat> + Clone + use<> {
        (0..self.hosts.len()).map(move |host| Seat { host, group })
    }

    /// Returns the trigger key of a group, in the store that the daemon of this host uses.
    fn key(&self, seat: Seat) -> &'static str {
        self.hosts[seat.host].running_plan().key(seat.group)
    }

    fn at(&mut self, at: Duration, event: Event) {
        self.coming.push(at, event);
    }

    fn after(&mut self, pause: Duration, event: Event) {
        self.at(self.now + pause, event);
    }

    /// Draws a duration between `from` and `to` milliseconds.
    fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_micros(self.draw.u64(from * 1000..=to * 1000))
    }

    /// Draws a short delay: the scheduling latency of a task, or the duration of a netlink request.
    fn nap(&mut self) -> Duration {
        match self.draw.u8(..64) {
            0 => self.millis(1, 12),
            _ => Duration::from_micros(self.draw.u64(15..400)),
        }
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }
}
