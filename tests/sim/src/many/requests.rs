//! Pure: the requests that groups share, on their way to the store and back, and how it carries
//! them out.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, FailureKind, OpId};
use vip_core::sharing::{Batch, BatchId, BatchKind, LocalGroupId};
use vip_store::access::StoreKind;

use super::event::{Event, ProcessEvent};
use super::process::Outcome;
use super::{World, key};
use crate::change::Sender;
use crate::group;
use crate::reads::{self, WATCH_WAIT};
use crate::replica::{Command, Replica};
use crate::request::{self, SERF, failure};
use crate::schedule::TTL;
use crate::store::{self, Health, Op, Session};
use crate::trace::Who;

/// The largest number of requests that a process may have under way. The second summand is for
/// overdue ones.
const MAX_PENDING_BATCHES: usize = 15 + 16;

/// A request that is under way.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) host: usize,
    pub(super) process: u64,
    pub(super) id: BatchId,
    /// When it was sent, in true time.
    pub(super) sent: Duration,
    pub(super) parts: Vec<Part>,
    kind: Kind,
}

/// The part of a request that concerns one group.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) group: usize,
    pub(super) call: Call,
    /// The result, if it is already known.
    result: Option<Outcome>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Read,
    Change,
    One,
}

/// A blocking read of one group.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) host: usize,
    pub(super) process: u64,
    pub(super) local_id: LocalGroupId,
    pub(super) group: usize,
    pub(super) op: OpId,
    /// The last index that the group has seen.
    pub(super) index: u64,
    pub(super) call: Call,
}

impl Watch {
    fn news(&self, store: &Replica) -> bool {
        reads::has_news(store, &key(self.group), &self.call, self.index)
    }
}

/// Returns the name of the check that the sessions of a session class are bound to.
pub(super) fn check(class: usize) -> String {
    format!("check{class}")
}

