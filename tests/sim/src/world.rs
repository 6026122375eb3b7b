//! Pure: one simulation. It runs events in the order of true time, and with them the shipped
//! machines and reconcilers. Everything that is left to chance is drawn from the seed.

mod account;
mod agent;
mod catalog;
mod check;
mod daemons;
mod etcd;
mod event;
mod fence;
mod lists;
mod notes;
mod observer;
mod peers;
mod promises;
mod raft;
mod requests;
mod restore;
mod strikes;
mod takeover;
mod vip;
mod watches;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;
use vip_core::election::lock::LockProof;
use vip_core::election::note::SessionRecord;
use vip_core::election::rules::Rule;
use vip_store::access::StoreKind;

use self::agent::Service;
use self::check::Check;
use self::event::Event;
use self::lists::SentList;
use self::promises::Overdue;
use self::takeover::LostLeader;
use crate::agenda::Agenda;
use crate::clock::Clock;
use crate::invariants::{Invariants, Violation, recovery_bound};
use crate::kernel::Kernel;
use crate::network::Network;
use crate::process::Process;
use crate::raft::{Cluster, SERVERS};
use crate::replica::Replica;
use crate::request::Request;
use crate::schedule::{HostPlan, Schedule};
use crate::simulation::{Ended, Simulation};
use crate::tally::Tally;
use crate::trace::Trace;

/// How much longer than the lock-delay the address must have been up before its leader counts as
/// stable. By then, the leader has confirmed its lock.
const STAYS: Duration = Duration::from_secs(2);

/// What is simulated: the daemon as it is, or with one of its rules broken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunOptions {
    /// The store.
    pub store: StoreKind,
    /// The broken rule, if any.
    pub broken: Option<Rule>,
    /// Which violations end the simulation.
    pub counted_violations: CountedViolations,
    /// Whether each process looks at the lock some time before its group runs, as one with many groups does.
    pub looks_ahead: bool,
}

/// Which violations count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CountedViolations {
    /// All of them.
    #[default]
    All,
    /// Only two hosts that have the address at the same time. This shows whether a broken rule has
    /// its worst consequence.
    Overlap,
}

impl RunOptions {
    /// Returns a simulation on Consul with this rule broken, in which all violations count.
    pub const fn breaking(rule: Rule) -> Self {
        Self {
            store: StoreKind::Consul,
            broken: Some(rule),
            counted_violations: CountedViolations::All,
            looks_ahead: false,
        }
    }
}

/// Returns why no simulation on this store can notice that a rule is broken, if that is so.
pub const fn why_never_noticed(store: StoreKind, rule: Rule) -> Option<&'static str> {
    match (store, rule) {
        (StoreKind::Etcd, Rule::LivenessOutlastsKernel) => Some("no lease is shorter than 2 s"),
        (StoreKind::Etcd, Rule::StaleLeaderGivesWay) => Some("there is no agent to lose"),
        (_, _) => None,
    }
}

impl Simulation for RunOptions {
    type Schedule = Schedule;
    type Violation = Violation;

    fn schedule(self, seed: u64, without: &[usize]) -> Schedule {
        Schedule::draw_on(self.store, seed).without(without)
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
        Ended::new(world.now, violation, world.tally, world.trace)
    }

    fn broken(self) -> Option<Rule> {
        self.broken
    }

    fn store(self) -> StoreKind {
        self.store
    }

    fn flag(self) -> Option<&'static str> {
        self.looks_ahead.then_some("--looks-ahead")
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
    invariants: Invariants,
    violation: Option<Violation>,
    /// The snapshots that `Fault::Restore` has taken of the store, by the number of the fault.
    snapshots: BTreeMap<usize, Box<Replica>>,
    /// When etcd has gone back in time, and the index that the lock had then.
    setbacks: Vec<(Duration, Option<u64>)>,
    /// The hosts on the last list of voters that was deleted together with the lock.
    lost_voters: Vec<usize>,
    /// The host that each fault has hit, by the number of the fault.
    victims: Vec<usize>,
    /// The last number that was given to a session, a process or a service.
    numbers: u64,
    /// The host that last got the address.
    last_holder: Option<usize>,
    /// How many leaders' sessions were ended by another host that no longer heard them.
    deposes: u32,
    /// The leader whose daemon was killed or frozen by the only fault of the schedule, until
    /// another host has taken over.
    vacated: Option<LostLeader>,
    /// The leader that has to stay so, because the only fault is a short pause.
    rides_out: Option<usize>,
    /// The lists of voters that are in force, or can still be carried out.
    lists: Vec<SentList>,
    /// The numbers of all direct lists that were sent.
    direct_lists: std::collections::BTreeSet<vip_core::election::voters::ListNumber>,
    overdue: Overdue,
    tally: Tally,
    trace: Trace,
}

