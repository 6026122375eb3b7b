//! Pure: the daemons, which run the shipped machine as `driver` does: one input at a time, in the
//! driver's order, which is note, stop, report, answer, deadline.

use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, OpId};
use vip_core::election::health::Health;
use vip_core::election::lock::{LockProof, LockState};
use vip_core::election::machine::{
    Action, DeadlineReason, Event as Input, Machine, Options, Params,
};
use vip_core::election::note::PreviousSession;
use vip_core::election::peer::{GroupId, VoterAnswer};
use vip_core::election::rules::Rule;
use vip_core::election::status::{Outcome, Phase};
use vip_core::election::target::{VipOrder, VipTarget};
use vip_core::vip::announce::Announcing;
use vip_core::vip::reconcile::Reconciler;

use super::{Event, World};
use crate::group;
use crate::invariants::Violation;
use crate::process::{CallsAtOnce, Process, STOP_TIMEOUT, Stop};
use crate::request::{self, KEY, failure};
use crate::trace::Who;

/// How long a process takes at most until its groups run, in milliseconds.
const LONGEST_START: u64 = 5_000;

/// A limit on the calls into a machine at one instant. No legitimate chain of events needs as many.
const CALLS_AT_ONCE: u32 = 200;

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

impl World<'_> {
    /// Starts the daemon as a supervisor does, unless it is already running or the host has no
    /// power.
    pub(super) fn start(&mut self, host: usize) {
        if self.hosts[host].process.is_some() || self.hosts[host].off > 0 {
            return;
        }
        if self.proves_first(host) {
            return;
        }
        let number = self.number();
        let seed = self.draw.u64(..);
        let mut plan = self.hosts[host].plan;
        if plan.unknown {
            let pause = self.millis(20, 800);
            let process = number;
            self.after(pause, Event::Probe { host, process });
        }
        let mut terms = plan
            .terms()
            .with_unlisted_wait(self.schedule.unlisted_wait());
        // An earlier version leaves a lock alone that somebody has written over.
        let missing = plan.old.then_some(Rule::GuardIsRestored);
        let broken = missing.or(self.game.broken);
        terms = broken.map_or(terms, |rule| terms.breaking(rule));
        plan.liveness_ttl = plan.liveness(&terms);
        let secret = match self.hosts[host].secret {
            Some((secret, boot)) if boot == self.hosts[host].boot => secret,
            Some(_) | None => number,
        };
        let params = Params {
            terms,
            value: plan.identity.value(),
            session_name: format!("p{number}"),
            group: GroupId(1),
            previous_session: self.before(host),
            proven: self.proven(host),
            options: Options {
                priority: plan.priority,
                preempt_after: plan.preempt_after,
                liveness_ttl: plan.liveness_ttl,
                peer_interval: plan.peer_interval,
                first_contact: plan.peer_interval.map(|_| group::contact(host, secret)),
                machine: plan.vouches().then_some(plan.identity.machine),
                witness: plan.witness,
                candidates: plan.candidates,
                health: if plan.unknown || plan.has_check_id {
                    Health::Unknown
                } else {
                    self.fitness(host)
                },
                ..Options::default()
            },
        };
        let before = params.previous_session.clone();
        self.trace.say(self.now, Who::Host(host), || {
            format!("daemon p{number} starts, before it: {before:?}")
        });
        let first = params.first_order();
        let it = &mut self.hosts[host];
        it.told = it.plan.lock_delay;
        it.kernel.join_fence();
        let (machine, actions) = Machine::start(params, it.clock.read(self.now), seed);
        let reconciler = Reconciler::new(Announcing::of(ADDRESS));
        let mut process = Process::new(number, self.now, plan, machine, reconciler, first);
        process.secret = secret;
        if it.full == 0 {
            it.secret = Some((process.secret, it.boot));
        }
        match before {
            PreviousSession::Nothing => {}
            PreviousSession::Leftover { .. } => self.tally.saw("starts after a leftover session"),
            PreviousSession::Adoptable { session, .. } => {
                process.adopts = Some(session);
                self.tally.saw("starts with a session to adopt");
            }
        }
        it.process = Some(process);
        self.do_all(host, actions);
        self.plan_turn(host, Duration::ZERO);
        self.ask_agent(host);
        self.pump(host);
    }

    /// Looks at the lock some time before the group runs, as a process with many groups does. Returns
    /// whether it has just done so.
    fn proves_first(&mut self, host: usize) -> bool {
        if self.hosts[host].proven.is_some() || !self.game.looks_ahead {
            return false;
        }
        let node = self.nodes[host].down + self.nodes[host].frozen;
        let leader = self.cluster.leader.filter(|leader| {
            let is_up = self.nodes[*leader].down + self.nodes[*leader].frozen == 0;
            node == 0 && is_up && self.network.passes(host, *leader) && self.quorum(*leader)
        });
        let Some(leader) = leader else { return false };
        let it = &mut self.hosts[host];
        let read = self.cluster.servers[leader].store.lock(KEY);
        let read = request::seen_by(&it.plan, read);
        let answered = it.clock.read(self.now);
        it.proven = Some((LockProof { read, answered }, it.boot));
        let pause = self.millis(0, LONGEST_START);
        self.after(pause, Event::Start { host });
        true
    }

    fn proven(&mut self, host: usize) -> Option<LockProof> {
        let it = &mut self.hosts[host];
        let (proof, boot) = it.proven.take()?;
        let is_valid = boot == it.boot && matches!(proof.read.state, LockState::Abandoned { .. });
        if is_valid {
            self.tally
                .saw("locks that were proven abandoned before the group ran");
        }
        is_valid.then_some(proof)
    }

    /// Ends the process. The address stays in the kernel as the process left it.
    pub(super) fn die(&mut self, host: usize) {
        if let Some(process) = self.hosts[host].process.take() {
            if process.frozen == 0 {
                self.hosts[host].gone = self.now;
            }
            self.hosts[host].kernel.forsake();
            self.trace
                .say(self.now, Who::Host(host), || "daemon gone".to_owned());
        }
    }

    pub(super) fn ask_to_stop(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        if process.stop == Stop::No {
            process.stop = Stop::Asked;
            let process = process.number;
            self.after(STOP_TIMEOUT, Event::TooLong { host, process });
            self.pump(host);
        }
    }

    pub(super) fn too_long(&mut self, host: usize, number: u64) {
        let process = self.hosts[host].process.as_ref();
        if process.is_some_and(|process| process.number == number && process.frozen == 0) {
            self.tally.saw("stops that took too long");
            self.die(host);
        }
    }

    pub(super) fn freeze(&mut self, host: usize) {
        let it = &mut self.hosts[host];
        if let Some(process) = &mut it.process {
            if process.frozen == 0 {
                it.gone = self.now;
            }
            process.frozen += 1;
            it.kernel.forsake();
        }
    }

    /// Returns the health of a host, as its daemon finds it when it checks.
    fn fitness(&self, host: usize) -> Health {
        if self.hosts[host].unfit > 0 {
            Health::Bad("unfit".to_owned())
        } else {
            let process = self.hosts[host].process.as_ref();
            process.map_or(Health::Good, |process| process.checked.clone())
        }
    }

    /// Handles the first health check of a daemon that was just started.
    pub(super) fn probed(&mut self, host: usize, number: u64) {
        let process = self.hosts[host].process.as_ref();
        if process.is_some_and(|process| process.number == number) {
            self.probe(host);
        }
    }

    /// Gives the current health of a host to its daemon.
    pub(super) fn probe(&mut self, host: usize) {
        let health = self.fitness(host);
        if let Some(process) = &mut self.hosts[host].process {
            process.health = Some(health);
            self.pump(host);
        }
    }

    /// Thaws a daemon (SIGCONT). It handles what has arrived in the meantime, and gives up the
    /// requests that have timed out.
    pub(super) fn thaw(&mut self, host: usize) {
        let answers_first = self.draw.bool();
        let now = self.now;
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        process.frozen = process.frozen.saturating_sub(1);
        if process.frozen > 0 {
            return;
        }
        process.running_since = now;
        let given_up: Vec<_> = process
            .pending
            .iter()
            .filter(|(_, request)| request.times_out <= now)
            .map(|(op, _)| *op)
            .collect();
        for op in given_up {
            process.pending.remove(&op);
            let timeout = (
                op,
                Err(failure(vip_core::election::call::FailureKind::Unavailable)),
                None,
            );
            if answers_first {
                process.inbox.push_back(timeout);
            } else {
                process.inbox.push_front(timeout);
            }
        }
        let number = process.number;
        let told_too_late = process.stop != Stop::No;
        if told_too_late {
            let event = Event::TooLong {
                host,
                process: number,
            };
            self.after(STOP_TIMEOUT, event);
        }
        let (first, second) = (self.nap(), self.nap());
        self.after(
            first,
            Event::Drive {
                host,
                process: number,
            },
        );
        self.plan_turn(host, second);
        self.mind_fence(host);
    }

    pub(super) fn drive(&mut self, host: usize, number: u64) {
        if let Some(process) = &mut self.hosts[host].process
            && process.number == number
        {
            if process.wake == Some(self.now) {
                process.wake = None;
            }
            self.pump(host);
        }
    }

    /// Runs the driver's loop until the driver has to wait.
    pub(super) fn pump(&mut self, host: usize) {
        loop {
            let it = &mut self.hosts[host];
            let local = it.clock.read(self.now);
            let Some(process) = &mut it.process else {
                return;
            };
            if process.frozen > 0 || process.task.ending {
                return;
            }
            let mut at = local;
            let input = if let Some((came, from, datagram)) = process.heard.pop_front() {
                at = came.unwrap_or(local);
                // A full buffer of datagrams may have waited, so they do not count as one chain of
                // events.
                process.calls_now = CallsAtOnce::default();
                Input::Heard {
                    at,
                    from: group::address(from),
                    said: Rc::unwrap_or_clone(datagram),
                }
            } else if let Some((by, question, voter)) = process.vouched.pop_front() {
                process.calls_now = CallsAtOnce::default();
                Input::Vouched(vec![VoterAnswer {
                    by,
                    question,
                    voter,
                }])
            } else if let Some(found) = process.answered.take() {
                Input::Neighbours(found)
            } else if let Some((op, kept)) = process.remembered.pop_front() {
                Input::Remembered { op, kept }
            } else if process.stop == Stop::Asked {
                process.stop = Stop::Told;
                Input::Stop
            } else if let Some(health) = process.health.take() {
                Input::Health(health)
            } else if let Some(report) = process.report.take() {
                Input::Vip(report)
            } else if let Some((op, result, awaited)) = process.inbox.pop_front() {
                if let (Some(request), Ok(Answer::Lock(read))) = (awaited, &result) {
                    process.show(&request, &read.state);
                }
                Input::Completed { op, result }
            } else {
                match process.machine.deadline() {
                    Some((at, reason)) if at <= local => {
                        if reason == DeadlineReason::WaitedOut {
                            self.tally.saw("unclean endings waited out");
                        }
                        Input::DeadlineReached
                    }
                    Some((at, _)) => {
                        let at = it.clock.when(at);
                        self.wake_driver(host, at);
                        return;
                    }
                    // A machine that has stopped has no deadline.
                    None => return self.see_whether_stopped(host),
                }
            };
            let Some(process) = &mut self.hosts[host].process else {
                return;
            };
            if process.calls_now.count(self.now) > CALLS_AT_ONCE {
                self.violation = Some(Violation::Spins(host));
                return;
            }
            let is_answer = matches!(input, Input::Completed { .. });
            let actions = process.machine.step(at, input);
            if is_answer {
                process.note_known_holder();
            }
            self.do_all(host, actions);
        }
    }

    /// Wakes the driver at this time or shortly after it.
    pub(super) fn wake_driver(&mut self, host: usize, at: Duration) {
        let Some(process) = &self.hosts[host].process else {
            return;
        };
        // The driver finds this deadline when it wakes up earlier, and schedules it then.
        if process.wake.is_some_and(|wake| wake <= at) {
            return;
        }
        let number = process.number;
        let at = at + self.nap();
        if let Some(process) = &mut self.hosts[host].process {
            process.wake = Some(at);
        }
        self.at(
            at,
            Event::Drive {
                host,
                process: number,
            },
        );
    }

    /// Carries out the actions of the machine, then passes its newest order on to the VIP task.
    fn do_all(&mut self, host: usize, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Call { op, call, timeout } => {
                    self.trace.say(self.now, Who::Host(host), || {
                        format!("asks {}", super::requests::shown(&call))
                    });
                    self.note_call(host, op, &call);
                    self.send(host, op, call, timeout);
                }
                Action::Send { contact, datagram } => self.say(host, &contact, datagram),
                Action::Vouch { to, question } => self.vouch(host, to, question),
                Action::Probe { .. } | Action::LookForAddress => {
                    unreachable!("simulated hosts have no probes")
                }
                Action::AskNeighbours { leader, within } => {
                    self.ask_neighbours(host, leader, within);
                }
                Action::Remember { op, note } => {
                    let kept = self.remember(host, note);
                    if let Some(process) = &mut self.hosts[host].process {
                        process.remembered.push_back((op, kept));
                    }
                }
            }
        }
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        let order = process.machine.vip_order();
        if let Some(order) = order.filter(|order| *order != process.task.order) {
            let leads = |order: &VipOrder| matches!(order.target, VipTarget::HeldUntil(_));
            let (led, now_leads) = (leads(&process.task.order), leads(&order));
            process.task.order = order;
            process.task.news = true;
            if led != now_leads {
                if now_leads {
                    self.tally.saw("leaderships");
                    let adopts = process.adopts.take();
                    if adopts.is_some() && process.machine.status().session == adopts {
                        self.tally.saw("adoptions");
                    }
                }
                self.trace.say(self.now, Who::Host(host), || {
                    (if now_leads {
                        "LEADS"
                    } else {
                        "leads no longer"
                    })
                    .to_owned()
                });
            }
            self.wake_vip_task(host);
            self.look_at_lists(host);
        }
    }

    /// Records what a call shows of the lock-delays that a daemon gets to know.
    fn note_call(&mut self, host: usize, op: OpId, call: &Call) {
        let is_etcd = self.is_etcd();
        let it = &mut self.hosts[host];
        let Some(process) = &mut it.process else {
            return;
        };
        let asked = || Some((op, process.machine.status().session));
        if let Call::SessionLockDelay(_) = call {
            process.asking = asked();
        } else if is_etcd && matches!(call, Call::WatchGroup { .. }) {
            process.reading_group = asked();
        } else if let Call::Change(Change::Acquire { .. } | Change::TakeOver { .. }) = call {
            it.told = it.told.max(process.longest_entry);
        }
    }

    fn see_whether_stopped(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        let Phase::Stopped(outcome) = process.machine.status().phase else {
            return;
        };
        self.trace.say(self.now, Who::Host(host), || {
            format!("stopped: {outcome:?}")
        });
        process.pending.clear();
        process.task.ending = true;
        process.task.order = VipOrder {
            version: process.task.order.version + 1,
            target: VipTarget::Absent,
        };
        process.task.news = true;
        self.wake_vip_task(host);
        match outcome {
            Outcome::NotALock { .. } => {
                let pause = self.millis(1_000, 5_000);
                self.after(pause, Event::Start { host });
            }
            Outcome::SessionLeft => self.tally.saw("stops that left the session"),
            Outcome::Stopped => self.tally.saw("clean stops"),
        }
    }
}
