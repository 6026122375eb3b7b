//! Pure: runs the production state machines and a model of vip-manager through one [`Schedule`].

use std::time::Duration;

use fastrand::Rng;
use vip_core::election::call::{Answer, Call, Change, FailureKind, OpId};
use vip_core::election::health::Health;
use vip_core::election::lease::LeaseParams;
use vip_core::election::lock::LockState;
use vip_core::election::machine::{
    Action, Event as Input, Machine, Options, Params, VipManagerState,
};
use vip_core::election::pacing::Pacing;
use vip_core::election::peer::GroupId;
use vip_core::election::session_record::{PreviousSession, SessionRecord};
use vip_core::election::status::{Phase, StepDownReason};
use vip_core::election::store_nouns::StoreNouns;
use vip_core::election::time::Timestamp;
use vip_store::access::StoreKind;
use vip_store::{Outcome, entries};

use super::schedule::{Fault, ILLNESS, Schedule};
use super::{RunOptions, Violation};
use crate::agenda::Agenda;
use crate::change::Sender;
use crate::process::previous_session;
use crate::replica::{Command, Replica};
use crate::request::{KEY, failure, node, value};
use crate::schedule::TTL;
use crate::simulation::Ended;
use crate::tally::Tally;
use crate::trace::{Trace, Who};
use crate::{reads, store};

/// vip-manager's `interval`.
const INTERVAL: Duration = Duration::from_secs(1);

/// How long the daemon waits for vip-manager to remove the VIP. It is also the lock-delay.
const REMOVAL_TIME: Duration = Duration::from_secs(2);

/// How long a leader may keep the lock after a stop or a failed check.
const FORCED_MOVE_LIMIT: Duration = Duration::from_secs(5);

/// How long after the last fault the VIP must have settled on the leader. A preemption may still
/// move it then, so the run continues for the same time again, and passes if only the leader has
/// the VIP at any instant in that time.
const SETTLING: Duration = Duration::from_secs(10);

/// How long a host must have been unchanged before all daemons are expected to know its state.
const NOTICE_TIME: Duration = Duration::from_secs(3);

/// How long a leader may lack both the VIP and vip-manager while a working standby is ready.
const OUTAGE_LIMIT: Duration = Duration::from_secs(14);

/// How many deadlines of one machine may be due at the same instant.
const DEADLINES_AT_ONCE: u32 = 100;

pub(super) fn run(options: RunOptions, schedule: &Schedule, trace: Trace) -> Ended<Violation> {
    let mut world = World {
        options,
        schedule,
        now: Duration::ZERO,
        rng: Rng::with_seed(!schedule.seed),
        agenda: Agenda::new(),
        store: Replica::in_use(options.store),
        hosts: Vec::from_iter((0..schedule.hosts).map(|_| Host::default())),
        watches: Vec::new(),
        holder: None,
        last_holder: 0,
        ids: 0,
        has_settled: false,
        tally: Tally::default(),
        trace,
    };
    let violation = world.play().err().map(|violation| (world.now, violation));
    Ended::new(world.now, violation, world.tally, world.trace)
}

struct World<'a> {
    options: RunOptions,
    schedule: &'a Schedule,
    now: Duration,
    rng: Rng,
    agenda: Agenda<Event>,
    store: Replica,
    hosts: Vec<Host>,
    /// The watches that the store has not answered, each with the index that it has seen.
    watches: Vec<(Request, u64)>,
    /// The host that holds the lock.
    holder: Option<usize>,
    last_holder: usize,
    /// The last number given to a process or a session.
    ids: u64,
    has_settled: bool,
    tally: Tally,
    trace: Trace,
}

#[derive(Default)]
struct Host {
    /// `None` while the daemon is not running.
    machine: Option<Machine>,
    /// The number of the newest process.
    process: u64,
    record: Option<SessionRecord>,
    /// The deadline for which an [`Event::Wake`] was last scheduled.
    wake_at: Option<Duration>,
    /// Since when the host has had the VIP, if it has it.
    vip_since: Option<Duration>,
    manager_stalls_until: Duration,
    manager_stopped_until: Duration,
    ill_until: Duration,
    drained_until: Duration,
    /// When the host last started its daemon, lost the lock, or lost its vip-manager or the VIP.
    changed_at: Duration,
    /// Until when the host may give up the lock while it still has the VIP, because it is stopping
    /// or its check failed.
    excused_until: Duration,
    /// When a stop or a failed check obliged the process to give up the lock. Cleared once it has
    /// done so.
    forced_at: Option<Duration>,
}