/// A host, its kernel and its daemon.
#[derive(Debug)]
struct Host {
    plan: HostPlan,
    clock: Clock,
    kernel: Kernel,
    process: Option<Process>,
    /// Until when another program changes the rules of nftables. Nobody else can do so meanwhile.
    nftables_busy_until: Duration,
    /// The note in the runtime directory, with the host's boot number and settings at the time of
    /// writing.
    note: Option<(SessionRecord, u32, HostPlan)>,
    boot: u32,
    /// What a process that is about to start has proven of the lock, and the boot in which it did so.
    proven: Option<(LockProof, u32)>,
    /// The secret in the runtime directory, by its number, and the boot in which it was written.
    secret: Option<(u64, u32)>,
    /// `full` counts the active faults that keep the runtime directory from being written.
    /// `read_only` counts those of them that also keep files from being removed.
    full: u32,
    read_only: u32,
    check: Check,
    /// When it last vouched for a leader.
    vouched: Duration,
    /// When the request was sent whose answer has last given it a lease.
    granted: Duration,
    /// From when its last lease counts, and when it ends.
    lease: (Duration, Duration),
    /// The longest lock-delay that the host's last daemon knew of: its own, and those that Consul
    /// has reported for other holders.
    told: Duration,
    /// How many active faults keep the host without power.
    off: u32,
    /// How many active faults make the host unfit to lead.
    unfit: u32,
    /// When the host was drained, if it still is.
    drained: Option<Duration>,
    /// When its daemon was last killed or frozen.
    gone: Duration,
    /// When its daemon last sent a request that passes its liveness check.
    fed: Duration,
    /// The member of etcd that its daemon asks.
    member: usize,
}

/// A host's Consul agent. On the first [`SERVERS`] hosts, the agent is a server. With etcd, these
/// nodes are its members, and the others are not used.
#[derive(Debug, Default)]
struct Node {
    down: u32,
    frozen: u32,
    /// Requests that arrived while it was frozen.
    held: Vec<Rc<Request>>,
    /// Whether Consul's catalog shows the node as alive; `None` where it shows nothing. `gossip`
    /// and `gossiping` belong to the next update: its number, and whether it is on its way.
    alive: Option<bool>,
    gossip: u64,
    gossiping: bool,
    /// The service that the host's daemon has registered. `told` says whether the agent has
    /// reported it to the catalog.
    service: Option<Service>,
    told: bool,
}

