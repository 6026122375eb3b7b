//! Pure: the requests of the daemons on their way to the store.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, FailureKind};
use vip_core::election::session::SessionId;
use vip_core::sharing::LocalGroupId;
use vip_store::Outcome;

use super::{Event, World};
use crate::group::Seat;
use crate::network::LATEST;
use crate::raft::SERVERS;
use crate::request::{self, Part, Request, Requester, failure};
use crate::trace::Who;

impl World<'_> {
    /// Sends a request from a daemon to its agent, or to a member of etcd.
    pub(super) fn send(
        &mut self,
        host: usize,
        requester: Requester,
        calls: Vec<(LocalGroupId, Call)>,
        timeout: Duration,
    ) {
        let call = &calls[0].1;
        let refreshes = matches!(
            call,
            Call::RegisterLivenessCheck { .. } | Call::PassLivenessCheck
        );
        if refreshes || self.is_etcd() && matches!(call, Call::RenewSession(_)) {
            self.hosts[host].refreshed_at = self.now;
        }
        let via = self.node_for(host, call);
        let Some(process) = &self.hosts[host].process else {
            return;
        };
        let part = |(id, call)| {
            self.part(
                Seat {
                    host,
                    group: process.groups[&id],
                },
                call,
            )
        };
        let refreshed_at = self.seats_on(host).filter(|_| refreshes && self.is_etcd());
        let request = Rc::new(Request {
            host,
            via,
            sessions: refreshed_at.filter_map(|seat| self.session(seat)).collect(),
            process: process.number,
            secret: process.secret,
            plan: process.plan,
            requester,
            parts: calls.into_iter().map(part).collect(),
            sent: self.now,
            times_out: self.now + self.hosts[host].clock.lasts(timeout),
            timeout_scheduled: Cell::new(false),
            carried_out: Cell::new(false),
        });
        if let Some(process) = &mut self.hosts[host].process {
            process.pending.push(Rc::clone(&request));
        }
        for part in &request.parts {
            self.trace.log(self.now, Who::Seat(part.seat), || {
                format!("asks {:?}", part.call)
            });
            self.record_list(&request, part);
            if let Call::Change(
                Change::Release { session, .. } | Change::HandOver { session, .. },
            ) = &part.call
            {
                self.groups[part.seat.group].spent.push(session.clone());
                self.check_release(part.seat);
                let is_handover = matches!(part.call, Call::Change(Change::HandOver { .. }));
                self.check_copy(part.seat, is_handover);
            }
        }
        self.travel(request);
    }

    fn part(&self, seat: Seat, call: Call) -> Part {
        let election = self.hosts[seat].election.as_ref();
        let last_heartbeat_sent = match (&call, election) {
            (Call::Depose(leader), Some(election)) => election.last_heartbeat_of(leader),
            (_, _) => None,
        };
        Part {
            seat,
            key: self.key(seat),
            call,
            shown: election.and_then(|election| election.shown_at_change),
            last_heartbeat_sent,
        }
    }

    fn travel(&mut self, request: Rc<Request>) {
        if let Some(answer) = self.own_answer(&request) {
            let pause = self.nap();
            self.after(pause, Event::Reply(request, vec![Ok(answer)]));
            return;
        }
        if !self.network.reaches_agent(request.host) {
            self.schedule_timeout(&request);
            return;
        }
        if self.network.slow_writes > 0 && matches!(request.call(), Call::Change(_)) {
            self.schedule_timeout(&request);
            if self.draw.u8(..3) > 0 {
                let transit = LATEST.mul_f64(self.draw.f64().powi(4));
                self.after(transit, Event::Arrive(request));
            }
            return;
        }
        let delay = self.network.store_delay(false, &mut self.draw);
        let transit = self
            .network
            .transit(&mut self.draw)
            .map(|transit| transit + delay);
        if transit.is_none_or(|transit| self.now + transit > request.times_out) {
            self.schedule_timeout(&request);
        }
        if let Some(transit) = transit {
            self.after(transit, Event::Arrive(Rc::clone(&request)));
        }
        if self.network.doubled(&mut self.draw)
            && let Some(transit) = self.network.transit(&mut self.draw)
        {
            self.after(transit, Event::Arrive(request));
        }
    }

    /// Schedules the timeout event of a request, unless it is already scheduled.
    pub(super) fn schedule_timeout(&mut self, request: &Rc<Request>) {
        if !request.timeout_scheduled.replace(true) {
            let at = request.times_out.max(self.now);
            self.at(at, Event::Timeout(Rc::clone(request)));
        }
    }

    /// Handles a request that has reached its host's agent, or has had the time to reach its member
    /// of etcd.
    pub(super) fn arrive(&mut self, request: Rc<Request>) {
        let node = request.via;
        let is_off = node != request.host && self.hosts.get(node).is_some_and(|host| host.off > 0);
        if is_off || !self.network.passes(request.host, node) {
            self.schedule_timeout(&request);
        } else if self.nodes[node].down > 0 {
            self.refuse(&request);
        } else if self.nodes[node].frozen > 0 {
            self.schedule_timeout(&request);
            self.nodes[node].held.push(request);
        } else if Self::is_denied(&request) {
            let refused = request.failed(FailureKind::Denied);
            self.answer(node, &request, refused, Duration::ZERO);
        } else if let Call::Watch { index } | Call::WatchGroup { index: index @ 1.. } =
            *request.call()
        {
            self.watch(request, index);
        } else if let Call::WatchThroughLeader { index } = *request.call()
            && self.is_etcd()
        {
            self.watch(request, index);
        } else if let Call::RegisterLivenessCheck { .. }
        | Call::PassLivenessCheck
        | Call::DeregisterLivenessCheck = *request.call()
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
        let is_here = |id: &SessionId| !self.sessions.is_elsewhere(id, &request);
        match request.call() {
            // etcd's raft leader answers lease lookups from memory, without a quorum.
            Call::FindSession { name, id } if self.is_etcd() => {
                let found = reading.find(name, id.as_ref()).filter(is_here);
                self.answer(
                    server,
                    &request,
                    vec![Ok(Answer::Found(found))],
                    Duration::ZERO,
                );
            }
            Call::WatchGroup { .. } if self.is_etcd() => self.read_after_watch(node, &request),
            Call::Read | Call::FindSession { .. } | Call::SessionLockDelay(_)
                if !leads || !self.quorum(server) =>
            {
                self.schedule_timeout(&request);
            }
            Call::Read => {
                let read = request::read(reading, &request);
                self.answer(server, &request, read, Duration::ZERO);
            }
            Call::FindSession { name, id } => {
                let found = reading.find(name, id.as_ref()).filter(is_here);
                self.answer(
                    server,
                    &request,
                    vec![Ok(Answer::Found(found))],
                    Duration::ZERO,
                );
            }
            Call::SessionLockDelay(id) => {
                let answer = Ok(Answer::LockDelay(reading.lock_delay(id)));
                self.answer(server, &request, vec![answer], Duration::ZERO);
            }
            Call::RenewSession(id) => {
                let renewed = self.renew(server, id, &request);
                let answer = renewed.map(|()| Answer::Done).map_err(failure);
                self.answer(server, &request, vec![answer], Duration::ZERO);
            }
            Call::DestroySession(id) | Call::Depose(id) if !is_here(id) => {
                self.answer(server, &request, vec![Ok(Answer::Done)], Duration::ZERO)
            }
            Call::RegisterLivenessCheck { .. } | Call::PassLivenessCheck => {
                for id in &request.sessions {
                    // Ignore the result: the election learns from other calls that a session is
                    // gone.
                    let _ = self.renew(server, id, &request);
                }
                self.answer(server, &request, vec![Ok(Answer::Done)], Duration::ZERO);
            }
            Call::WatchThroughLeader { index } | Call::WatchGroup { index } => {
                self.watch_at(server, Rc::clone(&request), *index)
            }
            Call::Watch { .. }
            | Call::DeregisterLivenessCheck
            | Call::CreateSession { .. }
            | Call::DestroySession(_)
            | Call::Change(_)
            | Call::Depose(_) => self.propose_next_part(server, request, Vec::new()),
        }
    }

    /// Proposes the first part of a request that has no result yet, or responds if all parts have
    /// one. The groups' changes are independent, and any of them may be committed without a
    /// response.
    pub(super) fn propose_next_part(
        &mut self,
        server: usize,
        request: Rc<Request>,
        results: Vec<Outcome>,
    ) {
        let Some(part) = request.parts.get(results.len()) else {
            return self.answer(server, &request, results, Duration::ZERO);
        };
        if let Some(command) = request::command(self.schedule, &request, part, self.number()) {
            self.propose(server, command, Some((request, results)));
        }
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
}
