//! Pure: routes the state machines' store calls through the production request batching
//! (`Sharing`), as `store::hub` does. Only watches are sent directly.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::call::{Answer, Call, Change, FailureKind, OpId};
use vip_core::election::lock::LockState;
use vip_core::election::machine::Event as Input;
use vip_core::election::status::Phase;
use vip_core::election::target::VipTarget;
use vip_core::election::time::Timestamp;
use vip_core::sharing::BatchKind;

use super::World;
use crate::election::{Election, Wait};
use crate::group::Seat;
use crate::invariants::Violation;
use crate::request::{Request, Requester, failure};
use crate::trace::Who;

/// The maximum number of requests, other than watches, that a process may have in flight. The
/// second summand allows for overdue requests.
const MAX_REQUESTS: usize = 15 + 16;

impl World<'_> {
    /// Starts a store call that a state machine has requested.
    pub(super) fn call(&mut self, seat: Seat, op: OpId, call: Call, timeout: Duration) {
        self.record_call(seat, op, &call);
        self.check_head_start(seat, &call);
        self.check_paused_call(seat, &call);
        self.check_move_after_hook(seat, &call);
        if let Call::Change(Change::Acquire { .. }) = call {
            self.check_first_wait(seat);
        } else if let Call::Change(Change::MarkAbandoned {
            index: Some(index), ..
        }) = call
        {
            self.check_retraction(seat, index);
        }
        let host_state = &mut self.hosts[seat.host];
        let (Some(process), Some(election)) = (
            &mut host_state.process,
            &mut host_state.seats[seat.group].election,
        ) else {
            return;
        };
        // An elector that ignores voters writes no member entry. The state machine does not wait
        // for a response to this call.
        if process.plan.ignores_voters && call == Call::Change(Change::RegisterMember) {
            return;
        }
        let (id, local) = (election.id, host_state.clock.read(self.now));
        if call.is_watch() {
            self.send(
                seat.host,
                Requester::Driver(id, op),
                vec![(id, call)],
                timeout,
            );
        } else if let Some(result) = process.sharing.known(local, id, &call, timeout) {
            self.trace.log(self.now, Who::Seat(seat), || {
                format!("knows {call:?}: {result:?}")
            });
            election.inbox.push_back((op, result, None));
        } else {
            let (ticket, until) = (
                process.sharing.enqueue(local, id, call, timeout),
                local + timeout,
            );
            election.waits.push(Wait { op, ticket, until });
            self.hand_out_answers(seat.host, None);
        }
    }

    /// Sends the batched requests that are ready.
    pub(super) fn send_batches(&mut self, host: usize) {
        let process = self.hosts[host].process.as_mut();
        if !process.is_some_and(|process| std::mem::take(&mut process.may_send)) {
            return;
        }
        while let Some(process) = &mut self.hosts[host].process
            && let Some(batch) = process.sharing.next_batch()
        {
            let in_flight = process
                .pending
                .iter()
                .filter(|request| !request.call().is_watch())
                .count()
                + 1;
            if in_flight > MAX_REQUESTS {
                self.violation = Some(Violation::TooManyRequests(host, in_flight));
            }
            let calls = match batch.kind {
                BatchKind::Read(ids) => ids.into_iter().map(|id| (id, Call::Read)).collect(),
                BatchKind::Change(changes) => changes
                    .into_iter()
                    .map(|(id, change)| (id, Call::Change(change)))
                    .collect(),
                BatchKind::One(id, call) => vec![(id, call)],
            };
            match calls.get(1) {
                Some((_, Call::Read)) => self.tally.saw("reads of several groups"),
                Some(_) => self.tally.saw("changes of several groups"),
                None => {}
            }
            self.send(host, Requester::Sharing(batch.id), calls, batch.timeout);
        }
    }

    /// Gives the results of requests to the drivers that wait for them.
    pub(super) fn hand_out_results(&mut self, host: usize, local: Timestamp) {
        while let Some(process) = &mut self.hosts[host].process
            && let Some((request, mut results)) = process.inbox.pop_front()
        {
            match request.requester {
                Requester::Sharing(batch) => {
                    process.sharing.done(local, batch, results);
                    self.hand_out_answers(host, Some(&request));
                }
                Requester::Driver(id, op) => {
                    let election = self.hosts[request.parts[0].seat].election.as_mut();
                    if let Some(election) = election.filter(|election| election.id == id) {
                        election
                            .inbox
                            .push_back((op, results.remove(0), Some(request)));
                    }
                }
            }
        }
    }

    fn hand_out_answers(&mut self, host: usize, request: Option<&Rc<Request>>) {
        let host_state = &mut self.hosts[host];
        let Some(process) = &mut host_state.process else {
            return;
        };
        // Like `store::hub`, check for sendable requests only after a call or a result.
        process.may_send = true;
        for (ticket, result) in process.sharing.answers() {
            let mut elections = host_state
                .seats
                .iter_mut()
                .filter_map(|seat| seat.election.as_mut());
            let waiting = elections.find_map(|election| {
                Some((
                    election
                        .waits
                        .iter()
                        .position(|wait| wait.ticket == ticket)?,
                    election,
                ))
            });
            if let Some((place, election)) = waiting {
                let op = election.waits.remove(place).op;
                election.inbox.push_back((op, result, request.cloned()));
            }
        }
    }

    /// Returns the next store result for a group's state machine, or a failure for a call that has
    /// timed out. Records what the state machine learns from it.
    pub(super) fn next_result(&mut self, seat: Seat, local: Timestamp) -> Option<Input> {
        let host = &mut self.hosts[seat.host];
        let seat_state = &mut host.seats[seat.group];
        let election = seat_state.election.as_mut()?;
        let Some((op, result, request)) = election.inbox.pop_front() else {
            let place = election.waits.iter().position(|wait| wait.until <= local)?;
            let Wait { op, ticket, .. } = election.waits.remove(place);
            host.process.as_mut()?.sharing.forget(ticket);
            let result = Err(failure(FailureKind::Unavailable));
            return Some(Input::Completed { op, result });
        };
        match (&result, request) {
            (Ok(Answer::Lock(read)), Some(request)) => election.show(&request, &read.state),
            (Ok(Answer::LockDelay(Some(lock_delay))), _) if listens(election, op) => {
                seat_state.known_lock_delay = seat_state.known_lock_delay.max(*lock_delay)
            }
            (Ok(Answer::Group(read)), Some(request)) => {
                let is_news =
                    matches!(request.call(), Call::WatchGroup { index } if read.index >= *index);
                if is_news && reads_group(election, op) {
                    let lock_delays = read.candidates.iter().map(|candidate| candidate.lock_delay);
                    election.longest_entry =
                        lock_delays.fold(election.longest_entry, Duration::max);
                }
            }
            (_, _) => {}
        }
        if let Ok(answer) = &result {
            self.record_key_history(seat, answer);
        }
        Some(Input::Completed { op, result })
    }

    /// Records what a daemon knows of the lock and of lock-delays when it makes a call.
    fn record_call(&mut self, seat: Seat, op: OpId, call: &Call) {
        let is_etcd = self.is_etcd();
        let seat_state = &mut self.hosts[seat];
        let Some(election) = &mut seat_state.election else {
            return;
        };
        if let Call::Change(
            Change::Acquire { .. } | Change::TakeOver { .. } | Change::Free { .. },
        ) = call
        {
            election.shown_at_change = election.shown_index();
        } else if let Call::Change(Change::SetVoters { .. }) = call {
            election.confirmation_at_list = election.confirmation_handled;
        }
        let asked = || Some((op, election.machine.status().session));
        if let Call::SessionLockDelay(_) = call {
            election.lock_delay_query = asked();
        } else if matches!(call, Call::DestroySession(session) if election.machine.status().predecessor.as_ref() == Some(session))
        {
            self.tally.saw("sessions of a predecessor ended");
        } else if is_etcd && matches!(call, Call::WatchGroup { .. }) {
            election.reading_group = asked();
        } else if let Call::Change(Change::Acquire { .. } | Change::TakeOver { .. }) = call {
            seat_state.known_lock_delay = seat_state.known_lock_delay.max(election.longest_entry);
            let is_abandoned = matches!(election.shown, Some((LockState::Abandoned { .. }, _)));
            if is_abandoned && election.task.desired.target == VipTarget::Absent {
                self.tally.saw("unclean endings waited out");
            }
        }
    }
}

/// Returns whether the standby is still waiting for the response to its lock-delay query `op`.
fn listens(election: &Election, op: OpId) -> bool {
    let status = election.machine.status();
    status.phase == Phase::Standby
        && election.lock_delay_query.as_ref() == Some(&(op, status.session))
}

/// Returns whether the daemon is still waiting for the response to its group watch `op`, on etcd.
fn reads_group(election: &Election, op: OpId) -> bool {
    election.reading_group.as_ref().is_some_and(|reading| {
        let status = election.machine.status();
        matches!(status.phase, Phase::Standby | Phase::Leading(_))
            && *reading == (op, status.session)
    })
}
