//! Pure: the process of a follower: its driver, its requests and its VIP task.

use std::net::SocketAddr;
use std::time::Duration;

use vip_core::election::time::Timestamp;
use vip_core::follow::patroni::Answer;
use vip_core::follow::{self, Action, Asker, Machine, Position, Source, Terms};
use vip_core::vip::announce::Announcing;
use vip_core::vip::reconcile::{Next, Reconciler, Step};

use super::{Event, World};
use crate::follow::HOSTS;
use crate::follow::schedule::{Fault, time};
use crate::trace::Who;

/// How many looks and steps a pass of the VIP task may have.
const STEPS_PER_PASS: usize = 32;

pub(super) struct Process {
    number: u64,
    pub(super) machine: Machine,
    reconciler: Reconciler,
    /// The plans that count, and whether the VIP task is due at once.
    driver_plan: u64,
    task_plan: u64,
    task_is_due: bool,
    reported: Option<(u64, bool)>,
    /// What has come while the process was frozen.
    inbox: Vec<follow::Event>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    host: usize,
    process: u64,
    action: Action,
    sent: Timestamp,
    times_out: Duration,
}

impl World<'_> {
    /// Starts a follower, unless one runs or a fault keeps it down.
    pub(super) fn start(&mut self, host: usize) {
        let keeps_down = [
            Fault::HostDown,
            Fault::FollowerKilled,
            Fault::FollowerStopped,
        ];
        if self.hosts[host].process.is_some() || keeps_down.iter().any(|it| self.has(host, *it)) {
            return;
        }
        let terms = Terms {
            source: self.schedule.source,
            lock_delay: self.schedule.lock_delays[host],
            interval: Duration::MAX,
            is_managed: true,
            broken: self.broken,
        };
        let announcing = Announcing::of([192, 0, 2, 10].into());
        self.numbers += 1;
        self.hosts[host].process = Some(Process {
            number: self.numbers,
            machine: Machine::new(terms, self.draw.u128(..)),
            reconciler: Reconciler::new(announcing),
            driver_plan: 0,
            task_plan: 0,
            task_is_due: false,
            reported: None,
            inbox: Vec::new(),
        });
        self.tell_settings(host);
        self.plan_task(host, Duration::ZERO);
    }

    /// It is assumed that every follower has heard of the longest lock-delay.
    pub(super) fn tell_settings(&mut self, host: usize) {
        let longest = self
            .schedule
            .lock_delays
            .into_iter()
            .max()
            .unwrap_or_default();
        self.deliver(host, None, follow::Event::LockDelay(longest));
        self.deliver(
            host,
            None,
            follow::Event::Fit(!self.has(host, Fault::ProbeFails)),
        );
        for host in 0..HOSTS {
            self.deliver(host, None, follow::Event::Paused(self.is_on(Fault::Pause)));
        }
    }

    pub(super) fn thaw(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        let mut inbox = std::mem::take(&mut process.inbox);
        process.task_is_due = false;
        self.draw.shuffle(&mut inbox);
        for event in inbox.into_iter().chain([follow::Event::DeadlineReached]) {
            self.deliver(host, None, event);
        }
        self.tell_settings(host);
        self.plan_task(host, Duration::ZERO);
    }

    pub(super) fn wake_driver(&mut self, host: usize, plan: u64) {
        if self.hosts[host]
            .process
            .as_ref()
            .is_some_and(|it| it.driver_plan == plan)
        {
            self.deliver(host, None, follow::Event::DeadlineReached);
        }
    }

    pub(super) fn deliver(&mut self, host: usize, number: Option<u64>, event: follow::Event) {
        let is_frozen = self.has(host, Fault::FollowerFrozen);
        let it = &mut self.hosts[host];
        let Some(process) = it
            .process
            .as_mut()
            .filter(|it| number.is_none_or(|number| number == it.number))
        else {
            return;
        };
        if is_frozen {
            return process.inbox.push(event);
        }
        let (now, machine) = (it.clock.read(self.now), &mut process.machine);
        let (order, had_lease) = (
            machine.vip_order(),
            machine.lease().is_some_and(|it| it.is_live(now)),
        );
        let how = if matches!(event, follow::Event::Given(_)) {
            "leases handed over"
        } else if matches!(event, follow::Event::Vip { .. }) {
            "leases inherited"
        } else {
            "leases after a wait"
        };
        self.trace.say(self.now, Who::Host(host), || {
            format!("at {now:?} {event:?}")
        });
        let actions = machine.step(now, event);
        let position = machine.position(now);
        self.trace.say(self.now, Who::Host(host), || {
            format!("  {actions:?} {position:?}")
        });
        if !had_lease && machine.lease().is_some() {
            self.tally.saw(how);
        }
        let (has_order, number) = (order != machine.vip_order(), process.number);
        if has_order && matches!(position, Position::Holding { on_word: true, .. }) {
            self.tally.saw("leases prolonged by the members' word");
        }
        self.numbers += 1;
        process.driver_plan = self.numbers;
        if let Some(at) = machine.deadline(now) {
            self.agenda.push(
                it.clock.when(at).max(self.now),
                Event::Driver(host, self.numbers),
            );
        }
        let times_out = self.now + machine.terms().timeout();
        if has_order || position == Position::Stopped {
            self.plan_task(host, Duration::ZERO);
        }
        for action in actions {
            self.carry_out(Request {
                host,
                process: number,
                action,
                sent: now,
                times_out,
            });
        }
    }

    fn carry_out(&mut self, request: Request) {
        let host = request.host;
        let (event, to) = match request.action {
            Action::AskMember(_) | Action::AskNetwork { .. } | Action::Send(..) => return,
            Action::Read | Action::AskPatroni | Action::AskMembers => {
                let at = self.now + self.stall(host).unwrap_or_else(|| self.latency(host));
                return self
                    .agenda
                    .push(at.min(request.times_out), Event::Arrive(request));
            }
            Action::Ask(question) => {
                let address = SocketAddr::from(([192, 0, 2, 1], host as u16));
                (follow::Event::Asked(Asker { address, question }), None)
            }
            Action::Give(asker) => (
                follow::Event::Given(asker.question),
                Some(asker.address.port().into()),
            ),
            Action::Notify => (follow::Event::Notice, None),
        };
        for other in
            (0..HOSTS).filter(|other| *other != host && to.is_none_or(|to: usize| to == *other))
        {
            let has = |fault| self.has(host, fault) || self.has(other, fault);
            let (is_lossy, is_late) = (has(Fault::DatagramsLost), has(Fault::DatagramsLate));
            if !self.reaches(host, other)
                || is_lossy && (self.has(other, Fault::DatagramsLost) || self.draw.u8(..10) > 0)
            {
                continue;
            }
            for _ in 0..=u8::from(is_late) {
                self.after(
                    if is_late { &[50, 1500, 8000] } else { &[1] },
                    Event::Deliver(other, None, event.clone()),
                );
            }
        }
    }

    /// In some schedules, slow requests are held and arrive together, so that none overtakes another.
    fn stall(&self, host: usize) -> Option<Duration> {
        const PERIOD: u64 = 1500;
        let stalls = self.has(host, Fault::SlowRequests) && self.schedule.seed.is_multiple_of(2);
        let phase = (self.now.as_millis() as u64 + 500 * host as u64) % PERIOD;
        stalls.then(|| Duration::from_millis(PERIOD - phase))
    }

    fn latency(&mut self, host: usize) -> Duration {
        let is_slow = self.has(host, Fault::SlowRequests);
        time(&mut self.draw, if is_slow { &[3, 400, 1600] } else { &[3] })
    }

    pub(super) fn answer(&mut self, request: Request) {
        let Request {
            host,
            process,
            action,
            sent,
            times_out,
        } = request;
        let is_key = action == Action::Read && self.schedule.source == Source::Key;
        let asked = |other: &usize| *other == host || action == Action::AskMembers;
        let hangs = |other| !self.reaches(host, other) || self.has(other, Fault::PatroniFrozen);
        let waits = if is_key {
            !self.reaches_store(host)
        } else {
            (0..HOSTS).filter(asked).any(hangs)
        };
        if waits && self.now < times_out {
            let at = times_out.min(self.now + Duration::from_millis(100));
            return self.agenda.push(at, Event::Arrive(request));
        }
        let at = self.now + self.latency(host);
        let is_in_time = at < times_out || waits && action == Action::AskMembers;
        let ask = |other: usize| -> Option<Answer> {
            let answers = is_in_time && self.patroni_runs(other) && self.reaches(host, other);
            answers.then(|| {
                self.cluster
                    .answer(self.now, other, self.is_on(Fault::Pause))
            })
        };
        let event = if action == Action::AskMembers {
            let others = (0..HOSTS).filter(|other| *other != host).map(ask).collect();
            follow::Event::Members {
                sent,
                own: ask(host),
                others,
            }
        } else if action == Action::AskPatroni {
            follow::Event::Patroni {
                sent,
                answer: ask(host),
            }
        } else if is_key {
            follow::Event::Read {
                sent,
                seen: is_in_time.then(|| self.cluster.read(host)),
            }
        } else {
            follow::Event::Read {
                sent,
                seen: ask(host).and_then(|it| it.seen()),
            }
        };
        self.agenda.push(
            at.min(times_out),
            Event::Deliver(host, Some(process), event),
        );
    }

    pub(super) fn plan_task(&mut self, host: usize, pause: Duration) {
        let nap = time(
            &mut self.draw,
            if self.hosts[host].faults[Fault::SlowKernel as usize] > 0 {
                &[50, 800]
            } else {
                &[1]
            },
        );
        if let Some(process) = self.hosts[host]
            .process
            .as_mut()
            .filter(|it| !it.task_is_due)
        {
            self.numbers += 1;
            (process.task_plan, process.task_is_due) = (self.numbers, pause.is_zero());
            self.agenda
                .push(self.now + pause + nap, Event::Task(host, self.numbers));
        }
    }

    /// Runs a pass of the VIP task. No time passes during it.
    pub(super) fn run_task(&mut self, host: usize, plan: u64) {
        let is_frozen = self.has(host, Fault::FollowerFrozen);
        let it = &mut self.hosts[host];
        let Some(process) = it
            .process
            .as_mut()
            .filter(|it| it.task_plan == plan && !is_frozen)
        else {
            return;
        };
        process.task_is_due = false;
        let (now, order) = (it.clock.read(self.now), process.machine.vip_order());
        process.reconciler.begin();
        for _ in 0..STEPS_PER_PASS {
            let step = match process.reconciler.next(now, &order) {
                Next::Look => {
                    process.reconciler.looked(it.kernel.observe());
                    continue;
                }
                Next::Do(step) => step,
                Next::Rest { report, .. }
                    if !report.held && process.machine.position(now) == Position::Stopped =>
                {
                    it.process = None;
                    return self.start(host);
                }
                Next::Rest { report, wake_at } => {
                    let (version, held, number) = (report.version, report.held, process.number);
                    let is_news =
                        process.reported.replace((version, held)) != Some((version, held));
                    if let Some(at) = wake_at.map(|at| it.clock.when(at)) {
                        self.plan_task(host, at.saturating_sub(self.now));
                    }
                    if is_news {
                        self.after(
                            &[1],
                            Event::Deliver(
                                host,
                                Some(number),
                                follow::Event::Vip { version, held },
                            ),
                        );
                    }
                    return;
                }
            };
            self.trace
                .say(self.now, Who::Host(host), || format!("kernel: {step:?}"));
            let expiry = match step {
                Step::Add { lifetime, .. } => it
                    .kernel
                    .add(self.now, lifetime, &it.clock, &mut self.draw)
                    .map(Some),
                Step::Refresh { lifetime, .. } => Ok(Some(it.kernel.refresh(
                    self.now,
                    lifetime,
                    &it.clock,
                    &mut self.draw,
                ))),
                Step::Remove { .. } => {
                    it.kernel.remove();
                    Ok(None)
                }
                Step::Announce | Step::Ask => Ok(None),
            };
            if let Ok(Some(expiry)) = expiry
                && let Some(at) = expiry.at
            {
                self.agenda.push(at, Event::Expire(host, expiry.token));
            }
            process.reconciler.done(now, &order, step, expiry.map(drop));
        }
    }
}