impl World<'_> {
    /// Registers all nodes and their checks with Consul.
    pub(super) fn found(&mut self) {
        for host in 0..self.hosts.len() {
            for check in [SERF.to_owned(), check(0), check(1)] {
                self.set_check(host, check, Health::Passing);
            }
        }
    }

    pub(super) fn set_check(&mut self, host: usize, check: String, health: Health) {
        if self.schedule.store == StoreKind::Etcd {
            for group in 0..self.schedule.session_classes.len() {
                self.probe(host, group);
            }
            return;
        }
        let node = request::node(host);
        self.by_hand(Command::Consul(store::Command::SetCheck {
            node,
            check,
            health,
        }));
    }

    /// Applies a command directly, as if somebody sent it who needs no network.
    pub(super) fn by_hand(&mut self, command: Command) {
        // None of these commands is refused.
        let _ = self.store.apply(self.now, &command);
        self.changed();
    }

    /// Sends a batch of calls from a process to Consul.
    pub(super) fn send(&mut self, host: usize, batch: Batch) {
        let local = self.hosts[host].clock.lasts(batch.timeout);
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        let part = |(local_id, call): (LocalGroupId, Call)| Part {
            group: process
                .groups_by_local_id
                .get(&local_id)
                .copied()
                .unwrap_or_default(),
            call,
            result: None,
        };
        let (kind, parts) = match batch.kind {
            BatchKind::Read(groups_by_id) => {
                let calls = groups_by_id
                    .into_iter()
                    .map(|local_id| (local_id, Call::Read));
                (Kind::Read, calls.map(part).collect())
            }
            BatchKind::Change(changes) => {
                let calls = changes.into_iter();
                let calls = calls.map(|(local_id, change)| (local_id, Call::Change(change)));
                (Kind::Change, calls.map(part).collect())
            }
            BatchKind::One(local_id, call) => (Kind::One, vec![part((local_id, call))]),
        };
        let request = Rc::new(Request {
            host,
            process: process.number,
            id: batch.id,
            sent: self.now,
            parts,
            kind,
        });
        for part in &request.parts {
            if let Call::Change(
                Change::Release { session, .. } | Change::HandOver { session, .. },
            ) = &part.call
            {
                self.observer.spent.insert((part.group, session.clone()));
            }
        }
        process.pending_batches.insert(batch.id);
        let count = process.pending_batches.len();
        if count > MAX_PENDING_BATCHES {
            self.violation = Some(super::Violation::Errands(host, count));
        }
        if request.parts.len() > 1 {
            self.tally.saw(match kind {
                Kind::Read => "reads of several groups",
                Kind::Change | Kind::One => "changes of several groups",
            });
        }
        self.trace.say(self.now, Who::Host(host), || {
            let parts = request.parts.iter();
            let asked: Vec<String> = parts
                .map(|part| format!("g{} {:?}", part.group, part.call))
                .collect();
            format!("asks {}", asked.join("; "))
        });
        let lost = ProcessEvent::Lost(Rc::clone(&request));
        self.later(local, host, lost);
        self.travel(request);
    }

    fn travel(&mut self, request: Rc<Request>) {
        if !self.network.asks(request.host) {
            return;
        }
        if self.network.doubled(&mut self.draw)
            && let Some(again) = self.network.transit(&mut self.draw)
        {
            self.after(again, Event::Arrive(Rc::clone(&request)));
        }
        if let Some(transit) = self.network.transit(&mut self.draw) {
            self.after(transit, Event::Arrive(request));
        }
    }

    /// Sends a blocking read to Consul.
    pub(super) fn watch(&mut self, host: usize, watch: Watch) {
        if self.network.asks(host)
            && let Some(transit) = self.network.transit(&mut self.draw)
        {
            self.after(transit, Event::Watch(Rc::new(watch)));
        }
    }

    /// Handles a blocking read that has reached Consul.
    pub(super) fn watched(&mut self, watch: Rc<Watch>) {
        if watch.news(&self.store) {
            self.tell(&watch);
        } else {
            self.after(WATCH_WAIT, Event::WatchOver(Rc::clone(&watch)));
            self.watches.push(watch);
        }
    }

    pub(super) fn watch_over(&mut self, watch: &Rc<Watch>) {
        let before = self.watches.len();
        self.watches.retain(|other| !Rc::ptr_eq(other, watch));
        if self.watches.len() < before {
            self.tell(watch);
        }
    }

    fn tell(&mut self, watch: &Rc<Watch>) {
        let answer = reads::answer(&self.store, &key(watch.group), &watch.call);
        if self.network.hears(watch.host)
            && let Some(transit) = self.network.transit(&mut self.draw)
        {
            let news = ProcessEvent::News(Rc::clone(watch), answer);
            self.to(transit, watch.host, watch.process, news);
        }
    }

    /// Answers the blocking reads for which there is a change, and schedules the next check of the
    /// TTLs. Must be called after every change of Consul's state.
    fn changed(&mut self) {
        let (news, waiting) = std::mem::take(&mut self.watches)
            .into_iter()
            .partition(|watch| watch.news(&self.store));
        self.watches = waiting;
        let news: Vec<Rc<Watch>> = news;
        for watch in news {
            self.tell(&watch);
        }
        if let Some(next) = self.timers.next()
            && self.ttl_at.is_none_or(|at| next < at || at <= self.now)
        {
            self.ttl_at = Some(next);
            self.at(next.max(self.now), Event::Ttl);
        }
    }

    pub(super) fn ttl(&mut self) {
        for session in self.timers.expired(self.now) {
            if self.store.has_session(&session) {
                self.tally.saw("sessions ended by ttl");
                self.trace.say(self.now, Who::Store, || {
                    format!("the ttl of {session} is over")
                });
                self.by_hand(Command::EndSession(session));
            }
        }
        self.changed();
    }

    /// Handles a request that has reached Consul.
    pub(super) fn arrive(&mut self, request: Rc<Request>) {
        let results: Vec<Outcome> = match request.kind {
            Kind::Read => {
                let parts = request.parts.iter();
                parts
                    .map(|part| Ok(reads::answer(&self.store, &key(part.group), &part.call)))
                    .collect()
            }
            Kind::One => {
                let parts = request.parts.iter();
                parts.map(|part| self.one(&request, part)).collect()
            }
            Kind::Change => {
                self.change(&request);
                return;
            }
        };
        self.answer(&request, results);
    }

    /// Carries out the changes of several groups in one transaction. If some of them would be
    /// refused, notes their results, and sends the request again for the rest. On etcd, each
    /// change is a transaction of its own within that one, and none depends on another.
    fn change(&mut self, request: &Rc<Request>) {
        let mut next = Request::clone(request);
        let vouches = self.schedule.vouches;
        let sender = Sender {
            value: request::value(request.host),
            secret: request.process,
            priority: 0,
            lock_delay: self.schedule.lock_delay,
            contact: vouches.then(|| group::contact(request.host, request.process)),
            machine: vouches.then(|| group::machine(request.host)),
            witness: false,
        };
        let mut refused = false;
        let mut all: Vec<Op> = Vec::new();
        for part in &mut next.parts {
            if part.result.is_some() {
                continue;
            }
            let Call::Change(change) = &part.call else {
                continue;
            };
            let key = key(part.group);
            let alone = sender.command(self.schedule.store, &key, change);
            let Command::Consul(store::Command::Txn(operations)) = &alone else {
                let reply = self.store.apply(self.now, &alone);
                if *change == Change::RegisterMember {
                    self.tally.saw("members registered");
                }
                part.result = Some(sender.outcome(&key, change, &alone, &reply));
                continue;
            };
            let admitted = self.store.admit(self.now, &alone);
            let tried = admitted.and_then(|()| self.store.clone().apply(self.now, &alone));
            if tried.is_err() {
                part.result = Some(sender.outcome(&key, change, &alone, &tried));
                refused = true;
                continue;
            }
            if *change == Change::RegisterMember {
                self.tally.saw("members registered");
            }
            all.extend_from_slice(operations);
        }
        if refused && !all.is_empty() {
            self.tally.saw("changes told apart");
            self.travel(Rc::new(next));
            return;
        }
        let is_empty = all.is_empty();
        let all = Command::Consul(store::Command::Txn(all));
        let done = match is_empty {
            true => Ok(Vec::new()),
            false => self.store.apply(self.now, &all),
        };
        let outcome = |part: Part| match (part.result, &part.call) {
            (Some(result), _) => result,
            (None, Call::Change(change)) => sender.outcome(&key(part.group), change, &all, &done),
            (None, call) => unreachable!("{call:?} is no change"),
        };
        let results = next.parts.into_iter().map(outcome).collect();
        self.changed();
        self.answer(request, results);
    }

    fn one(&mut self, request: &Request, part: &Part) -> Outcome {
        let now = self.now;
        match &part.call {
            Call::CreateSession { name, .. } => {
                let session = Session {
                    name: name.clone(),
                    node: request::node(request.host),
                    ttl: TTL,
                    lock_delay: self.schedule.lock_delay,
                    checks: vec![
                        SERF.to_owned(),
                        check(self.schedule.session_classes[part.group]),
                    ],
                    keeps_keys: self.schedule.vouches,
                };
                let command = Command::create(self.schedule.store, session, self.number());
                self.store.apply(now, &command).map_err(failure)?;
                let id = command.created().expect("it creates a session");
                let armed = self.store.renew(&mut self.timers, now, &id, &mut self.draw);
                armed.map_err(failure)?;
                self.changed();
                Ok(Answer::Created(id))
            }
            // A session that groups share has the name that the first of them gave it.
            Call::FindSession { name, id } => Ok(Answer::Found(match id {
                Some(id) => self.store.has_session(id).then(|| id.clone()),
                None => self.store.find(name, None),
            })),
            Call::RenewSession(id) => {
                let renewed = self.store.renew(&mut self.timers, now, id, &mut self.draw);
                renewed.map_err(failure)?;
                self.changed();
                Ok(Answer::Done)
            }
            Call::DestroySession(id) | Call::Depose(id) => {
                self.timers.disarm(id);
                self.by_hand(Command::EndSession(id.clone()));
                Ok(Answer::Done)
            }
            Call::SessionLockDelay(id) => Ok(Answer::LockDelay(self.store.lock_delay(id))),
            Call::Read
            | Call::Watch { .. }
            | Call::WatchThroughLeader { .. }
            | Call::WatchGroup { .. }
            | Call::Change(_)
            | Call::RegisterLivenessCheck { .. }
            | Call::PassLivenessCheck
            | Call::DeregisterLivenessCheck => Err(failure(FailureKind::Refused)),
        }
    }

    fn answer(&mut self, request: &Rc<Request>, results: Vec<Outcome>) {
        let (host, process) = (request.host, request.process);
        if !self.network.hears(host) {
            return;
        }
        let answer = ProcessEvent::Answer(Rc::clone(request), results);
        if self.network.doubled(&mut self.draw)
            && let Some(again) = self.network.transit(&mut self.draw)
        {
            self.to(again, host, process, answer.clone());
        }
        if let Some(transit) = self.network.transit(&mut self.draw) {
            self.to(transit, host, process, answer);
        }
    }
}
