//! Pure: runs one schedule of followers, and checks the invariants after each event.

mod follower;

use std::time::Duration;

use fastrand::Rng;
use vip_core::follow::{self, Rule, Source};

use self::follower::{Process, Request};
use super::patroni::{Cluster, Reach};
use super::schedule::{Fault, SETTLED, Schedule, time};
use super::{HOSTS, Violation};
use crate::agenda::Agenda;
use crate::clock::Clock;
use crate::kernel::Kernel;
use crate::simulation::Ended;
use crate::tally::Tally;
use crate::trace::{Trace, Who};

/// How long after the last fault the leader has the address: a ttl, a lock-delay, and what runs beside them.
const RECOVERY: Duration = Duration::from_secs(24);

/// How long after Patroni's new leader says so it has the address, if nothing goes wrong. Where Patroni is asked, the last
/// holder needs one read to notice.
const fn handover(source: Source) -> Duration {
    Duration::from_millis(if matches!(source, Source::Key) {
        100
    } else {
        400
    })
}

#[derive(Debug)]
enum Event {
    Strike(usize),
    Heal(Fault, usize),
    Loop {
        host: usize,
        repeats: bool,
    },
    /// A request arrives where it is answered.
    Arrive(Request),
    /// Something reaches the process with this number, or whichever runs.
    Deliver(usize, Option<u64>, follow::Event),
    /// The driver or the VIP task is due, unless it has been planned anew.
    Driver(usize, u64),
    Task(usize, u64),
    Expire(usize, u64),
    Check(Violation),
}

struct Host {
    clock: Clock,
    kernel: Kernel,
    process: Option<Process>,
    /// How many faults of each kind are under way.
    faults: [u32; Fault::ALL.len()],
}

struct World<'a> {
    schedule: &'a Schedule,
    broken: Option<Rule>,
    now: Duration,
    agenda: Agenda<Event>,
    draw: Rng,
    hosts: [Host; HOSTS],
    cluster: Cluster,
    /// The last number of a process, or of a plan.
    numbers: u64,
    tally: Tally,
    trace: Trace,
}

pub(super) fn run(schedule: &Schedule, broken: Option<Rule>, trace: Trace) -> Ended<Violation> {
    let mut draw = Rng::with_seed(!schedule.seed);
    let hosts = [(); HOSTS].map(|()| Host {
        clock: Clock::new(
            Duration::ZERO,
            Duration::from_secs(draw.u64(10..1000)),
            draw.i64(-4000..4000),
        ),
        kernel: Kernel::default(),
        process: None,
        faults: Default::default(),
    });
    let mut world = World {
        schedule,
        broken,
        now: Duration::ZERO,
        agenda: Agenda::new(),
        draw,
        hosts,
        cluster: Cluster::default(),
        numbers: 0,
        tally: Tally::default(),
        trace,
    };
    let violation = world.run();
    Ended::new(
        world.now,
        violation.map(|it| (world.now, it)),
        world.tally,
        world.trace,
    )
}

