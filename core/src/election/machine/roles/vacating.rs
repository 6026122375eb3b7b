//! Pure: makes vip-manager remove the VIP from this host before another host gets the trigger key.
//!
//! Each vip-manager polls the key on its own schedule. If the key changed directly from one host's
//! name to the next, the successor's vip-manager might see the change first. So the leader first
//! writes a value that names no host, and keeps the lock. Hosts of any version, including the Go
//! vip-elector, wait while the lock is held.

use core::time::Duration;

use crate::election::call::{Answer, Call, Change, Failure, OpId};
use crate::election::machine::attempt::Attempt;
use crate::election::machine::{Action, CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::session::SessionId;
use crate::election::status::StoreOperation;
use crate::election::time::Timestamp;

/// The pause between two checks of whether the VIP is still on this host.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);

/// How long vip-manager needs to add the VIP after the key has changed. An earlier check would
/// wrongly find that there is no VIP to remove.
const ADDING: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Vacating {
    step: Step,
    /// When the store responded to the write that removes this host's name from the key.
    written_at: Option<Timestamp>,
    /// Renews the session during the wait, because vip-manager's polling interval may be longer
    /// than the session's TTL.
    renewal: Attempt,
}

#[derive(Debug)]
enum Step {
    CheckAt(Timestamp),
    Checking,
    Write(Attempt),
}

impl Vacating {
    /// Starts waiting for vip-manager to remove the VIP from this host. `named_at` is when this
    /// host learned that it had become the leader. The first check is due shortly after that time,
    /// once vip-manager has had a chance to add the VIP.
    pub(crate) fn new(now: Timestamp, named_at: Timestamp) -> Self {
        Self {
            step: Step::CheckAt(named_at + ADDING),
            written_at: None,
            renewal: Attempt::Due(now),
        }
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        match self.step {
            Step::CheckAt(at) => Some((at, DeadlineReason::Retry)),
            Step::Checking | Step::Write(_) => None,
        }
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        match &mut self.step {
            Step::CheckAt(at) if *at <= now => {
                self.step = Step::Checking;
                core.outbox.push(Action::CheckAddress);
            }
            Step::Write(attempt) => {
                let timeout = core.queued_timeout(core.params.pacing.handover_timeout);
                attempt.send_if_due(&mut core.outbox, now, timeout, || {
                    Call::Change(Change::Vacate(own.clone()))
                });
            }
            Step::CheckAt(_) | Step::Checking => {}
        }
    }

    /// Keeps the session and its liveness check alive while vip-manager removes the VIP. Call this
    /// only if this host has already begun to give up its lock, because the regular renewals stop
    /// at that point.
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
            core.refresh_liveness(now, true);
        }
    }

    /// Handles the result of checking whether the VIP is still on this host. Returns `true` once
    /// the VIP is gone, or the wait for vip-manager to remove it has timed out.
    pub(crate) fn address_checked(&mut self, now: Timestamp, stays_for: Option<Duration>) -> bool {
        self.step = match (stays_for, self.written_at) {
            (Some(_), None) => Step::Write(Attempt::Due(now)),
            (Some(time), Some(since)) if now < since + time => Step::CheckAt(now + CHECK_INTERVAL),
            (_, _) => return true,
        };
        false
    }

    /// Handles a response from the store. Returns `false` if the write of the trigger key has
    /// failed.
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
            (self.step, self.written_at) = (Step::CheckAt(now), Some(now));
            return result.is_ok();
        }
        true
    }
}
