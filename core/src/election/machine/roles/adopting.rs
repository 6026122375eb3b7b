//! Pure: adopts the session of the previous process, that is, continues to use it after a restart.
//!
//! The only assumption is that the previous process gave the session its name, and that no other
//! process ever uses that name. The session may have ended, or may not hold the lock. The adopting
//! host finds that out in the usual way: by a consistent read before it leads, and by a renewal.
//! Until then, the VIP is not refreshed, and the kernel removes it when its lifetime ends.
//!
//! A session is adopted only if the host has not rebooted, and the previous process had not begun
//! to give the session up. The network namespace, the trigger value, the VIPs and their interfaces
//! must be unchanged, and so must `ttl`, `lock-delay`, `check-id`, `check-mode`, `kernel-lease` and
//! `liveness-ttl`. A daemon that cannot use its lock file trusts nothing in the runtime directory,
//! because a second daemon may be writing there.
//!
//! A VIP that has answered ever since the previous process led is not probed. A muted VIP is
//! removed and probed instead, because another host may have led in the meantime, and a restored
//! store may have forgotten that host. With `address-lifetime`, the VIP is always removed and
//! probed. The probe does not wait for the removal, and may miss the other host if a busy kernel
//! still has the VIP.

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
        let interval = self
            .backoff
            .attempt_timeout(core.params.lease_params.confirm_interval());
        let find = || Call::FindSession {
            name: self.name.clone(),
            id: Some(self.session.clone()),
        };
        self.find
            .send_if_due(&mut core.outbox, now, interval, CALL_TIMEOUT, find);
    }

    pub(crate) fn next_state(&self, core: &MachineContext) -> Option<State> {
        let gives_up = core.departure.is_stopping() && !self.find.is_in_flight();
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
            // Either the session is gone, or the store has refused the lookup. Start afresh in both
            // cases. If the session still exists, it expires with its TTL.
            Ok(_) | Err(_) => Some(State::Clearing),
        }
    }
}
