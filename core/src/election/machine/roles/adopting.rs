//! Pure: going on with the session of the previous process.
//!
//! Only one thing is taken for granted: the previous process has given the session its name, and no
//! other process ever uses that name. The session may be dead, or may not hold the lock. The
//! host that goes on with it finds that out like any other: by a consistent read before it
//! leads, and by a renewal. Until then, nobody prolongs the address, and the kernel removes it when
//! its lifetime is over.

use alloc::string::String;

use super::session::Session;
use crate::election::backoff::Backoff;
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId};
use crate::election::machine::attempt::Series;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext, State};
use crate::election::session::SessionId;
use crate::election::status::{Outcome, StoreOperation};
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Adopting {
    name: String,
    pub(crate) session: SessionId,
    find: Series,
    backoff: Backoff,
}

impl Adopting {
    pub(crate) fn new(name: String, session: SessionId, now: Timestamp) -> Self {
        Self {
            name,
            session,
            find: Series::due(now),
            backoff: Backoff::default(),
        }
    }

    pub(crate) fn deadline(&self, core: &MachineContext) -> Option<(Timestamp, DeadlineReason)> {
        (!core.departure.is_stopping()).then(|| self.find.deadline(DeadlineReason::Retry))
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp) {
        if core.departure.is_stopping() {
            return;
        }
        let pace = self.backoff.patience(core.params.terms.confirm_interval());
        let find = || Call::FindSession {
            name: self.name.clone(),
            id: Some(self.session.clone()),
        };
        self.find
            .send_if_due(&mut core.outbox, now, pace, CALL_TIMEOUT, find);
    }

    pub(crate) fn next_state(&self, core: &MachineContext) -> Option<State> {
        let gives_up = core.departure.is_stopping() && !self.find.is_under_way();
        gives_up.then_some(State::Stopped(Outcome::SessionLeft))
    }

    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: Result<Answer, Failure>,
    ) -> Option<State> {
        let sent = self.find.answered_by(op)?;
        core.problems.record(StoreOperation::Joining, &result);
        match result {
            Ok(Answer::Found(Some(found))) if found == self.session => {
                let name = self.name.clone();
                core.history.record_session(&found);
                Some(State::InSession(Session::adopted(core, name, found, now)))
            }
            Err(failure) if failure.kind == FailureKind::Unavailable => {
                let retry = now + self.backoff.next(&mut core.rng);
                self.find.schedule_next(sent, retry);
                None
            }
            // If we may not look for the session, it dies when its own TTL is over.
            Ok(_) | Err(_) => Some(State::Clearing),
        }
    }
}
