//! Pure: one run of the daemon: the shipped machines and what they share, run as `driver` and
//! `store::hub` run them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, Failure, FailureKind, OpId};
use vip_core::election::health::Health;
use vip_core::election::lease::LeaseTerms;
use vip_core::election::machine::{Event as Input, Machine, Options, Params};
use vip_core::election::note::PreviousSession;
use vip_core::election::pacing::Pacing;
use vip_core::election::peer::{GroupId, VoterAnswer};
use vip_core::election::session::SessionId;
use vip_core::election::target::{VipOrder, VipReport, VipTarget};
use vip_core::election::time::Timestamp;
use vip_core::election::voters::VoterKind;
use vip_core::sharing::{BatchId, LocalGroupId, SessionClass, Sharing, Ticket};
use vip_store::access::StoreKind;

use super::event::{Event, ProcessEvent};
use super::requests::Request;
use super::{Violation, World};
use crate::group;
use crate::process::{CallsAtOnce, STOP_TIMEOUT, previous_session};
use crate::request::{self, failure};
use crate::schedule::{TTL, UNLISTED_WAIT};
use crate::trace::Who;

/// The result of a call.
pub(super) type Outcome = Result<Answer, Failure>;

/// How often a leader sends heartbeats: less often than the daemon, so that there are fewer events.
const PEER_INTERVAL: Duration = Duration::from_millis(400);

/// A running daemon.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) number: u64,
    pub(super) sharing: Sharing,
    pub(super) members: BTreeMap<usize, Member>,
    /// The group of each local group id that was ever used.
    pub(super) groups_by_local_id: BTreeMap<LocalGroupId, usize>,
    pub(super) pending_batches: BTreeSet<BatchId>,
    pub(super) tickets: BTreeMap<Ticket, (LocalGroupId, OpId)>,
    /// The last answer to a read of each group. Used only if the rule is broken that a read does
    /// not answer later calls.
    pub(super) old_reads: BTreeMap<LocalGroupId, (Duration, Outcome)>,
    pub(super) frozen: u32,
    /// What has happened to it while it was frozen, to be handled after the thaw.
    held: Vec<ProcessEvent>,
    pub(super) wake: Option<Duration>,
    pub(super) stopping: bool,
    pub(super) calls_now: CallsAtOnce,
    /// The live sessions that answers have shown to the process. `departures` holds the times at
    /// which its groups have ended.
    known: BTreeSet<SessionId>,
    departures: Vec<Duration>,
}

/// One group of a process.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) local_id: LocalGroupId,
    pub(super) machine: Machine,
    pub(super) inputs: VecDeque<Input>,
    /// The calls that its driver waits for, with their tickets if they went through [`Sharing`].
    pub(super) waits: BTreeMap<OpId, Option<Ticket>>,
    pub(super) order: VipOrder,
    pub(super) stopping: bool,
}

impl Member {
    pub(super) fn session(&self) -> Option<SessionId> {
        self.machine.status().session
    }

    pub(super) fn completed(&mut self, op: OpId, result: Outcome) {
        if self.waits.remove(&op).is_some() {
            self.inputs.push_back(Input::Completed { op, result });
        }
    }
}

