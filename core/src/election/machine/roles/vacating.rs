//! Pure: has vip-manager take the address off this host before another one gets the key.
//!
//! Each vip-manager reads the key in its own rhythm. If the key went from one name to the next, the successor's might
//! see that first. So the leader first writes a value that is nobody's name, and keeps the lock: hosts of any version,
//! and the Go tool, wait for that.

use core::time::Duration;

use crate::election::call::{Answer, Call, Change, Failure, OpId};
use crate::election::machine::attempt::Attempt;
use crate::election::machine::{Action, CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::session::SessionId;
use crate::election::status::StoreOperation;
use crate::election::time::Timestamp;

/// The pause between two looks at this host's addresses.
const LOOK_PAUSE: Duration = Duration::from_millis(25);

/// How long vip-manager needs to add the address if it sees the key change. An earlier look would find nothing.
const ADDING: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Vacating {
    step: Step,
    /// When the key was known not to name this host any more.
    written_at: Option<Timestamp>,
    /// vip-manager's interval may be longer than the session would last by itself.
    renewal: Attempt,
}

#[derive(Debug)]
enum Step {
    Look(Timestamp),
    Looking,
    Write(Attempt),
}

impl Vacating {
    /// Begins for a host that has known since `named_at` that the key names it.
    pub(crate) fn new(now: Timestamp, named_at: Timestamp) -> Self {
        Self {
            step: Step::Look(named_at + ADDING),
            written_at: None,
            renewal: Attempt::Due(now),
        }
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        match self.step {
            Step::Look(at) => Some((at, DeadlineReason::Retry)),
            Step::Looking | Step::Write(_) => None,
        }
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        match &mut self.step {
            Step::Look(at) if *at <= now => {
                self.step = Step::Looking;
                core.outbox.push(Action::LookForAddress);
            }
            Step::Write(attempt) => {
                let timeout = core.queued_timeout(core.params.pacing.handover_timeout);
                attempt.send_if_due(&mut core.outbox, now, timeout, || {
                    Call::Change(Change::Vacate(own.clone()))
                });
            }
            Step::Look(_) | Step::Looking => {}
        }
    }

    /// Renews the session during the wait, for a host that has resigned and no longer does so.
    pub(crate) fn keep_session_alive(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
    ) {
        if self.written_at.is_some() {
            self.renewal
                .send_if_due(&mut core.outbox, now, CALL_TIMEOUT, || {
                    Call::RenewSession(own.clone())
                });
            core.feed(now, true);
        }
    }

    /// Handles what a look has shown. Returns whether the wait is over: the VIP is gone, or
    /// vip-manager has had its time.
    pub(crate) fn looked(&mut self, now: Timestamp, stays_for: Option<Duration>) -> bool {
        self.step = match (stays_for, self.written_at) {
            (Some(_), None) => Step::Write(Attempt::Due(now)),
            (Some(time), Some(since)) if now < since + time => Step::Look(now + LOOK_PAUSE),
            (_, _) => return true,
        };
        false
    }

    /// Handles an answer. Returns `false` if the key could not be written.
    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> bool {
        if let Some(sent) = self.renewal.answered_by(op) {
            self.renewal = Attempt::Due(sent.issued_at + core.renewal_interval());
            core.liveness.record_sign_of_life();
        } else if matches!(&self.step, Step::Write(attempt) if attempt.answered_by(op).is_some()) {
            core.problems.record(StoreOperation::Locking, result);
            (self.step, self.written_at) = (Step::Look(now), Some(now));
            return result.is_ok();
        }
        true
    }
}
