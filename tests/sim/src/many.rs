//! Pure: several groups in one process of each host. The simulation runs the shipped machines, one
//! for each group. Their calls go through the shipped
//! [`Sharing`](vip_core::sharing::Sharing) of their process to the model of one
//! server.
//!
//! The simulation in [`world`](crate::world) covers what concerns a single group: the cluster of servers,
//! kernels, witnesses and liveness checks. Here, there is a single server whose messages
//! are late, lost and duplicated, and a host has an address for as long as its lease allows. This
//! must always be true:
//!
//! - Two hosts never have the address of one group at the same time.
//! - No lease ends later than the lock-delay after the true sending time of the last request that
//!   proved it, or of the newest question that another host has answered by vouching.
//! - No session leads a group after it has sent a release or a handover of that group's lock.
//! - After the last fault, every group has a leader again within [`recovery_bound`], and it stays
//!   the leader.
//! - If something happens to only one group, no other group loses its leader.
//! - In the end, each live session is used by a group, and each key and each candidate entry is
//!   locked by a session that its group uses. A process never knows more live sessions than it has
//!   groups, plus one.
//! - A process has no more than fifteen requests under way, plus sixteen that are overdue.

mod driver;
mod event;
mod invariants;
mod peers;
mod process;
mod requests;
mod schedule;
mod strikes;

use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;
use vip_core::election::note::SessionRecord;
use vip_core::election::rules::Rule;
use vip_core::election::session::SessionId;
use vip_store::access::StoreKind;
use vip_store::entries;
use vip_store::etcd::lock::LockNames;

use self::event::{Event, ProcessEvent};
use self::invariants::Observer;
pub use self::invariants::Violation;
use self::process::Process;
use self::requests::Watch;
pub use self::schedule::{Fault, Schedule, Timed};
use crate::agenda::Agenda;
use crate::clock::Clock;
use crate::network::{LATEST, Network};
use crate::replica::Replica;
use crate::request;
use crate::schedule::{TTL, UNLISTED_WAIT};
use crate::simulation::{Ended, Simulation};
use crate::store::Timers;
use crate::tally::Tally;
use crate::trace::Trace;

/// How long a leader must have led to count as stable.
const STAYS: Duration = Duration::from_secs(5);

/// How often the simulation checks who leads.
const LOOK: Duration = Duration::from_millis(250);

/// How long after the last fault every session that nobody renews has ended, even if it was created
/// late.
const SETTLED: Duration = Duration::from_secs(2 * 10 + 8 + 3);

/// Returns how long after the last fault every group must have a leader at the latest. In this
/// time, a session that nobody renews ends, the last request arrives, and the lock-delay and a
/// standby's own wait pass. If the voters of the last leader cannot lead, the others wait for longer.
pub fn recovery_bound(schedule: &Schedule) -> Duration {
    let unlisted = match schedule.vouches {
        true => UNLISTED_WAIT,
        false => Duration::ZERO,
    };
    2 * TTL + LATEST + 2 * schedule.lock_delay + unlisted + Duration::from_secs(5)
}

/// What is simulated: the daemon as it is, or with one of its rules broken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunOptions {
    /// The store.
    pub store: StoreKind,
    /// The broken rule, if any: one of [`Rule::SHARED`].
    pub broken: Option<Rule>,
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
        let mut world = World::new(schedule, self.broken, trace);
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
        Some("--many")
    }
}

struct World<'a> {
    schedule: &'a Schedule,
    broken: Option<Rule>,
    now: Duration,
    coming: Agenda<Event>,
    draw: Rng,
    hosts: Vec<Host>,
    network: Network,
    store: Replica,
    timers: Timers,
    ttl_at: Option<Duration>,
    watches: Vec<Rc<Watch>>,
    observer: Observer,
    violation: Option<Violation>,
    /// The host that each fault has hit, by the number of the fault.
    victims: Vec<usize>,
    /// The last number that was given to a session, a process or a group of a process.
    numbers: u64,
    tally: Tally,
    trace: Trace,
}

/// A host. Faults that can overlap are counted, for each group if they concern a single one.
#[derive(Debug)]
struct Host {
    clock: Clock,
    process: Option<Process>,
    notes: Vec<SessionRecord>,
    no_notes: u32,
    /// How many active faults have removed each group from the configuration.
    out: Vec<u32>,
    unfit: Vec<u32>,
    /// How many active faults make the check of each session class critical.
    critical: [u32; 2],
}

/// Returns the trigger key of a group.
fn key(group: usize) -> String {
    format!("service/g{group}/leader")
}

impl<'a> World<'a> {
    fn new(schedule: &'a Schedule, broken: Option<Rule>, trace: Trace) -> Self {
        let groups = schedule.session_classes.len();
        let host = |(drift, _): &(i64, Duration)| Host {
            clock: Clock::new(Duration::ZERO, Duration::from_secs(100), *drift),
            process: None,
            notes: vec![SessionRecord::Nothing; groups],
            no_notes: 0,
            out: vec![0; groups],
            unfit: vec![0; groups],
            critical: [0; 2],
        };
        Self {
            schedule,
            broken,
            now: Duration::ZERO,
            coming: Agenda::new(),
            draw: Rng::with_seed(schedule.seed ^ 0x5eed_5eed_5eed_5eed),
            hosts: schedule.hosts.iter().map(host).collect(),
            network: if schedule.alone.is_some() {
                Network::calm()
            } else {
                Network::default()
            },
            store: Replica::new(schedule.store),
            timers: Timers::default(),
            ttl_at: None,
            watches: Vec::new(),
            observer: Observer::default(),
            violation: None,
            victims: vec![0; schedule.faults.len()],
            numbers: 0,
            tally: Tally::default(),
            trace,
        }
    }

