//! Pure: finds out which lock-delays the other hosts use. A host's lock-delay is how long others
//! must wait after it fails before they take the VIP.
//!
//! There are two sources: the keys in which hosts advertise themselves as candidates, and a query
//! to the store about the session that holds the lock. The query delays no other request. Its
//! response is used however late it arrives, even if this host has meanwhile changed its role, say
//! from standby to leader.
//!
//! Invariant: the longest known lock-delay never shrinks, because a leader that this host has not
//! seen may have a lease of that length.
//!
//! A standby that has not learned the leader's lock-delay can take over too early (hazard H11).
//! Consul's own lock-delay may still stop it, but etcd has no such delay. Two hosts can differ even
//! if both are configured with the same value below 3 s:
//!
//! - A standby uses the configured value if that is at least 1 s, and its settings rule out the
//!   fast takeover. A leader uses 3 s if it lacks the fence, or does not permit a fast takeover at
//!   the moment.
//! - A restart can raise the leader's lock-delay to 3 s while the new process keeps the old
//!   session. The candidate entry states the old value until the new process has rewritten it. The
//!   store may also apply the previous process's first voter list only after the restart. The
//!   voters then go by the old value, while the new process keeps its longer lease until its next
//!   confirmation.

use core::time::Duration;

use crate::election::backoff::jitter;
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId};
use crate::election::lease::LeaseParams;
use crate::election::machine::attempt::Attempt;
use crate::election::machine::outbox::Outbox;
use crate::election::machine::times::WAIT_EXTRA;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, LOW_PRIORITY_DELAY};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// The pause before a failed query is repeated.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct LockDelays {
    /// The session whose lock-delay is being queried, until the store has responded.
    open: Option<(SessionId, Attempt)>,
    /// The session whose lock-delay was last queried successfully.
    answered: Option<SessionId>,
    /// The longest lock-delay of any holder or candidate seen.
    longest: Duration,
}

impl LockDelays {
    /// Schedules a query for the lock-delay of the session that holds the lock, unless it is known.
    /// The query is delayed briefly, so that it does not slow down the read that a new leader needs
    /// before it adds the VIP.
    pub(crate) fn query(&mut self, now: Timestamp, holder: &SessionId) {
        let is_open = self.open.as_ref().is_some_and(|(open, _)| open == holder);
        if !is_open && self.answered.as_ref() != Some(holder) {
            self.open = Some((holder.clone(), Attempt::Due(now + LOW_PRIORITY_DELAY)));
        }
    }

    /// Returns whether this host is still waiting for the store to tell it the lock-delay of the
    /// session that it last saw holding the lock.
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

    /// Handles a response from the store. Returns whether `op` is the query for a lock-delay.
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
        // The leader's lock-delay is stored in its session. If the store's ACL denies us that read,
        // make do with the lock-delays seen so far.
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

    /// Returns how long any earlier leader's lease may still last after a consistent read has shown
    /// the lock as free: the longest known lock-delay, plus a margin.
    pub(crate) fn longest_wait(&self, lease_params: &LeaseParams) -> Duration {
        let others = match lease_params.keeps(Rule::LongestLockDelayWaited) {
            true => self.longest,
            false => Duration::ZERO,
        };
        lease_params.lock_delay().max(others) + WAIT_EXTRA
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn longest_lock_delay_seen_on_any_lock_holder_determines_the_wait() {
        let (mut delays, mut outbox) =
            (LockDelays::default(), Outbox::new(&default_lease_params()));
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
        assert_eq!(
            delays.longest_wait(&default_lease_params()),
            long + WAIT_EXTRA
        );
    }
}