impl<'a> World<'a> {
    fn new(schedule: &'a Schedule, game: RunOptions, trace: Trace) -> Self {
        let hosts: Vec<Host> = schedule
            .hosts
            .iter()
            .enumerate()
            .map(|(host, plan)| Host {
                plan: *plan,
                clock: Clock::new(Duration::ZERO, plan.clock_reads, plan.drift_ppm),
                kernel: Kernel::default(),
                process: None,
                nftables_busy_until: Duration::ZERO,
                note: None,
                proven: None,
                secret: None,
                boot: 0,
                full: 0,
                read_only: 0,
                check: Check::default(),
                vouched: Duration::ZERO,
                granted: Duration::ZERO,
                lease: (Duration::ZERO, Duration::ZERO),
                told: plan.lock_delay,
                off: 0,
                unfit: 0,
                drained: None,
                gone: Duration::ZERO,
                fed: Duration::ZERO,
                member: (schedule.seed as usize).wrapping_mul(host + 1) % SERVERS,
            })
            .collect();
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
            invariants: Invariants::new(hosts.len(), schedule.unlisted_wait()),
            hosts,
            cluster: Cluster::new(schedule.store, &clocks),
            network: if schedule.is_alone() || schedule.is_shipped {
                Network::calm()
            } else {
                Network::default()
            },
            violation: None,
            snapshots: BTreeMap::new(),
            setbacks: Vec::new(),
            lost_voters: Vec::new(),
            victims: vec![0; schedule.faults.len()],
            numbers: 0,
            last_holder: None,
            deposes: 0,
            vacated: None,
            rides_out: None,
            lists: Vec::new(),
            direct_lists: Default::default(),
            overdue: Overdue::default(),
            tally: Tally::default(),
            trace,
        }
    }

    fn begin(&mut self) {
        self.found_cluster();
        for host in 0..self.hosts.len() {
            self.at(self.hosts[host].plan.starts, Event::Start { host });
        }
        for (number, timed) in self.schedule.faults.iter().enumerate() {
            self.at(timed.at, Event::Strike(number));
            self.at(timed.until, Event::Mend(number));
        }
        self.at(self.schedule.healed(), Event::Healed);
        if self.schedule.is_shipped {
            self.poll();
        }
    }

    fn play(&mut self) -> Option<(Duration, Violation)> {
        let healed = self.schedule.healed();
        let longest = self.schedule.longest_lock_delay();
        let bound = recovery_bound(longest, self.schedule.silence());
        let stays = longest + STAYS;
        self.at(
            healed + bound + stays + Duration::from_millis(1),
            Event::Nothing,
        );
        while let Some((at, event)) = self.coming.pop() {
            self.now = at;
            self.tally.events += 1;
            // The kernels have been in this state since the previous event.
            self.look();
            self.see_whether_taken_over();
            if self.violation.is_none() {
                self.happen(event);
            }
            if let Some(violation) = self.heeded() {
                return Some((at, violation));
            }
            if at > healed + stays
                && self.overdue.is_empty()
                && let Some(since) = self.leader_since()
                && at > since.max(healed) + stays
            {
                let recovery = since.saturating_sub(healed);
                self.tally.longest_recovery = self.tally.longest_recovery.max(recovery);
                if recovery > bound {
                    self.violation = Some(Violation::NoLeader(recovery));
                }
                return self.heeded().map(|violation| (at, violation));
            }
            if at > healed + bound + stays {
                self.violation = Some(Violation::NoLeader(at.saturating_sub(healed)));
                return self.heeded().map(|violation| (at, violation));
            }
        }
        None
    }

    /// Takes the violation that was seen last, and returns it if it counts.
    fn heeded(&mut self) -> Option<Violation> {
        let seen = self.violation.take()?;
        let counts = match self.game.counted_violations {
            CountedViolations::All => true,
            CountedViolations::Overlap => matches!(seen, Violation::TwoHolders(..)),
        };
        counts.then_some(seen)
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Arrive(request) => self.arrive(request),
            Event::Commit(proposal) => self.commit(*proposal),
            Event::Apply { server, upto } => self.apply(server, upto),
            Event::WatchOver { server, request } => self.watch_over(server, &request),
            Event::Reply(request, result) => self.reply(&request, *result),
            Event::Timeout(request) => self.time_out(&request),
            Event::Ttl { server } => self.ttl(server),
            Event::Elect => self.elect(),
            Event::Gossip { node, number } => self.gossip(node, number),
            Event::AntiEntropy { node } => self.anti_entropy(node),
            Event::LivenessOver { node, number } => self.liveness_over(node, number),
            Event::Reap { node, number } => self.reap(node, number),
            Event::Hear {
                host,
                from,
                secret,
                sent,
                datagram,
            } => self.hear((from, host), secret, sent, datagram),
            Event::Vouched {
                host,
                by,
                question,
                voter,
            } => self.vouched(host, by, question, voter),
            Event::Answered {
                host,
                process,
                found,
            } => self.answered(host, process, found),
            Event::Probe { host, process } => self.probed(host, process),
            Event::Drive { host, process } => self.drive(host, process),
            Event::Look {
                host,
                process,
                turn,
            } => self.turn(host, process, turn),
            Event::Fence { host, process } => self.restore_fence(host, process),
            Event::Expire { host, token } => self.expire(host, token),
            Event::Start { host } => self.start(host),
            Event::TooLong { host, process } => self.too_long(host, process),
            Event::Strike(number) => self.strike(number),
            Event::Mend(number) => self.mend(number),
            Event::Healed => self.healed(),
            Event::Poll => self.poll(),
            Event::Tidy => self.tidy(),
            Event::Nothing => {}
        }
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

    /// Draws how long a task that is ready to run waits until it runs, or a netlink request until
    /// it is answered.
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