    fn play(&mut self) -> Option<(Duration, Violation)> {
        self.found();
        for host in 0..self.hosts.len() {
            self.at(self.schedule.hosts[host].1, Event::Start(host));
        }
        for (number, timed) in self.schedule.faults.iter().enumerate() {
            self.at(timed.at, Event::Strike(number));
            self.at(timed.until, Event::Mend(number));
        }
        self.at(self.schedule.healed(), Event::Healed);
        while let Some((at, event)) = self.coming.pop() {
            self.now = at;
            self.tally.events += 1;
            let ends = matches!(event, Event::Look) && self.looks();
            self.happen(event);
            if let Some(violation) = self.violation.take() {
                return Some((at, violation));
            }
            if ends {
                return None;
            }
        }
        None
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Arrive(request) => self.arrive(request),
            Event::Watch(watch) => self.watched(watch),
            Event::WatchOver(watch) => self.watch_over(&watch),
            Event::Ttl => self.ttl(),
            Event::To {
                host,
                process,
                what,
            } => self.happens_to(host, process, what),
            Event::Start(host) => self.start(host),
            Event::Reload(host) => self.reload(host),
            Event::Strike(number) => self.strike(number),
            Event::Mend(number) => self.mend(number),
            Event::Healed => self.healed(),
            Event::Look => self.after(LOOK, Event::Look),
        }
    }

    /// Checks who leads each group, and returns whether the simulation is over.
    fn looks(&mut self) -> bool {
        let groups = self.schedule.session_classes.len();
        self.observer.look(self.now, groups);
        let (healed, bound) = (self.schedule.healed(), recovery_bound(self.schedule));
        let mut latest = healed;
        for group in 0..groups {
            let since = self.observer.led_since(group);
            let stays = since.filter(|since| self.now >= *since + STAYS);
            match stays {
                Some(since) => latest = latest.max(since),
                None if self.now > healed + bound + STAYS => {
                    let since = self.now.saturating_sub(healed);
                    self.violation = Some(Violation::NoLeader(group, since));
                    return true;
                }
                None => return false,
            }
        }
        if self.now < healed + SETTLED {
            return false;
        }
        let recovery = latest.saturating_sub(healed);
        self.tally.longest_recovery = self.tally.longest_recovery.max(recovery);
        self.violation = self.left_over();
        true
    }

    /// Returns a violation if the store has a session or a lock that no group uses.
    fn left_over(&mut self) -> Option<Violation> {
        let mut used: Vec<(usize, usize, SessionId)> = Vec::new();
        for (host, it) in self.hosts.iter().enumerate() {
            let members = it.process.iter().flat_map(|process| &process.members);
            let sessions =
                members.filter_map(|(group, member)| Some((host, *group, member.session()?)));
            used.extend(sessions);
        }
        let mut sessions = 0;
        for id in &self.store.sessions() {
            sessions += 1;
            if !used.iter().any(|(_, _, used)| used == id) {
                return Some(Violation::Idle(id.clone()));
            }
            for locked in self.store.held_by(id) {
                let uses = |(host, group, used): &(usize, usize, SessionId)| {
                    let entry = entries::candidate_key(&key(*group), &request::value(*host));
                    let names = LockNames::of(&key(*group));
                    used == id && [names.trigger, names.lock, entry].contains(&locked)
                };
                if !used.iter().any(uses) {
                    return Some(Violation::LockedForNobody(locked));
                }
            }
        }
        for _ in 0..used.len() {
            self.tally.saw("in the end: groups");
        }
        for _ in 0..sessions {
            self.tally.saw("in the end: sessions");
        }
        None
    }

    /// Checks that a group that has lost its leader is the one that the faults hit.
    fn see_whose_fault(&mut self, host: usize, group: usize) {
        if let Some(alone) = self.schedule.alone
            && group != alone
            && self.now >= self.schedule.begins()
        {
            self.violation = Some(Violation::EndsAnother(group, host));
        }
    }

    fn at(&mut self, at: Duration, event: Event) {
        self.coming.push(at, event);
    }

    fn after(&mut self, pause: Duration, event: Event) {
        self.at(self.now + pause, event);
    }

    /// Schedules something that happens to the current process of a host.
    fn later(&mut self, pause: Duration, host: usize, what: ProcessEvent) {
        if let Some(process) = &self.hosts[host].process {
            let process = process.number;
            self.to(pause, host, process, what);
        }
    }

    fn to(&mut self, pause: Duration, host: usize, process: u64, what: ProcessEvent) {
        let event = Event::To {
            host,
            process,
            what,
        };
        self.after(pause, event);
    }

    /// Draws how long a task that is ready to run waits until it runs.
    fn nap(&mut self) -> Duration {
        Duration::from_micros(match self.draw.u8(..16) {
            0 => self.draw.u64(1_000..30_000),
            _ => self.draw.u64(15..800),
        })
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }
}