impl World<'_> {
    fn run(&mut self) -> Option<Violation> {
        let strikes = &self.schedule.strikes;
        let end = strikes
            .iter()
            .map(|it| it.at + it.lasts)
            .fold(SETTLED, Duration::max)
            + RECOVERY;
        self.agenda.push(end, Event::Check(Violation::NoHolder));
        for (number, strike) in strikes.iter().enumerate() {
            self.agenda.push(strike.at, Event::Strike(number));
        }
        for host in 0..HOSTS {
            self.after(
                &[100],
                Event::Loop {
                    host,
                    repeats: true,
                },
            );
            self.start(host);
        }
        while self.now < end {
            let (at, event) = self.agenda.pop()?;
            self.now = at;
            self.tally.events += 1;
            if let Some(violation) = self.handle(event).or_else(|| self.check()) {
                return Some(violation);
            }
        }
        None
    }

    fn handle(&mut self, event: Event) -> Option<Violation> {
        let key = self.cluster.key.map(|it| it.host);
        match event {
            Event::Strike(number) => self.strike(number),
            Event::Heal(fault, host) => self.heal(fault, host),
            Event::Loop { host, repeats } => self.run_loop(host, repeats),
            Event::Arrive(request) => self.answer(request),
            Event::Deliver(host, process, event) => self.deliver(host, process, event),
            Event::Driver(host, plan) => self.wake_driver(host, plan),
            Event::Task(host, plan) => self.run_task(host, plan),
            Event::Expire(host, token) => {
                if self.hosts[host].kernel.expire(token) {
                    self.tally.saw("addresses ended by the kernel");
                    self.plan_task(host, Duration::ZERO);
                }
            }
            Event::Check(violation) => {
                return Some(violation).filter(|_| !self.has_address(self.cluster.leader));
            }
        }
        if key != self.cluster.key.map(|it| it.host) {
            self.key_changed();
        }
        None
    }

    fn check(&self) -> Option<Violation> {
        let has_lease = |host: usize| {
            let Host { clock, process, .. } = &self.hosts[host];
            let lease = process.as_ref().and_then(|it| it.machine.lease());
            self.has_address(host) || lease.is_some_and(|it| it.is_live(clock.read(self.now)))
        };
        let mut hosts = (0..HOSTS).filter(|host| has_lease(*host));
        match (hosts.next(), hosts.next()) {
            (Some(one), Some(other)) if self.has_address(one) && self.has_address(other) => {
                Some(Violation::TwoHolders(one, other))
            }
            (Some(one), Some(other)) => Some(Violation::TwoLeases(one, other)),
            _ if self.must_stay() && !self.has_address(self.cluster.leader) => Some(Violation::Gap),
            (_, _) => None,
        }
    }

    /// Returns whether nothing has happened so far that may cost the primary its address.
    fn must_stay(&self) -> bool {
        let is_borne = match self.schedule.only() {
            Some(Fault::StoreSilent) => self.schedule.failsafe && self.is_on(Fault::StoreSilent),
            Some(Fault::Pause | Fault::DatagramsLost | Fault::DatagramsLate) => true,
            Some(_) | None => false,
        };
        self.now >= SETTLED
            && (is_borne
                || self
                    .schedule
                    .strikes
                    .first()
                    .is_none_or(|it| self.now < it.at))
    }

    fn strike(&mut self, number: usize) {
        let strike = self.schedule.strikes[number];
        let (fault, leader) = (strike.fault, self.cluster.leader);
        let host = (leader + strike.victim) % HOSTS;
        self.trace.say(self.now, Who::Fate, || {
            format!("{}, host{host}", fault.name())
        });
        self.tally.fault(fault.name());
        self.hosts[host].faults[fault as usize] += 1;
        self.agenda
            .push(self.now + strike.lasts, Event::Heal(fault, host));
        if fault == Fault::Switchover
            && self.patroni_runs(leader)
            && self.reaches_store(leader)
            && self.cluster.key.is_some()
        {
            self.cluster
                .switch_over(self.now, (leader + strike.victim.max(1)) % HOSTS);
        }
        if fault == Fault::KeyDeleted && !self.is_on(Fault::StoreSilent) {
            self.cluster.key = None;
        }
        if matches!(fault, Fault::PatroniKilled | Fault::HostDown) {
            self.cluster.kill(host, fault == Fault::HostDown);
        }
        if matches!(fault, Fault::FollowerKilled | Fault::HostDown) {
            self.hosts[host].process = None;
        }
        if fault == Fault::HostDown {
            self.hosts[host].kernel.remove();
        }
        if fault == Fault::FollowerStopped {
            self.deliver(host, None, follow::Event::Stop);
        }
        self.tell_settings(host);
    }

    fn heal(&mut self, fault: Fault, host: usize) {
        self.trace.say(self.now, Who::Fate, || {
            format!("over: {}, host{host}", fault.name())
        });
        self.hosts[host].faults[fault as usize] -= 1;
        if fault == Fault::FollowerFrozen {
            self.thaw(host);
        }
        self.start(host);
        self.tell_settings(host);
    }

    fn run_loop(&mut self, host: usize, repeats: bool) {
        if repeats {
            self.after(&[1000], Event::Loop { host, repeats });
        }
        if !self.is_on(Fault::StoreSilent) {
            self.cluster.expire(self.now);
        }
        if !self.patroni_runs(host) {
            return;
        }
        let reach = Reach {
            store: self.reaches_store(host),
            all_members: (0..HOSTS)
                .all(|other| self.patroni_runs(other) && self.reaches(host, other)),
            is_paused: self.is_on(Fault::Pause),
        };
        let said_yes = self.cluster.answer(self.now, host, false).says_yes();
        self.cluster.run_loop(self.now, host, reach, self.schedule);
        let is_new = !said_yes && self.cluster.answer(self.now, host, false).says_yes();
        if is_new && self.now > SETTLED && self.schedule.only() == Some(Fault::Switchover) {
            let at = self.now + handover(self.schedule.source);
            self.agenda
                .push(at, Event::Check(Violation::SlowSwitchover));
        }
    }

    /// Ends the watches of Patronis and followers. Each may be lost.
    fn key_changed(&mut self) {
        let key = self.cluster.key;
        self.trace.say(self.now, Who::Store, || format!("{key:?}"));
        self.tally.saw("changes of the key");
        let is_calm = self.schedule.only().is_some();
        for host in 0..HOSTS {
            if is_calm || self.draw.u8(..4) > 0 {
                self.after(
                    &[5, 100],
                    Event::Loop {
                        host,
                        repeats: false,
                    },
                );
            }
            if self.schedule.source == Source::Key
                && self.reaches_store(host)
                && (is_calm || self.draw.u8(..8) > 0)
            {
                self.after(&[5], Event::Deliver(host, None, follow::Event::Hint));
            }
        }
    }

    fn after(&mut self, limits: &[u64], event: Event) {
        let at = self.now + time(&mut self.draw, limits);
        self.agenda.push(at, event);
    }

    fn has(&self, host: usize, fault: Fault) -> bool {
        self.hosts[host].faults[fault as usize] > 0
    }

    fn is_on(&self, fault: Fault) -> bool {
        (0..HOSTS).any(|host| self.has(host, fault))
    }

    fn has_address(&self, host: usize) -> bool {
        self.hosts[host].kernel.answers_since(self.now).is_some()
    }

    fn patroni_runs(&self, host: usize) -> bool {
        ![Fault::HostDown, Fault::PatroniKilled, Fault::PatroniFrozen]
            .iter()
            .any(|it| self.has(host, *it))
    }

    fn reaches(&self, host: usize, other: usize) -> bool {
        host == other || !self.has(host, Fault::CutOff) && !self.has(other, Fault::CutOff)
    }

    fn reaches_store(&self, host: usize) -> bool {
        !self.is_on(Fault::StoreSilent)
            && !self.has(host, Fault::CutOff)
            && !self.has(host, Fault::CutFromStore)
    }
}
