//! Pure: asking how long Consul refuses the lock to others when the holder's session dies.
//!
//! This request delays no other, and outlives the role that sent it. Its answer counts however late
//! it comes, because a wait is as long as the longest lock-delay of any holder seen.

use core::time::Duration;

use super::attempt::Attempt;
use super::{CALL_TIMEOUT, DeadlineReason, LOW_PRIORITY_DELAY, MachineContext};
use crate::election::backoff::jitter;
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// The pause before an unanswered question is asked again.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct LockDelayQuery {
    /// The holder whose lock-delay is being asked for, until there is an answer.
    open: Option<(SessionId, Attempt)>,
    /// The holder that the last answer was about.
    answered: Option<SessionId>,
}

impl LockDelayQuery {
    /// Asks for the lock-delay of the session that holds the lock, unless it is known. The question
    /// is sent a moment later, because a new holder has just sent the read that it needs before it
    /// may take the address.
    pub(super) fn about(&mut self, now: Timestamp, holder: &SessionId) {
        let is_open = self.open.as_ref().is_some_and(|(open, _)| open == holder);
        if !is_open && self.answered.as_ref() != Some(holder) {
            self.open = Some((holder.clone(), Attempt::Due(now + LOW_PRIORITY_DELAY)));
        }
    }

    /// Returns whether the lock-delay of a holder that was seen is still unknown.
    pub(super) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    pub(super) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        let (_, attempt) = self.open.as_ref()?;
        attempt.deadline(DeadlineReason::Retry)
    }
}

impl MachineContext {
    pub(super) fn send_question(&mut self, now: Timestamp) {
        let mut question = core::mem::take(&mut self.question);
        if let Some((holder, attempt)) = &mut question.open {
            attempt.send_if_due(self, now, CALL_TIMEOUT, || {
                Call::SessionLockDelay(holder.clone())
            });
        }
        self.question = question;
    }

    /// Handles an answer. Returns whether `op` is the id of this question.
    pub(super) fn question_completed(
        &mut self,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> bool {
        let Some((holder, attempt)) = &mut self.question.open else {
            return false;
        };
        if attempt.answered_by(op).is_none() {
            return false;
        }
        // If we may not read the holder's lock-delay, our own lock-delay has to do.
        let known = match result {
            Ok(Answer::LockDelay(lock_delay)) => Some(lock_delay.unwrap_or_default()),
            Err(failure) if failure.kind == FailureKind::Denied => Some(Duration::ZERO),
            Ok(_) | Err(_) => None,
        };
        match known {
            Some(lock_delay) => {
                self.others_lock_delay = self.others_lock_delay.max(lock_delay);
                self.question.answered = Some(holder.clone());
                self.question.open = None;
            }
            None => *attempt = Attempt::Due(now + jitter(PAUSE, &mut self.rng)),
        }
        true
    }
}
