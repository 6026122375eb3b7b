//! Pure: learns the lock-delays of other hosts, from their entries and by asking the store about
//! the holder's session.
//!
//! The query delays no other request, and outlives the role that sent it. Its response counts
//! however late it comes.
//!
//! Invariant: the longest known lock-delay never shrinks, because another leader may act for that
//! long without our knowledge.

use core::time::Duration;

use crate::election::backoff::jitter;
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId};
use crate::election::lease::LeaseTerms;
use crate::election::machine::attempt::Attempt;
use crate::election::machine::outbox::Outbox;
use crate::election::machine::times::WAIT_EXTRA;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, LOW_PRIORITY_DELAY};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// The pause before an unanswered question is asked again.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct LockDelays {
    /// The holder whose lock-delay is being asked for, until there is an answer.
    open: Option<(SessionId, Attempt)>,
    /// The holder that the last answer was about.
    answered: Option<SessionId>,
    /// The longest lock-delay of any holder or candidate seen.
    longest: Duration,
}

impl LockDelays {
    /// Asks for the lock-delay of the session that holds the lock, unless it is known. The question
    /// is sent a moment later, because a new holder has just sent the read that it needs before it
    /// may take the address.
    pub(crate) fn query(&mut self, now: Timestamp, holder: &SessionId) {
        let is_open = self.open.as_ref().is_some_and(|(open, _)| open == holder);
        if !is_open && self.answered.as_ref() != Some(holder) {
            self.open = Some((holder.clone(), Attempt::Due(now + LOW_PRIORITY_DELAY)));
        }
    }

    /// Returns whether the lock-delay of a holder that was seen is still unknown.
    pub(crate) const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        let (_, attempt) = self.open.as_ref()?;
        attempt.deadline(DeadlineReason::Retry)
    }

    pub(crate) fn record(&mut self, lock_delay: Duration) {
        self.longest = self.longest.max(lock_delay);
    }

    pub(crate) fn send(&mut self, now: Timestamp, outbox: &mut Outbox) {
        if let Some((holder, attempt)) = &mut self.open {
            attempt.send_if_due(outbox, now, CALL_TIMEOUT, || {
                Call::SessionLockDelay(holder.clone())
            });
        }
    }

    /// Handles an answer. Returns whether `op` is the id of this question.
    pub(crate) fn completed(
        &mut self,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
        rng: &mut fastrand::Rng,
    ) -> bool {
        let Some((holder, attempt)) = &mut self.open else {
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
                self.longest = self.longest.max(lock_delay);
                self.answered = Some(holder.clone());
                self.open = None;
            }
            None => *attempt = Attempt::Due(now + jitter(PAUSE, rng)),
        }
        true
    }

    /// Returns for how long the last leader, whoever it was, may still act after a proof that
    /// nobody holds the lock.
    pub(crate) fn longest_wait(&self, terms: &LeaseTerms) -> Duration {
        let others = match terms.keeps(Rule::LongestLockDelayWaited) {
            true => self.longest,
            false => Duration::ZERO,
        };
        terms.lock_delay().max(others) + WAIT_EXTRA
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn holder_is_queried_once_and_longest_lock_delay_is_kept() {
        let (mut delays, mut outbox) = (LockDelays::default(), Outbox::new(&terms()));
        let (holder, long) = (SessionId::new("theirs"), Duration::from_secs(15));
        delays.query(at(0), &holder);
        delays.send(at(50), &mut outbox);
        let (op, result) = (
            only_request(&outbox.take()),
            Ok(Answer::LockDelay(Some(long))),
        );
        assert!(delays.completed(at(60), op, &result, &mut fastrand::Rng::with_seed(1)));
        delays.query(at(70), &holder);
        assert!(!delays.is_open());
        delays.record(Duration::from_secs(1));
        assert_eq!(delays.longest_wait(&terms()), long + WAIT_EXTRA);
    }
}
