//! Pure: a check in Consul that passes only as long as this daemon runs. With it, a daemon that is
//! killed or frozen is noticed before its session's TTL is over.
//!
//! The check is passed when a renewal or a confirm has been answered, and never by a timer: a
//! daemon that does not run does not pass it. A renewal or confirm that has failed or is overdue
//! counts, too, as long as the last proof is still good: a leader's lease, or the session's TTL.
//! Until then, this daemon rides out a Consul that has no leader. When Consul has a leader again,
//! it must not end our session because of that time. Passing the check too often makes a session
//! live longer, but never a lease.
//!
//! Invariant: at most one request is in flight, and each needs a new sign of life.

use core::time::Duration;

use crate::election::call::{Answer, Call, Failure, FailureKind, OpId, Pending};
use crate::election::lease::LeaseTerms;
use crate::election::machine::CALL_TIMEOUT;
use crate::election::machine::outbox::Outbox;
use crate::election::time::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct Liveness {
    /// What the agent last learned about us: whether we lead. `None` if it does not know the check.
    registered_leads: Option<bool>,
    /// Whether an agent may know the check, although we believe that it has forgotten it.
    may_exist: bool,
    fed_at: Option<Timestamp>,
    /// The request under way. If it registers the check, also whether it says that we lead.
    under_way: Option<(Pending, Option<bool>)>,
    due: bool,
}

impl Liveness {
    /// Records that the check was registered at `at`, for a host that does not lead.
    pub(crate) fn registered(&mut self, at: Timestamp) {
        self.registered_leads = Some(false);
        self.may_exist = true;
        self.fed_at = Some(at);
    }

    /// Records that the agent may no longer know the check.
    pub(crate) fn forget(&mut self) {
        self.registered_leads = None;
    }

    /// Records that the check was removed, or that this was tried.
    pub(crate) fn removed(&mut self) {
        self.registered_leads = None;
        self.may_exist = false;
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.registered_leads.is_some()
    }

    /// Returns whether a process that stops should remove the check.
    pub(crate) fn may_exist(&self) -> bool {
        self.may_exist
    }

    /// Records a sign of life: a renewal or a confirm was answered, or has failed while the last
    /// proof is still good.
    pub(crate) fn record_sign_of_life(&mut self) {
        self.due = true;
    }

    /// Passes the check if there was a sign of life, and the check was last passed long enough ago.
    pub(crate) fn refresh(
        &mut self,
        now: Timestamp,
        leads: bool,
        ttl: Option<Duration>,
        terms: &LeaseTerms,
        outbox: &mut Outbox,
    ) {
        if self.under_way.is_some() {
            // A sign of life that comes meanwhile counts when this request is answered.
            return;
        }
        let alive = core::mem::take(&mut self.due);
        let Some(ttl) = ttl else {
            return;
        };
        let interval = terms.feed_interval(ttl);
        let wrong = self.registered_leads != Some(leads);
        // There is about one sign of life per interval. Passing the check a little early is in
        // time, but leaving one out would be late.
        let due = self.fed_at.is_none_or(|at| now >= at + interval * 3 / 4);
        if !alive || !(due || wrong) {
            return;
        }
        let call = if wrong {
            Call::RegisterLivenessCheck { leads }
        } else {
            Call::PassLivenessCheck
        };
        self.fed_at = Some(now);
        // The check is passed more often for the sake of a takeover. That leaves a slow store no less time to answer.
        let timeout = match terms.may_be_direct() {
            true => ttl / 3,
            false => interval,
        };
        let pending = outbox.call(now, timeout.min(CALL_TIMEOUT / 2), call);
        self.under_way = Some((pending, wrong.then_some(leads)));
    }

    /// Handles an answer. Returns whether `op` is the id of a request for the liveness check.
    pub(crate) fn completed(&mut self, op: OpId, result: &Result<Answer, Failure>) -> bool {
        let Some((_, registered_leads)) = self.under_way.take_if(|(pending, _)| pending.op == op)
        else {
            return false;
        };

        match result {
            Ok(_) => {
                self.registered_leads = registered_leads.or(self.registered_leads);
                self.may_exist |= registered_leads.is_some();
            }
            // The agent was restarted, and does not know the check any more.
            Err(failure) if failure.kind == FailureKind::CheckMissing => self.forget(),
            // A session that is bound to the check cannot do without it. So the check is tried
            // again even if it was refused.
            Err(_) => self.fed_at = None,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn check_is_passed_only_after_sign_of_life() {
        let (mut liveness, mut outbox) = (Liveness::default(), Outbox::new(&terms()));
        let ttl = Some(Duration::from_secs(2));
        liveness.registered(at(0));
        liveness.refresh(at(5000), false, ttl, &terms(), &mut outbox);
        assert_eq!(outbox.take(), []);
        liveness.record_sign_of_life();
        liveness.refresh(at(5000), false, ttl, &terms(), &mut outbox);
        let op = only_request(&outbox.take());
        assert!(liveness.completed(op, &Err(failure(FailureKind::CheckMissing))));
        assert!(!liveness.is_registered() && liveness.may_exist());
    }
}