impl Host {
    fn manager_state(&self, now: Duration) -> VipManagerState {
        match (now < self.manager_stopped_until, self.vip_since) {
            (false, _) => VipManagerState::NotStopped,
            (true, Some(_)) => VipManagerState::StoppedWithVip,
            (true, None) => VipManagerState::StoppedWithoutVip,
        }
    }

    /// Returns whether the host has lacked both vip-manager and the VIP for at least `time`.
    fn has_lacked_manager(&self, now: Duration, time: Duration) -> bool {
        self.manager_state(now) == VipManagerState::StoppedWithoutVip
            && now >= self.changed_at + time
    }

    /// Returns whether the host has been able to lead and to add the VIP for at least `time`.
    fn has_been_ready(&self, now: Duration, time: Duration) -> bool {
        let unready_until = self.changed_at.max(self.manager_stopped_until);
        let unfit_until = self.excused_until.max(self.drained_until);
        self.machine.is_some() && now >= unready_until.max(unfit_until) + time
    }
}

#[derive(Clone)]
struct Request {
    host: usize,
    process: u64,
    op: OpId,
    call: Call,
}

enum Event {
    Fault(Fault),
    Start(usize),
    Wake(usize),
    /// Passes an input to a host's machine, unless the process with this number has ended.
    Input(usize, u64, Box<Input>),
    /// A request reaches the store. The flag says whether its sender gets the response.
    Arrive(Request, bool),
    WatchEnds(Request),
    ManagerPolls(usize),
    HealthChanges(usize),
    Resume(usize),
}

