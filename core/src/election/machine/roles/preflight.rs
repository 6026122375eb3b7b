//! Pure: the first read of the trigger key, before any other request. If the key is not a lock, the
//! machine stops without changing the key or creating a session.

use super::joining::Joining;
use crate::election::backoff::Backoff;
use crate::election::call::{Answer, Call, Failure, OpId};
use crate::election::lock::LockState;
use crate::election::machine::attempt::Attempt;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext, State};
use crate::election::status::{Outcome, StoreOperation};
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Preflight {
    read: Attempt,
    backoff: Backoff,
}

impl Preflight {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            read: Attempt::Due(now),
            backoff: Backoff::default(),
        }
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.read.deadline(DeadlineReason::Retry)
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp) {
        self.read
            .send_if_due(&mut core.outbox, now, CALL_TIMEOUT, || Call::Read);
    }

    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: Result<Answer, Failure>,
    ) -> Option<State> {
        self.read.answered_by(op)?;
        core.problems.record(StoreOperation::Reading, &result);
        if let Ok(Answer::Lock(read)) = result {
            return Some(match read.state {
                LockState::NotALock { found, .. } => State::Stopped(Outcome::NotALock(found)),
                LockState::Held { .. } => State::Joining(Joining::new(core, now)),
                LockState::Missing | LockState::Released { .. } | LockState::Abandoned { .. } => {
                    // Record now that no session holds the lock, because the next read may be a
                    // long time away. Even before it has a session, this host answers heartbeats,
                    // which extends their sender's lease. It needs the lock's state to know when to
                    // stop doing that.
                    core.vouching.see(&read.state);
                    State::Joining(Joining::new(core, now))
                }
            });
        }
        self.read = Attempt::Due(now + self.backoff.next(&mut core.rng));
        None
    }
}
