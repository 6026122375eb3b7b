//! Pure: delivers the store's responses to the daemons, and records which of them confirm a lock.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, FailureKind};
use vip_store::Outcome;

use super::{Event, World};
use crate::request::{Part, Request};
use crate::trace::Who;

impl World<'_> {
    /// Fails a request as unavailable, as when the agent returns an error at once or the connection
    /// is refused.
    pub(super) fn refuse(&mut self, request: &Rc<Request>) {
        let pause = self.millis(0, 8);
        let answer = request.failed(FailureKind::Unavailable);
        self.answer(request.via, request, answer, pause);
    }

    /// Sends an answer back from a server, `pause` later.
    pub(super) fn answer(
        &mut self,
        server: usize,
        request: &Rc<Request>,
        mut results: Vec<Outcome>,
        pause: Duration,
    ) {
        let (node, via) = (request.host, request.via);
        let passes = self.network.passes(server, via) && self.network.passes(via, node);
        if !passes || !self.network.receives_from_agent(node) {
            self.schedule_timeout(request);
            return;
        }
        let Some(transit) = self.network.transit(&mut self.draw) else {
            // The answer is lost. If that is because the connection broke, the daemon notices it.
            if self.draw.u8(..3) == 0 {
                let reset = request.failed(FailureKind::Unavailable);
                let event = Event::Reply(Rc::clone(request), reset);
                self.after(pause + Duration::from_millis(1), event);
            } else {
                self.schedule_timeout(request);
            }
            return;
        };
        if self.is_of_another_cluster(request) {
            self.tally.saw("answers of another cluster");
            results = request.failed(FailureKind::Unavailable);
        }
        if self.network.doubled(&mut self.draw)
            && let Some(again) = self.network.transit(&mut self.draw)
        {
            let event = Event::Reply(Rc::clone(request), results.clone());
            self.after(pause + again, event);
        }
        let pause = pause + self.delay_of_first_read(request.call());
        let at = self.now + pause + transit + self.network.store_delay(true, &mut self.draw);
        if at > request.times_out {
            self.schedule_timeout(request);
        }
        self.at(at, Event::Reply(Rc::clone(request), results));
    }

    /// Delivers a response to the daemon, if the daemon is still waiting for it.
    pub(super) fn reply(&mut self, request: &Rc<Request>, results: Vec<Outcome>) {
        if matches!(&results[0], Err(failure) if failure.kind == FailureKind::Unavailable) {
            self.switch_member(request);
        }
        let process = self.hosts[request.host].process.as_mut();
        if !process.is_some_and(|process| process.settle(request)) {
            return self.tally.saw("late or doubled answers");
        }
        for (part, result) in request.parts.iter().zip(&results) {
            self.trace.log(self.now, Who::Seat(part.seat), || {
                let sent = request.sent.as_secs_f64();
                format!(
                    "answer to {:?} (sent {sent:.4}): {}",
                    part.call,
                    shown(result)
                )
            });
            match result {
                Ok(Answer::Created(id) | Answer::Found(Some(id))) => {
                    let store = self.cluster.newest();
                    self.sessions
                        .taken_up(id, request.process, |id| store.has_session(id));
                }
                Ok(answer) => {
                    self.record_leader_only_response(part, answer);
                    self.record_confirmation(request, part, answer);
                }
                Err(refused) if refused.kind == FailureKind::LockDelayed => {
                    self.tally.saw("acquires refused by lock-delay")
                }
                Err(_) => {}
            }
        }
        if let Some(process) = &mut self.hosts[request.host].process {
            process.inbox.push_back((Rc::clone(request), results));
        }
        self.pump(request.host);
    }

    /// Records a lock confirmation if the response shows that the requesting host holds the lock.
    fn record_confirmation(&mut self, request: &Request, part: &Part, answer: &Answer) {
        let (seat_state, group) = (
            &mut self.hosts[part.seat],
            &mut self.groups[part.seat.group],
        );
        let is_own = |session| self.sessions.owner(session) == Some(request.host);
        let gives_lease = match (&part.call, answer) {
            (
                Call::Change(
                    Change::Acquire { .. }
                    | Change::SetVoters { .. }
                    | Change::TakeOver {
                        session: Some(_), ..
                    },
                ),
                _,
            ) => true,
            (Call::Read, Answer::Lock(read)) if read.state.holder().is_some_and(is_own) => read
                .state
                .list()
                .is_none_or(|list| !group.direct_lists.contains(&list)),
            (_, _) => return,
        };
        if gives_lease {
            seat_state.granted = seat_state.granted.max(request.sent);
        }
        group
            .invariants
            .record_confirmation(request.host, request.sent, request.plan.lock_delay);
        if let (
            Call::Read | Call::Change(Change::SetVoters { .. }),
            Some(restored),
            Some(election),
        ) = (
            &part.call,
            &mut group.invariants.restored,
            &seat_state.election,
        ) {
            restored.record_confirmation(request.host, election.knew);
        }
    }

    /// Handles the timeout of a request.
    pub(super) fn time_out(&mut self, request: &Rc<Request>) {
        let Some(process) = &mut self.hosts[request.host].process else {
            return;
        };
        // A frozen process notices its timeouts when it thaws.
        if process.frozen > 0 || !process.settle(request) {
            return;
        }
        self.trace
            .log(self.now, Who::Seat(request.parts[0].seat), || {
                format!("no answer to {:?}", request.call())
            });
        process
            .inbox
            .push_back((Rc::clone(request), request.failed(FailureKind::Unavailable)));
        if !request.call().is_watch() {
            self.switch_member(request);
        }
        self.pump(request.host);
    }
}

fn shown(result: &Outcome) -> String {
    match result {
        Ok(Answer::Lock(read)) => format!("{:?}, index {}", read.state, read.index),
        Ok(answer) => format!("{answer:?}"),
        Err(failure) => format!("{:?}", failure.kind),
    }
}
