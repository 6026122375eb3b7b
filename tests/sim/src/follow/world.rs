//! Pure: runs one schedule of followers, and checks the invariants after each event.

mod excuse;
mod follower;
mod members;
mod requests;
mod task;

use std::time::Duration;

use fastrand::Rng;
use vip_core::follow::{self, Source};

use self::excuse::{Causes, LATELY};
use self::follower::Process;
use self::members::{List, Memory};
use self::requests::Request;
use super::patroni::{Cluster, Reach};
use super::schedule::{Fault, LOOP_WAIT, SETTLED, Schedule, time};
use super::story::Goal;
use super::{HOSTS, RunOptions, Violation};
use crate::agenda::Agenda;
use crate::clock::Clock;
use crate::kernel::{self, Kernel};
use crate::simulation::Ended;
use crate::tally::Tally;
use crate::trace::{Trace, Who};

/// How soon after the last fault the leader must have the VIP: one `ttl`, one lock-delay, and a
/// margin.
const RECOVERY: Duration = Duration::from_secs(24);

/// How soon the successor of a dead host must have the VIP after Patroni has elected it.
const FAILOVER: Duration = Duration::from_millis(1300);

/// How soon the successor must have the VIP after Patroni has elected it, if the old host shut down
/// cleanly.
const AFTER_SHUTDOWN: Duration = Duration::from_millis(4300);

/// How soon after a fault a primary without a leader key must have the VIP again: one read at a
/// standby's pace, and one wait.
const RETURN: Duration = Duration::from_secs(7);

/// How soon after a fault the primary must have the VIP again if the store is slow: one wait, with
/// a response before and after it.
const SLOW_RETURN: Duration = Duration::from_secs(10);

/// For how long after a change of the leader key a stale read may return the old state. This is
/// longer than most waits.
const STALE_READ_WINDOW: Duration = Duration::from_secs(5);

/// Returns how soon the new leader must have the VIP after its Patroni returns 200, absent other
/// faults. If followers poll Patroni, the old holder needs one more read to notice.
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
    /// A request arrives at the store or at a Patroni API.
    Arrive(Request),
    /// Delivers an event to a host's process with this number, or with `None` to whichever is
    /// running.
    Deliver(usize, Option<u64>, follow::Event),
    /// Wakes a host's driver or VIP task, unless the wake-up with this id has been superseded.
    Driver(usize, u64),
    Task(usize, u64),
    Expire(usize, u64),
    Check(Violation),
    /// `ReadList` starts a follower's read of the member list, if one is due. `Listed` delivers the
    /// result to the process with this number.
    ReadList(usize),
    Listed(usize, u64, Option<List>),
}

struct Host {
    clock: Clock,
    kernel: Kernel,
    /// The netlink request that is waiting for the rtnl lock. The kernel carries it out even if the
    /// process has died.
    blocked: Option<kernel::Request>,
    process: Option<Process>,
    memory: Option<Memory>,
    causes: [Causes; HOSTS],
    /// The number of active faults of each kind.
    faults: [u32; Fault::ALL.len()],
}

struct World<'a> {
    schedule: &'a Schedule,
    options: RunOptions,
    now: Duration,
    agenda: Agenda<Event>,
    draw: Rng,
    hosts: [Host; HOSTS],
    cluster: Cluster,
    /// The last unique id that was given to a process or a scheduled wake-up.
    numbers: u64,
    /// The last host that was the only one with a lease.
    holder: usize,
    /// Until when a split brain is treated as a continuation of the last excused one.
    excused_until: Duration,
    tally: Tally,
    trace: Trace,
}

pub(super) fn run(schedule: &Schedule, options: RunOptions, trace: Trace) -> Ended<Violation> {
    let mut draw = Rng::with_seed(!schedule.seed);
    let hosts = [(); HOSTS].map(|()| Host {
        memory: None,
        causes: Default::default(),
        clock: Clock::new(
            Duration::ZERO,
            Duration::from_secs(draw.u64(10..1000)),
            draw.i64(-4000..4000),
        ),
        kernel: Kernel::default(),
        blocked: None,
        process: None,
        faults: Default::default(),
    });
    let mut world = World {
        schedule,
        options,
        now: Duration::ZERO,
        agenda: Agenda::new(),
        draw,
        hosts,
        cluster: Cluster::default(),
        numbers: 0,
        holder: 0,
        excused_until: Duration::ZERO,
        tally: Tally::default(),
        trace,
    };
    let violation = world.run();
    Ended::new(
        world.now,
        violation.map(|violation| (world.now, violation)),
        world.tally,
        world.trace,
    )
}

