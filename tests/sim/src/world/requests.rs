//! Pure: the requests of the daemons on their way to the store, and the answers on their way back.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, Failure, FailureKind, OpId};
use vip_core::election::session::SessionId;
use vip_core::election::status::Phase;
use vip_store::access::StoreKind;

use super::{Event, World};
use crate::network::LATEST;
use crate::process::Process;
use crate::raft::SERVERS;
use crate::request::{self, Request, failure};
use crate::schedule::TTL;
use crate::trace::Who;

impl World<'_> {
    /// Sends a request from a daemon to its agent, or to a member of etcd.
    pub(super) fn send(&mut self, host: usize, op: OpId, call: Call, timeout: Duration) {
        // An earlier version knows no members. The machine waits for no answer to this.
        if self.hosts[host].plan.old && call == Call::Change(Change::RegisterMember) {
            return;
        }
        let times_out = self.now + self.hosts[host].clock.lasts(timeout);
        let feeds = matches!(
            call,
            Call::RegisterLivenessCheck { .. } | Call::PassLivenessCheck
        );
        let keeps_lease = self.is_etcd() && (feeds || matches!(call, Call::RenewSession(_)));
        if feeds || keeps_lease {
            self.hosts[host].fed = self.now;
        }
        let via = self.node_for(host, &call);
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        let word = if let Call::Depose(leader) = &call {
            process.last_word_of(leader)
        } else {
            None
        };
        let request = Rc::new(Request {
            host,
            via,
            session: keeps_lease
                .then(|| process.machine.status().session)
                .flatten(),
            process: process.number,
            secret: process.secret,
            plan: process.plan,
            op,
            call,
            sent: self.now,
            shown: process.shown_index(),
            times_out,
            last_heartbeat_sent: word,
            timeout_scheduled: Cell::new(false),
            carried_out: Cell::new(false),
        });
        process.pending.insert(op, Rc::clone(&request));
        self.record_list(&request);
        if let Some(answer) = self.own_answer(&request) {
            let pause = self.nap();
            self.after(pause, Event::Reply(request, Box::new(Ok(answer))));
            return;
        }
        if !self.network.asks(host) {
            self.schedule_timeout(&request);
            return;
        }
        if self.network.slow_writes > 0 && matches!(request.call, Call::Change(_)) {
            self.schedule_timeout(&request);
            if self.draw.u8(..3) > 0 {
                let transit = LATEST.mul_f64(self.draw.f64().powi(4));
                self.after(transit, Event::Arrive(request));
            }
            return;
        }
        match self.network.transit(&mut self.draw) {
            Some(transit) => self.after(transit, Event::Arrive(Rc::clone(&request))),
            None => self.schedule_timeout(&request),
        }
        if self.network.doubled(&mut self.draw)
            && let Some(transit) = self.network.transit(&mut self.draw)
        {
            self.after(transit, Event::Arrive(request));
        }
    }

    /// Schedules the timeout of a request, so that the daemon does not wait for longer than it
    /// wants to.
    pub(super) fn schedule_timeout(&mut self, request: &Rc<Request>) {
        if !request.timeout_scheduled.replace(true) {
            let at = request.times_out.max(self.now);
            self.at(at, Event::Timeout(Rc::clone(request)));
        }
    }

    /// Handles a request that has reached its host's agent, or has had the time to reach its member of etcd.
    pub(super) fn arrive(&mut self, request: Rc<Request>) {
        let node = request.via;
        let is_off = node != request.host && self.hosts.get(node).is_some_and(|it| it.off > 0);
        if is_off || !self.network.passes(request.host, node) {
            self.schedule_timeout(&request);
        } else if self.nodes[node].down > 0 {
            self.refuse(&request);
        } else if self.nodes[node].frozen > 0 {
            self.schedule_timeout(&request);
            self.nodes[node].held.push(request);
        } else if Self::is_denied(&request) {
            let refused = Err(failure(FailureKind::Denied));
            self.answer(node, &request, refused, Duration::ZERO);
        } else if let Call::Watch { index } | Call::WatchGroup { index: index @ 1.. } = request.call
        {
            self.watch(request, index);
        } else if let Call::WatchThroughLeader { index } = request.call
            && self.is_etcd()
        {
            self.watch(request, index);
        } else if let Call::RegisterLivenessCheck { .. }
        | Call::PassLivenessCheck
        | Call::DeregisterLivenessCheck = request.call
            && !self.is_etcd()
        {
            self.serve(&request);
        } else {
            self.forward(request);
        }
    }

    /// Forwards a request to the server that the agent believes to be the raft leader, and handles
    /// it there.
    fn forward(&mut self, request: Rc<Request>) {
        let node = request.via;
        let Some(server) = self.leader_for(node) else {
            if self.draw.bool() {
                self.refuse(&request);
            } else {
                self.schedule_timeout(&request);
            }
            return;
        };
        if self.nodes[server].frozen > 0 {
            self.schedule_timeout(&request);
            self.nodes[server].held.push(request);
            return;
        }
        let leads = self.cluster.leader == Some(server);
        let reading = &self.cluster.servers[server].store;
        match &request.call {
            // etcd's leader knows its leases, and asks nobody.
            Call::FindSession { name, id } if self.is_etcd() => {
                let found = reading.find(name, id.as_ref());
                self.answer(server, &request, Ok(Answer::Found(found)), Duration::ZERO);
            }
            Call::WatchGroup { .. } if self.is_etcd() => self.read_after_watch(node, &request),
            Call::Read | Call::FindSession { .. } | Call::SessionLockDelay(_)
                if !leads || !self.quorum(server) =>
            {
                self.schedule_timeout(&request);
            }
            Call::Read => {
                let read = request::read(reading, &request);
                self.answer(server, &request, Ok(read), Duration::ZERO);
            }
            Call::FindSession { name, id } => {
                let found = reading.find(name, id.as_ref());
                self.answer(server, &request, Ok(Answer::Found(found)), Duration::ZERO);
            }
            Call::SessionLockDelay(id) => {
                let answer = Ok(Answer::LockDelay(reading.lock_delay(id)));
                self.answer(server, &request, answer, Duration::ZERO);
            }
            Call::RenewSession(id) => self.keep_alive(server, id, &request),
            Call::RegisterLivenessCheck { .. } | Call::PassLivenessCheck => {
                if let Some(id) = &request.session {
                    self.keep_alive(server, id, &request);
                }
            }
            Call::WatchThroughLeader { index } | Call::WatchGroup { index } => {
                self.watch_at(server, Rc::clone(&request), *index)
            }
            Call::Watch { .. }
            | Call::DeregisterLivenessCheck
            | Call::CreateSession { .. }
            | Call::DestroySession(_)
            | Call::Change(_)
            | Call::Depose(_) => {
                let id = self.number();
                if let Some(command) = request::command(self.schedule.store, &request, TTL, id) {
                    self.propose(server, command, Some(request));
                }
            }
        }
    }

    fn keep_alive(&mut self, server: usize, id: &SessionId, request: &Rc<Request>) {
        let renewed = self.renew(server, id, request);
        if renewed.is_ok() && self.cluster.leader != Some(server) {
            self.tally.saw("renewals by a deposed leader");
        }
        let answer = renewed.map(|()| Answer::Done).map_err(failure);
        self.answer(server, request, answer, Duration::ZERO);
    }

    /// Returns the server that a node believes to be the raft leader, if it reaches one.
    pub(super) fn leader_for(&mut self, node: usize) -> Option<usize> {
        let leader = self
            .cluster
            .leader
            .filter(|leader| self.nodes[*leader].down == 0 && self.network.passes(node, *leader));
        let deposed = (0..SERVERS).find(|server| {
            Some(*server) != self.cluster.leader
                && self.cluster.servers[*server].believes_until > self.now
                && self.nodes[*server].down == 0
                && self.network.passes(node, *server)
        });
        match (leader, deposed) {
            (leader, None) => leader,
            (None, deposed) => deposed,
            (Some(_), Some(deposed)) if deposed == node || self.draw.u8(..3) == 0 => Some(deposed),
            (leader, Some(_)) => leader,
        }
    }

    /// Answers that the store is unavailable. Either the agent says so at once, or nothing accepts the
    /// connection.
    pub(super) fn refuse(&mut self, request: &Rc<Request>) {
        let pause = self.millis(0, 8);
        let answer = Err(failure(FailureKind::Unavailable));
        self.answer(request.via, request, answer, pause);
    }

    /// Sends an answer back from a server, `pause` later.
    pub(super) fn answer(
        &mut self,
        server: usize,
        request: &Rc<Request>,
        result: Result<Answer, Failure>,
        pause: Duration,
    ) {
        let (node, via) = (request.host, request.via);
        let passes = self.network.passes(server, via) && self.network.passes(via, node);
        if !passes || !self.network.hears(node) {
            self.schedule_timeout(request);
            return;
        }
        let Some(transit) = self.network.transit(&mut self.draw) else {
            // The answer is lost. If that is because the connection broke, the daemon notices it.
            if self.draw.u8(..3) == 0 {
                let reset = Err(failure(FailureKind::Unavailable));
                let event = Event::Reply(Rc::clone(request), Box::new(reset));
                self.after(pause + Duration::from_millis(1), event);
            } else {
                self.schedule_timeout(request);
            }
            return;
        };
        if self.network.doubled(&mut self.draw)
            && let Some(again) = self.network.transit(&mut self.draw)
        {
            let event = Event::Reply(Rc::clone(request), Box::new(result.clone()));
            self.after(pause + again, event);
        }
        let at = self.now + pause + transit;
        if at > request.times_out {
            self.schedule_timeout(request);
        }
        self.at(at, Event::Reply(Rc::clone(request), Box::new(result)));
    }

    /// Gives an answer to the daemon. The machine also gets answers that the daemon no longer waits
    /// for.
    pub(super) fn reply(&mut self, request: &Rc<Request>, result: Result<Answer, Failure>) {
        let host = request.host;
        if matches!(&result, Err(failure) if failure.kind == FailureKind::Unavailable) {
            self.turn_away(request);
        }
        let it = &mut self.hosts[host];
        let Some(process) = &mut it.process else {
            return;
        };
        if process.number != request.process || process.task.ending {
            return;
        }
        let is_awaited = awaits(process, request);
        if is_awaited {
            process.pending.remove(&request.op);
            if let Ok(Answer::Created(id) | Answer::Found(Some(id))) = &result {
                let newest = self.cluster.leader.unwrap_or_default();
                let store = &self.cluster.servers[newest].store;
                let live = |id: &SessionId| store.has_session(id);
                self.invariants.taken_up(id, request.process, live);
            }
        } else {
            self.tally.saw("late or doubled answers");
        }
        let proof = match (&request.call, &result) {
            (
                Call::Change(
                    Change::Acquire { .. }
                    | Change::SetVoters { .. }
                    | Change::TakeOver {
                        session: Some(_), ..
                    },
                ),
                Ok(_),
            ) => true,
            (Call::Read, Ok(Answer::Lock(read))) => read
                .state
                .holder()
                .is_some_and(|session| self.invariants.owner(session) == Some(host)),
            _ => false,
        };
        if proof {
            let is_direct = |list| self.direct_lists.contains(&list);
            if !matches!(&result, Ok(Answer::Lock(read)) if read.state.list().is_some_and(is_direct))
            {
                it.granted = it.granted.max(request.sent);
            }
            self.invariants
                .proven(host, request.sent, request.plan.lock_delay);
            if let (Call::Read | Call::Change(Change::SetVoters { .. }), Some(restored)) =
                (&request.call, &mut self.invariants.restored)
            {
                restored.proven(host, process.knew);
            }
        }
        if let Err(refused) = &result
            && refused.kind == FailureKind::LockDelayed
        {
            self.tally.saw("acquires refused by lock-delay");
        }
        if let Ok(Answer::LockDelay(Some(lock_delay))) = &result
            && listens(process, request.op)
        {
            it.told = it.told.max(*lock_delay);
        }
        if let (Call::WatchGroup { index }, Ok(Answer::Group(read))) = (&request.call, &result)
            && self.schedule.store == StoreKind::Etcd
            && is_awaited
            && read.index >= *index
            && reads_group(process, request.op)
        {
            let lock_delays = read.candidates.iter().map(|it| it.lock_delay);
            process.longest_entry = lock_delays.fold(process.longest_entry, Duration::max);
        }
        self.trace.say(self.now, Who::Host(host), || {
            format!(
                "answer to {} (sent {:.4}): {}",
                shown(&request.call),
                request.sent.as_secs_f64(),
                shown_result(&result)
            )
        });
        let awaited = is_awaited.then(|| Rc::clone(request));
        process.inbox.push_back((request.op, result, awaited));
        self.pump(host);
    }

    /// Handles the timeout of a request.
    pub(super) fn time_out(&mut self, request: &Rc<Request>) {
        let host = request.host;
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        // A frozen process notices its timeouts when it thaws.
        if process.number != request.process || process.frozen > 0 {
            return;
        }
        if awaits(process, request) {
            process.pending.remove(&request.op);
            self.trace.say(self.now, Who::Host(host), || {
                format!("no answer to {}", shown(&request.call))
            });
            let timeout = Err(failure(FailureKind::Unavailable));
            process.inbox.push_back((request.op, timeout, None));
            if !request.call.is_watch() {
                self.turn_away(request);
            }
            self.pump(host);
        }
    }
}

/// Returns whether the standby that has asked for a lock-delay still waits for the answer.
fn listens(process: &Process, op: OpId) -> bool {
    let status = process.machine.status();
    status.phase == Phase::Standby && process.asking.as_ref() == Some(&(op, status.session))
}

/// Does the same for a watch of the group.
fn reads_group(process: &Process, op: OpId) -> bool {
    let status = process.machine.status();
    matches!(status.phase, Phase::Standby | Phase::Leading(_))
        && process.reading_group.as_ref() == Some(&(op, status.session))
}

fn awaits(process: &Process, request: &Rc<Request>) -> bool {
    let pending = process.pending.get(&request.op);
    pending.is_some_and(|pending| Rc::ptr_eq(pending, request))
}

/// Formats a call for the trace.
pub(super) fn shown(call: &Call) -> String {
    format!("{call:?}")
}

fn shown_result(result: &Result<Answer, Failure>) -> String {
    match result {
        Ok(Answer::Lock(read)) => format!("{:?}, index {}", read.state, read.index),
        Ok(answer) => format!("{answer:?}"),
        Err(failure) => format!("{:?}", failure.kind),
    }
}