impl World<'_> {
    fn play(&mut self) -> Result<(), Violation> {
        for host in 0..self.hosts.len() {
            if self.options.store == StoreKind::Consul {
                let register = store::Command::RegisterNode(node(host));
                let _ = self.commit(&Command::Consul(register));
            }
            self.within(0, 500, Event::Start(host));
            self.within(0, 1_000, Event::ManagerPolls(host));
        }
        for (at, fault) in &self.schedule.faults {
            self.agenda.push(*at, Event::Fault(*fault));
        }
        let end = self.schedule.healed + SETTLING * 2;
        while let Some((at, event)) = self.agenda.pop().filter(|(at, _)| *at < end) {
            self.now = at;
            self.handle(event)?;
            self.check_invariants()?;
        }
        self.has_settled.then_some(()).ok_or(Violation::Unsettled)
    }

    fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Fault(fault) => self.strike(fault),
            Event::Start(host) => self.start(host),
            Event::Wake(host) => return self.wake(host),
            Event::Input(host, process, input) if process == self.hosts[host].process => {
                self.step(host, *input);
            }
            Event::Input(..) => {}
            Event::Arrive(request, is_answered) => {
                if let Some(result) = self.serve(&request).filter(|_| is_answered) {
                    self.respond(&request, result);
                }
            }
            Event::WatchEnds(ended) => self.answer_watches(|request, _, _| {
                (request.process, request.op) == (ended.process, ended.op)
            }),
            Event::ManagerPolls(host) => self.poll_manager(host),
            Event::HealthChanges(host) => self.step(host, Input::Health(self.health(host))),
            Event::Resume(host) => {
                let _ = self.commit(&Command::Delete(entries::drain_key(KEY, &value(host))));
            }
        }
        Ok(())
    }

    fn strike(&mut self, fault: Fault) {
        let (now, number) = (self.now, self.last_holder);
        self.trace
            .log(now, Who::Fate, || format!("host{number}: {fault:?}"));
        let host = &mut self.hosts[number];
        if matches!(fault, Fault::CheckFails | Fault::Restart) && self.holder == Some(number) {
            host.forced_at = host.forced_at.or(host.machine.as_ref().map(|_| now));
        }
        match fault {
            Fault::ManagerStalls(length) => host.manager_stalls_until = now + length,
            Fault::ManagerStops {
                host,
                length,
                removes_vip,
            } => {
                let host = &mut self.hosts[host];
                host.manager_stopped_until = host.manager_stopped_until.max(now + length);
                host.vip_since.take_if(|_| removes_vip);
                host.changed_at = now;
            }
            Fault::Switchover => {
                let _ = self.commit(&Command::Put(entries::request_key(KEY), String::new()));
            }
            Fault::Drain(length) => {
                host.drained_until = host.drained_until.max(now + length);
                let key = entries::drain_key(KEY, &value(number));
                let _ = self.commit(&Command::Put(key, String::new()));
                self.agenda.push(now + length, Event::Resume(number));
            }
            Fault::CheckFails => {
                host.ill_until = now + ILLNESS;
                host.excused_until = host.ill_until + FORCED_MOVE_LIMIT;
                self.agenda.push(now, Event::HealthChanges(number));
                self.agenda
                    .push(now + ILLNESS, Event::HealthChanges(number));
            }
            Fault::Restart => {
                host.excused_until = host.excused_until.max(now + FORCED_MOVE_LIMIT);
                self.step(number, Input::Stop);
            }
            Fault::Kill => self.end_process(number),
        }
    }

    fn start(&mut self, host: usize) {
        self.ids += 1;
        self.hosts[host].changed_at = self.now;
        let terms = LeaseParams::companion(REMOVAL_TIME, TTL);
        let record = self.hosts[host].record.clone();
        let params = Params {
            lease_params: self
                .options
                .broken
                .map_or(terms, |rule| terms.breaking(rule)),
            group: GroupId(1),
            value: value(host),
            session_name: format!("p{}", self.ids),
            previous_session: record.map_or(PreviousSession::Nothing, |record| {
                previous_session(record, true)
            }),
            confirmed_lock: None,
            options: Options {
                candidates: true,
                probes: true,
                priority: self.priority(host),
                preempt_after: self.schedule.preempts.then_some(Duration::from_secs(2)),
                health: self.health(host),
                ..Options::default()
            },
            pacing: Pacing::SINGLE.into(),
            nouns: &StoreNouns::CONSUL,
        };
        let (machine, actions) = Machine::start(params, self.timestamp(), self.rng.u64(..));
        (self.hosts[host].machine, self.hosts[host].process) = (Some(machine), self.ids);
        self.carry_out(host, actions);
    }

    /// Ends the daemon of a host if it runs, and starts another one soon.
    fn end_process(&mut self, host: usize) {
        if self.hosts[host].machine.take().is_some() {
            self.hosts[host].forced_at = None;
            self.within(10, 500, Event::Start(host));
        }
    }

    fn wake(&mut self, host: usize) -> Result<(), Violation> {
        for _ in 0..DEADLINES_AT_ONCE {
            if self.deadline(host).is_none_or(|at| at > self.now) {
                return Ok(());
            }
            self.step(host, Input::DeadlineReached);
        }
        Err(Violation::Spins(host))
    }

    fn step(&mut self, host: usize, input: Input) {
        let now = self.timestamp();
        let Some(machine) = &mut self.hosts[host].machine else {
            return;
        };
        let actions = machine.step(now, input);
        let status = machine.status();
        if status.refused_move.is_some() {
            self.tally.saw("refused moves");
        }
        if status.handed_to.is_some() {
            self.tally.saw("handovers");
        }
        if status.handed_to.is_some()
            && status.step_down_reason == Some(StepDownReason::VipManagerStopped)
        {
            self.tally.saw("handovers for a stopped vip-manager");
        }
        if status.is_address_left {
            self.tally.saw("forced moves that left the VIP");
        }
        self.carry_out(host, actions);
        if matches!(status.phase, Phase::Stopped(_)) {
            self.end_process(host);
        }
    }

    fn carry_out(&mut self, host: usize, actions: Vec<Action>) {
        let process = self.hosts[host].process;
        for action in actions {
            let input = match action {
                Action::Call { op, call, timeout } => {
                    let request = Request {
                        host,
                        process,
                        op,
                        call,
                    };
                    self.send(request, timeout);
                    continue;
                }
                Action::Remember { op, record: note } => {
                    self.hosts[host].record = Some(note);
                    Input::Remembered { op, kept: true }
                }
                Action::RunHook { .. } | Action::KillHook => unreachable!("hooks need manage-vip"),
                Action::CheckAddress => {
                    let is_seen = self.hosts[host].vip_since.is_some();
                    let stays_for = is_seen.then_some(REMOVAL_TIME);
                    Input::AddressChecked { stays_for, is_seen }
                }
                Action::Send { .. }
                | Action::Vouch { .. }
                | Action::ProbeNeighbours { .. }
                | Action::Probe { .. }
                | Action::ProbeNewAddresses { .. }
                | Action::ProbeForHolder { .. } => {
                    unreachable!("these hosts have no heartbeats, and add no VIP")
                }
            };
            self.agenda
                .push(self.now, Event::Input(host, process, input.into()));
        }
        let wake_at = self.deadline(host).map(|at| at.max(self.now));
        let scheduled = std::mem::replace(&mut self.hosts[host].wake_at, wake_at);
        if let Some(at) = wake_at.filter(|at| scheduled != wake_at || *at == self.now) {
            self.agenda.push(at, Event::Wake(host));
        }
    }

    fn send(&mut self, request: Request, timeout: Duration) {
        let changes_name = matches!(
            request.call,
            Call::Change(Change::Vacate(_) | Change::Restore(_))
        );
        if !changes_name || self.now >= self.schedule.healed || self.rng.u8(..6) > 0 {
            return self.within(1, 10, Event::Arrive(request, true));
        }
        self.tally.saw("writes that timed out");
        let (op, result) = (request.op, Err(failure(FailureKind::Unavailable)));
        let input = Input::Completed { op, result }.into();
        let timed_out = Event::Input(request.host, request.process, input);
        self.agenda.push(self.now + timeout, timed_out);
        if self.rng.u8(..4) > 0 {
            self.within(1, 6_000, Event::Arrive(request, false));
        }
    }

    /// Returns the store's response, or `None` for a watch that has to wait.
    fn serve(&mut self, request: &Request) -> Option<Outcome> {
        let kind = self.options.store;
        Some(match &request.call {
            Call::CreateSession { name, .. } => {
                self.ids += 1;
                let session = store::Session {
                    name: name.clone(),
                    node: node(request.host),
                    ttl: TTL,
                    lock_delay: REMOVAL_TIME,
                    checks: Vec::new(),
                    keeps_keys: false,
                };
                let command = Command::create(kind, session, self.ids);
                let created = command.created().map_or(Answer::Done, Answer::Created);
                self.commit(&command).map(|_| created).map_err(failure)
            }
            Call::FindSession { name, id } => Ok(Answer::Found(self.store.find(name, id.as_ref()))),
            Call::RenewSession(id) if self.store.has_session(id) => Ok(Answer::Done),
            Call::RenewSession(_) => Err(failure(FailureKind::SessionGone)),
            Call::DestroySession(id) | Call::Depose(id) => {
                let reply = self.commit(&Command::EndSession(id.clone()));
                reply.map(|_| Answer::Done).map_err(failure)
            }
            Call::SessionLockDelay(id) => Ok(Answer::LockDelay(self.store.lock_delay(id))),
            Call::Watch { index }
            | Call::WatchThroughLeader { index }
            | Call::WatchGroup { index }
                if !reads::has_changed(&self.store, KEY, &request.call, *index) =>
            {
                self.watches.push((request.clone(), *index));
                let ends = Event::WatchEnds(request.clone());
                self.agenda.push(self.now + reads::WATCH_WAIT, ends);
                return None;
            }
            Call::Read
            | Call::Watch { .. }
            | Call::WatchThroughLeader { .. }
            | Call::WatchGroup { .. } => Ok(reads::answer(&self.store, KEY, &request.call)),
            Call::RegisterLivenessCheck { .. }
            | Call::PassLivenessCheck
            | Call::DeregisterLivenessCheck => unreachable!("these hosts have no liveness check"),
            Call::Change(change) => {
                self.trace.log(self.now, Who::Fate, || {
                    format!("host{}: {change}", request.host)
                });
                let sender = Sender {
                    value: value(request.host),
                    secret: 0,
                    priority: self.priority(request.host),
                    lock_delay: REMOVAL_TIME,
                    contact: None,
                    machine: None,
                    witness: false,
                    vips: Vec::new(),
                };
                let command = sender.command(kind, KEY, change);
                let reply = self.commit(&command);
                sender.outcome(KEY, change, &command, &reply)
            }
        })
    }

    fn commit(&mut self, command: &Command) -> store::Reply {
        self.store.admit(self.now, command)?;
        let reply = self.store.apply(self.now, command);
        self.answer_watches(|request, seen, store| {
            reads::has_changed(store, KEY, &request.call, seen)
        });
        reply
    }

    fn answer_watches(&mut self, ends: impl Fn(&Request, u64, &Replica) -> bool) {
        for (request, seen) in std::mem::take(&mut self.watches) {
            if ends(&request, seen, &self.store) {
                let answer = reads::answer(&self.store, KEY, &request.call);
                self.respond(&request, Ok(answer));
            } else {
                self.watches.push((request, seen));
            }
        }
    }

    fn respond(&mut self, request: &Request, result: Outcome) {
        let op = request.op;
        let input = Input::Completed { op, result }.into();
        self.within(1, 10, Event::Input(request.host, request.process, input));
    }

    /// Runs one poll of vip-manager, which adds the VIP if the trigger key contains exactly its
    /// host's name, and otherwise removes it. Then the daemon checks whether vip-manager runs.
    fn poll_manager(&mut self, number: usize) {
        let lock = self.store.lock(KEY).state;
        let is_named = self.holder == Some(number) && !lock.is_leaving();
        let host = &mut self.hosts[number];
        if self.now >= host.manager_stalls_until.max(host.manager_stopped_until) {
            host.vip_since = is_named.then(|| host.vip_since.unwrap_or(self.now));
        }
        let state = host.manager_state(self.now);
        self.step(number, Input::VipManager(state));
        self.agenda
            .push(self.now + INTERVAL, Event::ManagerPolls(number));
    }

    /// Checks the invariants against the store and the interfaces, not against the daemons' own
    /// state.
    fn check_invariants(&mut self) -> Result<(), Violation> {
        let holder = match self.store.lock(KEY).state {
            LockState::Held { value: name, .. } => {
                (0..self.hosts.len()).find(|host| value(*host) == name)
            }
            LockState::Missing
            | LockState::Released { .. }
            | LockState::Abandoned { .. }
            | LockState::NotALock { .. } => None,
        };
        let previous = std::mem::replace(&mut self.holder, holder);
        self.last_holder = holder.unwrap_or(self.last_holder);
        if let Some(number) = previous.filter(|_| previous != holder) {
            let host = &mut self.hosts[number];
            (host.forced_at, host.changed_at) = (None, self.now);
            // A VIP that vip-manager adds during the handover is a documented gap.
            let is_old = |since| self.now >= since + INTERVAL;
            if host.vip_since.is_some_and(is_old) && self.now > host.excused_until {
                return Err(Violation::MovedWithVip(number));
            }
        }
        let Some(leader) = holder else { return Ok(()) };
        let has_better_standby = |time| {
            self.hosts[leader].has_lacked_manager(self.now, time)
                && self
                    .hosts
                    .iter()
                    .any(|host| host.has_been_ready(self.now, time))
        };
        if previous != holder {
            // A planned move chooses its successor before it waits for vip-manager.
            if has_better_standby(NOTICE_TIME + FORCED_MOVE_LIMIT) {
                return Err(Violation::LeadsWithoutManager(leader));
            }
        } else if has_better_standby(OUTAGE_LIMIT) {
            return Err(Violation::StaysWithoutVip(leader));
        }
        let forced_at = self.hosts[leader].forced_at;
        if forced_at.is_some_and(|at| self.now > at + FORCED_MOVE_LIMIT) {
            return Err(Violation::RefusedForcedMove(leader));
        }
        let mut hosts = self.hosts.iter().enumerate();
        self.has_settled |= self.now >= self.schedule.healed + SETTLING
            && hosts.all(|(number, host)| host.vip_since.is_some() == (number == leader));
        Ok(())
    }

    fn deadline(&self, host: usize) -> Option<Duration> {
        let (at, _) = self.hosts[host].machine.as_ref()?.deadline()?;
        Some(at.since_boot())
    }

    fn health(&self, host: usize) -> Health {
        match self.now < self.hosts[host].ill_until {
            true => Health::Bad("the check fails".into()),
            false => Health::Good,
        }
    }

    fn priority(&self, host: usize) -> i32 {
        let number = i32::try_from(host).unwrap_or_default();
        number * i32::from(self.schedule.preempts)
    }

    fn timestamp(&self) -> Timestamp {
        Timestamp::from_boot(self.now)
    }

    /// Schedules an event after a random number of milliseconds.
    fn within(&mut self, least: u64, most: u64, event: Event) {
        let delay = Duration::from_millis(self.rng.u64(least..=most));
        self.agenda.push(self.now + delay, event);
    }
}