impl World<'_> {
    /// Starts the daemon as a supervisor does, unless it is already running.
    pub(super) fn start(&mut self, host: usize) {
        if self.hosts[host].process.is_some() {
            return;
        }
        let number = self.number();
        self.trace
            .say(self.now, Who::Host(host), || format!("p{number} starts"));
        let sharing = Sharing::default();
        self.hosts[host].process = Some(Process {
            number,
            sharing: match self.broken {
                Some(rule) => sharing.breaking(rule),
                None => sharing,
            },
            members: BTreeMap::new(),
            groups_by_local_id: BTreeMap::new(),
            pending_batches: BTreeSet::new(),
            tickets: BTreeMap::new(),
            old_reads: BTreeMap::new(),
            frozen: 0,
            held: Vec::new(),
            wake: None,
            stopping: false,
            calls_now: CallsAtOnce::default(),
            known: BTreeSet::new(),
            departures: Vec::new(),
        });
        self.reload(host);
    }

    /// Starts and stops groups to match the configuration.
    pub(super) fn reload(&mut self, host: usize) {
        let Some(process) = &self.hosts[host].process else {
            return;
        };
        if process.stopping || process.frozen > 0 {
            return;
        }
        let mut new = Vec::new();
        for group in 0..self.schedule.session_classes.len() {
            let wanted = self.hosts[host].out[group] == 0;
            let process = self.hosts[host].process.as_mut();
            match process.and_then(|process| process.members.get_mut(&group)) {
                Some(member) if !wanted && !member.stopping => {
                    member.stopping = true;
                    member.inputs.push_back(Input::Stop);
                    let too_long = ProcessEvent::TooLong(Some(member.local_id));
                    self.later(STOP_TIMEOUT, host, too_long);
                }
                None if wanted => new.push(group),
                Some(_) | None => {}
            }
        }
        // All groups are registered before the first of them makes a call.
        let new: Vec<(usize, LocalGroupId, PreviousSession)> = new
            .into_iter()
            .map(|group| {
                let local_id = LocalGroupId(self.number());
                let before = previous_session(self.hosts[host].notes[group].clone(), true);
                if let Some(process) = &mut self.hosts[host].process {
                    process.groups_by_local_id.insert(local_id, group);
                    let class =
                        u64::try_from(self.schedule.session_classes[group]).unwrap_or_default();
                    process.sharing.enter(
                        local_id,
                        &group.to_string(),
                        SessionClass(class),
                        &before,
                    );
                }
                (group, local_id, before)
            })
            .collect();
        for (group, local_id, before) in new {
            self.enter(host, group, local_id, before);
        }
        self.pump(host);
    }

    fn enter(
        &mut self,
        host: usize,
        group: usize,
        local_id: LocalGroupId,
        before: PreviousSession,
    ) {
        self.tally.saw(match before {
            PreviousSession::Nothing => "groups started anew",
            PreviousSession::Leftover { .. } => "groups started with a leftover",
            PreviousSession::Adoptable { .. } => "groups started with a session to adopt",
        });
        self.trace.say(self.now, Who::Host(host), || {
            format!("g{group} is {local_id:?}, before it {before:?}")
        });
        let process = self.hosts[host].process.as_ref();
        let contact = process.map(|process| group::contact(host, process.number));
        let lock_delay = self.schedule.lock_delay;
        let terms = LeaseTerms::managed(lock_delay, TTL).with_unlisted_wait(UNLISTED_WAIT);
        let (terms, pacing) = match self.schedule.is_direct {
            true => (
                terms.with_fence().with_direct_lock_delay(lock_delay),
                Pacing::SEVERAL,
            ),
            false => (terms, Pacing::LARGE),
        };
        let params = Params {
            terms,
            value: request::value(host),
            session_name: format!("p{}", local_id.0),
            group: GroupId(u64::try_from(group).unwrap_or_default()),
            previous_session: before,
            proven: None,
            options: Options {
                candidates: self.schedule.candidates,
                health: self.health(host, group),
                peer_interval: self.schedule.vouches.then_some(PEER_INTERVAL),
                first_contact: contact.filter(|_| self.schedule.vouches),
                machine: self.schedule.vouches.then(|| group::machine(host)),
                ..Options::default()
            },
        };
        let order = params.first_order();
        let seed = self.draw.u64(..);
        let local = self.hosts[host].clock.read(self.now);
        let pacing = Pacing {
            confirm_slots: 4,
            ..pacing
        };
        let (machine, actions) = Machine::start_paced(params, pacing.into(), local, seed);
        let member = Member {
            local_id,
            machine,
            inputs: VecDeque::new(),
            waits: BTreeMap::new(),
            order,
            stopping: false,
        };
        if let Some(process) = &mut self.hosts[host].process {
            process.members.insert(group, member);
        }
        if order.target == VipTarget::Absent {
            self.report(host, local_id, order.version, false);
        }
        self.carry_out(host, group, actions);
    }

    /// Tells the daemon to stop.
    pub(super) fn stop(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        if std::mem::replace(&mut process.stopping, true) {
            return;
        }
        for member in process.members.values_mut() {
            if !std::mem::replace(&mut member.stopping, true) {
                member.inputs.push_back(Input::Stop);
            }
        }
        self.later(STOP_TIMEOUT, host, ProcessEvent::TooLong(None));
        self.pump(host);
    }

    /// Ends the process. The address stays in the kernel as the process left it.
    pub(super) fn die(&mut self, host: usize) {
        self.hosts[host].process = None;
        self.trace
            .say(self.now, Who::Host(host), || "daemon gone".to_owned());
    }

    pub(super) fn thaw(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        process.frozen = process.frozen.saturating_sub(1);
        if process.frozen > 0 {
            return;
        }
        let mut held = std::mem::take(&mut process.held);
        held.push(ProcessEvent::Wake);
        for what in held {
            let nap = self.nap();
            self.later(nap, host, what);
        }
        self.after(Duration::from_millis(10), Event::Reload(host));
    }

    fn health(&self, host: usize, group: usize) -> Health {
        let it = &self.hosts[host];
        let is_critical = it.critical[self.schedule.session_classes[group]] > 0;
        if it.unfit[group] > 0 || is_critical && self.schedule.store == StoreKind::Etcd {
            Health::Bad("unfit".to_owned())
        } else {
            Health::Good
        }
    }

    /// Gives the current health of a host to its daemon, for one group.
    pub(super) fn probe(&mut self, host: usize, group: usize) {
        let health = self.health(host, group);
        let process = self.hosts[host].process.as_mut();
        if let Some(member) = process.and_then(|process| process.members.get_mut(&group)) {
            member.inputs.push_back(Input::Health(health));
            self.pump(host);
        }
    }

    /// Handles what happens to a process.
    pub(super) fn happens_to(&mut self, host: usize, number: u64, what: ProcessEvent) {
        let now = self.now;
        let clock = self.hosts[host].clock;
        let local = clock.read(now);
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        if process.number != number {
            return;
        }
        if process.frozen > 0 {
            process.held.push(what);
            return;
        }
        match what {
            ProcessEvent::Wake => {
                if process.wake.is_some_and(|wake| wake <= now) {
                    process.wake = None;
                }
            }
            ProcessEvent::Answer(request, results) => {
                if !process.pending_batches.remove(&request.id) {
                    self.tally.saw("late or doubled answers");
                    return;
                }
                process.sharing.done(local, request.id, results.clone());
                self.learn(host, &request, &results);
            }
            ProcessEvent::Lost(request) => {
                if !process.pending_batches.remove(&request.id) {
                    return;
                }
                let lost = || Err(failure(FailureKind::Unavailable));
                let lost = request.parts.iter().map(|_| lost()).collect();
                process.sharing.done(local, request.id, lost);
            }
            ProcessEvent::Heard {
                group,
                from,
                datagram,
            } => {
                if let Some(member) = process.members.get_mut(&group) {
                    member.inputs.push_back(Input::Heard {
                        at: local,
                        from: group::address(from),
                        said: (*datagram).clone(),
                    });
                }
            }
            ProcessEvent::Vouched {
                group,
                by,
                question,
            } => {
                if let Some(member) = process.members.get_mut(&group) {
                    let asked_at = Timestamp::from_sequence(question);
                    let asked_at = clock.when(asked_at);
                    self.observer.vouched(host, group, asked_at);
                    self.tally.saw("answers of voters");
                    member.inputs.push_back(Input::Vouched(vec![VoterAnswer {
                        by,
                        question,
                        voter: VoterKind::Prompt,
                    }]));
                }
            }
            ProcessEvent::News(watch, answer) => {
                let member = process.members.get_mut(&watch.group);
                if let Some(member) = member.filter(|member| member.local_id == watch.local_id) {
                    member.completed(watch.op, Ok(answer));
                }
            }
            ProcessEvent::TimeOut(local_id, op) => {
                let mut members = process.members.values_mut();
                let Some(member) = members.find(|member| member.local_id == local_id) else {
                    return;
                };
                if let Some(Some(ticket)) = member.waits.get(&op) {
                    process.sharing.forget(*ticket);
                    process.tickets.remove(ticket);
                }
                member.completed(op, Err(failure(FailureKind::Unavailable)));
            }
            ProcessEvent::Report(local_id, version, held) => {
                let mut members = process.members.iter_mut();
                let Some((group, member)) = members.find(|(_, it)| it.local_id == local_id) else {
                    return;
                };
                if member.order.version != version {
                    return;
                }
                if !held {
                    self.observer.off(host, *group);
                }
                member.inputs.push_back(Input::Vip(VipReport {
                    version,
                    held,
                    is_fenced: held && self.schedule.is_direct,
                    is_bypassed: false,
                    blocker: None,
                }));
            }
            ProcessEvent::TooLong(None) => {
                if process.stopping {
                    self.tally.saw("stops that took too long");
                    self.die(host);
                }
                return;
            }
            ProcessEvent::TooLong(Some(local_id)) => {
                let mut members = process.members.iter();
                let group = members.find(|(_, member)| member.local_id == local_id);
                if let Some(group) = group.map(|(group, _)| *group) {
                    self.tally.saw("groups that took too long to stop");
                    self.depart(host, group);
                }
            }
        }
        self.pump(host);
    }

    /// Records what an answer proves, and which sessions it shows to the process.
    fn learn(&mut self, host: usize, request: &Request, results: &[Outcome]) {
        for (part, result) in request.parts.iter().zip(results) {
            match (&part.call, result) {
                (Call::Read, Ok(Answer::Lock(read))) => {
                    if let Some(holder) = read.state.holder() {
                        let own = self.session_of(host, part.group).as_ref() == Some(holder);
                        let here = (host, part.group);
                        self.observer.proven(here, holder, own, request.sent);
                    }
                }
                (
                    Call::Change(Change::TakeOver {
                        session: Some(session),
                        ..
                    }),
                    Ok(_),
                ) => {
                    self.tally.saw("locks taken from their holder");
                    self.observer
                        .proven((host, part.group), session, true, request.sent);
                }
                (
                    Call::Change(
                        Change::Acquire { session, .. } | Change::SetVoters { session, .. },
                    ),
                    Ok(_),
                ) => {
                    let here = (host, part.group);
                    self.observer.proven(here, session, true, request.sent);
                }
                (_, Err(refused)) if refused.kind == FailureKind::LockDelayed => {
                    self.tally.saw("acquires refused by lock-delay");
                }
                (Call::Change(Change::DetachSession { .. }), Ok(_)) => {
                    self.tally.saw("sessions left with a proof")
                }
                (Call::Change(Change::HandOver { .. }), Ok(_)) => self.tally.saw("handovers"),
                (_, Ok(Answer::Created(id) | Answer::Found(Some(id)))) => {
                    self.tally.saw("sessions made or found");
                    self.count_sessions(host, id);
                }
                (_, _) => {}
            }
        }
    }

    fn session_of(&self, host: usize, group: usize) -> Option<SessionId> {
        let process = self.hosts[host].process.as_ref()?;
        process.members.get(&group)?.session()
    }

    fn count_sessions(&mut self, host: usize, new: &SessionId) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        process.known.insert(new.clone());
        let store = &self.store;
        process.known.retain(|id| store.has_session(id));
        // A session that no group gives back lives until its TTL ends it, which can take twice the
        // TTL.
        let lately = self.now.saturating_sub(2 * TTL);
        process.departures.retain(|at| *at >= lately);
        let most = self.schedule.session_classes.len() + process.departures.len() + 1;
        let count = process.known.len();
        if count > most {
            self.violation = Some(Violation::Sessions(host, count));
        }
    }

    /// Removes a group that has ended.
    pub(super) fn depart(&mut self, host: usize, group: usize) {
        self.say(host, group, "has ended");
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        if let Some(member) = process.members.remove(&group) {
            process.sharing.depart(member.local_id);
            process
                .tickets
                .retain(|_, (local_id, _)| *local_id != member.local_id);
            process.departures.push(self.now);
        }
        if process.stopping && process.members.is_empty() {
            self.die(host);
        } else {
            self.after(Duration::from_millis(10), Event::Reload(host));
        }
    }
}
