//! Pure: the liveness check, a check in Consul that passes only while this daemon runs. It lets
//! Consul notice a killed or frozen daemon before the session's TTL has expired.
//!
//! The check is refreshed after each response to a session renewal or lock confirmation, and never
//! by a timer, so a daemon that is stuck does not refresh it. A failed or overdue request also
//! refreshes the check, as long as the leader's lease or the session's TTL has not expired. The
//! daemon thus rides out a time in which Consul has no raft leader, and the next raft leader does
//! not end our session because of that time. Refreshing the check too often extends a session, but
//! never a lease.
//!
//! Invariant: at most one request is in flight, and each request needs a new sign of life.

use core::time::Duration;

use crate::election::call::{Answer, Call, Failure, FailureKind, OpId, Pending};
use crate::election::lease::LeaseParams;
use crate::election::machine::CALL_TIMEOUT;
use crate::election::machine::outbox::Outbox;
use crate::election::time::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct Liveness {
    /// Whether the check's registration in Consul's agent describes this host as the leader. `None`
    /// if the check is not registered.
    registered_leads: Option<bool>,
    /// Whether the check may exist on an agent, even if we believe that the agent has lost it.
    may_exist: bool,
    refreshed_at: Option<Timestamp>,
    /// The request in flight. If it registers the check, the second value is whether it describes
    /// this host as the leader.
    in_flight: Option<(Pending, Option<bool>)>,
    due: bool,
}

impl Liveness {
    /// Records that the check was registered at `at`, for a host that does not lead.
    pub(crate) fn registered(&mut self, at: Timestamp) {
        self.registered_leads = Some(false);
        self.may_exist = true;
        self.refreshed_at = Some(at);
    }

    /// Records that the agent may no longer know the check.
    pub(crate) fn forget(&mut self) {
        self.registered_leads = None;
    }

    /// Records that the check was removed, or that its removal was attempted.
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

    /// Records a sign of life, which allows one refresh of the check. A sign of life is a response
    /// to a renewal or confirmation, or such a request's failure while the lease or the session's
    /// TTL has not expired.
    pub(crate) fn record_sign_of_life(&mut self) {
        self.due = true;
    }

    /// Refreshes the check if there was a sign of life, and the last refresh is old enough.
    /// Registers the check again if the agent has lost it, or if `leads` has changed.
    pub(crate) fn refresh(
        &mut self,
        now: Timestamp,
        leads: bool,
        ttl: Option<Duration>,
        lease_params: &LeaseParams,
        outbox: &mut Outbox,
    ) {
        if self.in_flight.is_some() {
            // Keep any new sign of life until the request in flight has completed.
            return;
        }
        let alive = core::mem::take(&mut self.due);
        let Some(ttl) = ttl else {
            return;
        };
        let interval = lease_params.refresh_interval(ttl);
        let wrong = self.registered_leads != Some(leads);
        // There is about one sign of life per interval. Accept one that is slightly early, because
        // waiting for the next one would refresh the check too late.
        let due = self
            .refreshed_at
            .is_none_or(|at| now >= at + interval * 3 / 4);
        if !alive || !(due || wrong) {
            return;
        }
        let call = if wrong {
            Call::RegisterLivenessCheck { leads }
        } else {
            Call::PassLivenessCheck
        };
        self.refreshed_at = Some(now);
        // Choose the request's timeout, normally the refresh interval. The fast takeover shortens
        // that interval, which must not leave a slow store less time to respond, so use a third of
        // the TTL in that case.
        let timeout = match lease_params.may_be_direct() {
            true => ttl / 3,
            false => interval,
        };
        let pending = outbox.call(now, timeout.min(CALL_TIMEOUT / 2), call);
        self.in_flight = Some((pending, wrong.then_some(leads)));
    }

    /// Handles a response from the store. Returns whether `op` is a request for the liveness check.
    pub(crate) fn completed(&mut self, op: OpId, result: &Result<Answer, Failure>) -> bool {
        let Some((_, registered_leads)) = self.in_flight.take_if(|(pending, _)| pending.op == op)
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
            // Retry even if the request was refused, because a session that is bound to the check
            // ends without it.
            Err(_) => self.refreshed_at = None,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn liveness_check_is_refreshed_only_after_daemon_shows_sign_of_life() {
        let (mut liveness, mut outbox) =
            (Liveness::default(), Outbox::new(&default_lease_params()));
        let ttl = Some(Duration::from_secs(2));
        liveness.registered(at(0));
        liveness.refresh(at(5000), false, ttl, &default_lease_params(), &mut outbox);
        assert_eq!(outbox.take(), []);
        liveness.record_sign_of_life();
        liveness.refresh(at(5000), false, ttl, &default_lease_params(), &mut outbox);
        let op = only_request(&outbox.take());
        assert!(liveness.completed(op, &Err(failure(FailureKind::CheckMissing))));
        assert!(!liveness.is_registered() && liveness.may_exist());
    }
}