impl World<'_> {
    fn run(&mut self) -> Option<Violation> {
        let strikes = &self.schedule.strikes;
        let end = strikes
            .iter()
            .map(|strike| strike.at + strike.lasts)
            .fold(SETTLED, Duration::max)
            + RECOVERY;
        self.agenda.push(end, Event::Check(Violation::NoHolder));
        for (number, strike) in strikes.iter().enumerate() {
            self.agenda.push(strike.at, Event::Strike(number));
        }
        for (goal, within) in [(Goal::Returns, RETURN), (Goal::ReturnsSlowly, SLOW_RETURN)] {
            if let Some(last) = strikes.last().filter(|_| self.schedule.goal == Some(goal)) {
                self.agenda
                    .push(last.at + last.lasts + within, Event::Check(Violation::Gap));
            }
        }
        if self.schedule.goal.is_some() {
            self.tally.saw("ordinary bad days");
        }
        self.cluster.fail_over(0, Duration::from_secs(1));
        for host in 0..self.schedule.members {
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
        let key = self.cluster.key;
        let may_be_cause = matches!(
            event,
            Event::Strike(_) | Event::Heal(..) | Event::Loop { .. }
        );
        match event {
            Event::ReadList(host) => self.read_list(host),
            Event::Listed(host, process, list) => self.finish_list_read(host, process, list),
            Event::Strike(number) => self.strike(number),
            Event::Heal(fault, host) => self.heal(fault, host),
            Event::Loop { host, repeats } => self.run_loop(host, repeats),
            Event::Arrive(request) => self.answer(request),
            Event::Deliver(host, process, event) => self.deliver(host, process, event),
            Event::Driver(host, plan) => self.wake_driver(host, plan),
            Event::Task(host, plan) => return self.run_task(host, plan),
            Event::Expire(host, token) => {
                if self.hosts[host].kernel.expire(token) {
                    self.tally.saw("addresses ended by the kernel");
                    self.plan_task(host, Duration::ZERO);
                }
            }
            Event::Check(violation) => {
                let is_right = |host| self.has_address(host) == (host == self.cluster.leader);
                return Some(violation).filter(|_| !(0..HOSTS).all(is_right));
            }
        }
        if may_be_cause {
            self.record_causes();
        }
        if key.map(|key| key.host) != self.cluster.key.map(|key| key.host) {
            (self.cluster.old_key, self.cluster.old_until) = (key, self.now + STALE_READ_WINDOW);
            self.key_changed();
        }
        None
    }

    fn check(&mut self) -> Option<Violation> {
        let has_lease = |host: usize| {
            let Host { clock, process, .. } = &self.hosts[host];
            let lease = process.as_ref().and_then(|process| process.machine.lease());
            self.has_address(host) || lease.is_some_and(|lease| lease.is_live(clock.read(self.now)))
        };
        let mut hosts = (0..HOSTS).filter(|host| has_lease(*host));
        match (hosts.next(), hosts.next()) {
            (Some(one), Some(other)) => return self.overlap(one, other),
            (one, _) => self.holder = one.unwrap_or(self.holder),
        }
        (self.must_stay() && !self.has_address(self.cluster.leader)).then_some(Violation::Gap)
    }

    fn overlap(&mut self, one: usize, other: usize) -> Option<Violation> {
        if self.excused_until <= self.now {
            let (old, new) = if other == self.holder {
                (other, one)
            } else {
                (one, other)
            };
            let Some(excuse) = self.excuse(old, new) else {
                return Some(match self.has_address(one) && self.has_address(other) {
                    true => Violation::TwoHolders(one, other),
                    false => Violation::TwoLeases(one, other),
                });
            };
            self.trace
                .log(self.now, Who::Fate, || format!("excused: {excuse:?}"));
            *self.tally.excused.entry(excuse).or_default() += 1;
        }
        self.excused_until = self.now + LATELY;
        None
    }

    /// Returns whether the primary must have the VIP now, because no fault so far justifies losing
    /// it.
    fn must_stay(&self) -> bool {
        let is_borne = match self.schedule.only() {
            _ if self.schedule.goal == Some(Goal::Stays) => true,
            _ if self.schedule.goal == Some(Goal::StaysInFailsafe) => {
                self.is_on(Fault::StoreSilent)
            }
            Some(Fault::StoreSilent) => self.schedule.failsafe && self.is_on(Fault::StoreSilent),
            Some(Fault::Pause | Fault::DatagramsLost | Fault::DatagramsLate) => true,
            Some(Fault::RtnlHeld | Fault::NftablesHeld) => true,
            Some(_) | None => false,
        };
        self.now >= SETTLED
            && (is_borne
                || self
                    .schedule
                    .strikes
                    .first()
                    .is_none_or(|strike| self.now < strike.at))
    }

    fn strike(&mut self, number: usize) {
        let strike = self.schedule.strikes[number];
        let (fault, leader) = (strike.fault, self.cluster.leader);
        let members = self.schedule.members;
        let host = (leader * usize::from(strike.is_relative) + strike.victim) % members;
        self.trace.log(self.now, Who::Fate, || {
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
                .switch_over(self.now, (host + usize::from(host == leader)) % members);
        }
        if fault == Fault::LoopStalls && self.patroni_runs(host) {
            self.cluster.glimpse(self.now, host);
        }
        if fault == Fault::Failover {
            self.cluster.fail_over(host, self.now + strike.lasts);
        }
        if fault == Fault::StoreRestored {
            self.cluster.restore(
                self.draw.usize(..3),
                self.now + strike.lasts + self.schedule.ttl,
            );
        }
        if matches!(fault, Fault::Upgrade | Fault::UpgradeWithoutMemory) {
            self.hosts[host].process = None;
        }
        if matches!(fault, Fault::HostDown | Fault::UpgradeWithoutMemory) {
            self.hosts[host].memory = None;
        }
        if fault == Fault::KeyDeleted && self.store_runs() {
            self.cluster.key = None;
        }
        if matches!(fault, Fault::PatroniKilled | Fault::HostDown) {
            self.cluster.kill(host, fault == Fault::HostDown);
        }
        if matches!(fault, Fault::FollowerKilled | Fault::HostDown) {
            self.hosts[host].process = None;
        }
        if fault == Fault::HostDown {
            self.hosts[host].blocked = None;
            self.hosts[host].kernel.remove();
        }
        if fault == Fault::RtnlHeld {
            self.hosts[host].kernel.hold_rtnl();
        }
        if fault == Fault::FollowerStopped {
            self.deliver(host, None, follow::Event::Stop);
        }
        self.send_settings(host);
    }

    fn heal(&mut self, fault: Fault, host: usize) {
        self.trace.log(self.now, Who::Fate, || {
            format!("over: {}, host{host}", fault.name())
        });
        self.hosts[host].faults[fault as usize] -= 1;
        if fault == Fault::RtnlHeld && !self.has(host, fault) {
            self.free_rtnl(host);
        }
        if matches!(fault, Fault::RtnlHeld | Fault::NftablesHeld) {
            self.plan_task(host, Duration::ZERO);
        }
        // A restore restarts every store member, so no stale reads remain.
        if fault == Fault::StoreRestored {
            self.cluster.old_until = Duration::ZERO;
        }
        if fault == Fault::FollowerFrozen {
            self.thaw(host);
        }
        self.start(host);
        self.send_settings(host);
    }

    fn run_loop(&mut self, host: usize, repeats: bool) {
        if repeats {
            self.after(&[LOOP_WAIT], Event::Loop { host, repeats });
        }
        if self.store_runs() {
            self.cluster.expire(self.now);
        }
        if !self.patroni_runs(host) || self.has(host, Fault::LoopStalls) {
            return;
        }
        let reach = Reach {
            store: self.reaches_store(host),
            all_members: (0..HOSTS)
                .filter(|other| self.cluster.listed()[*other])
                .all(|other| self.patroni_runs(other) && self.reaches(host, other)),
            is_paused: self.is_on(Fault::Pause),
        };
        let said_yes = self.cluster.answer(self.now, host).confirms_leader();
        self.cluster.run_loop(self.now, host, reach, self.schedule);
        let is_new = !said_yes && self.cluster.answer(self.now, host).confirms_leader();
        if !is_new || self.now <= SETTLED {
            return;
        }
        if matches!(self.schedule.goal, Some(Goal::Moves | Goal::IsHandedOver)) {
            self.agenda
                .push(self.now + FAILOVER, Event::Check(Violation::SlowFailover));
        }
        if self.schedule.goal == Some(Goal::MovesAfterLockDelay) {
            self.agenda.push(
                self.now + AFTER_SHUTDOWN,
                Event::Check(Violation::SlowFailover),
            );
        }
        if self.schedule.members > 1 && self.schedule.only() == Some(Fault::Switchover) {
            let at = self.now + handover(self.schedule.source);
            self.agenda
                .push(at, Event::Check(Violation::SlowSwitchover));
        }
    }

    /// Wakes the Patronis and followers that watch the leader key. Each notification may be lost.
    fn key_changed(&mut self) {
        let key = self.cluster.key;
        self.trace.log(self.now, Who::Store, || format!("{key:?}"));
        self.tally.saw("changes of the key");
        let is_calm = self.schedule.only().is_some() || self.schedule.goal.is_some();
        for host in 0..self.schedule.members {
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
                && self.follower_reaches_store(host)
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
            .any(|fault| self.has(host, *fault))
    }

    fn reaches(&self, host: usize, other: usize) -> bool {
        let is_cut = |host| {
            [Fault::CutOff, Fault::CutFromMembers, Fault::HostDown]
                .iter()
                .any(|fault| self.has(host, *fault))
        };
        host == other || !is_cut(host) && !is_cut(other)
    }

    fn store_runs(&self) -> bool {
        !self.is_on(Fault::StoreSilent) && !self.is_on(Fault::StoreRestored)
    }

    fn follower_reaches_store(&self, host: usize) -> bool {
        self.reaches_store(host) && !self.has(host, Fault::FollowerCutFromStore)
    }

    fn reaches_store(&self, host: usize) -> bool {
        self.store_runs() && !self.has(host, Fault::CutOff) && !self.has(host, Fault::CutFromStore)
    }
}
