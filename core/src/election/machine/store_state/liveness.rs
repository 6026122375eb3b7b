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
    /// Whether the daemon's liveness check was registered with Consul as a leader's (`true`) or a
    /// standby's (`false`). `None` if it is not registered.
    registered_leads: Option<bool>,
    /// Whether the check may exist on an agent, even if we believe that the agent has lost it.
    may_exist: bool,
    refreshed_at: Option<Timestamp>,
    /// The pending request to update the liveness check. The `Option<bool>` is `Some(leads)` if the
    /// request registers the check, and `None` if it only refreshes it.
    in_flight: Option<(Pending, Option<bool>)>,
    due: bool,
}

impl Liveness {
    /// Records that the daemon's liveness check was registered at `at`. This happens before a
    /// session is created, so this host is not the leader yet.
    pub(crate) fn registered(&mut self, at: Timestamp) {
        self.registered_leads = Some(false);
        self.may_exist = true;
        self.refreshed_at = Some(at);
    }

    /// Marks the liveness check as unregistered, because Consul's agent may have lost it.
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

    /// Returns whether the liveness check may still be registered in Consul, and so needs removing
    /// at shutdown.
    pub(crate) fn may_exist(&self) -> bool {
        self.may_exist
    }

    /// Records that the daemon is making progress, which allows one refresh of its liveness check.
    ///
    /// Call this for each response to a session renewal or lock confirmation. Also call it if such
    /// a request fails, as long as the lease or the session's TTL has not expired: the store is at
    /// fault then, and the daemon is still working.
    pub(crate) fn record_sign_of_life(&mut self) {
        self.due = true;
    }

    /// Refreshes the daemon's liveness check in the store, if the last refresh is old enough.
    /// Registers the check again instead if Consul's agent has lost it, or if `leads` has changed.
    ///
    /// Does nothing unless `record_sign_of_life` has been called in between, so that a stuck daemon
    /// lets the check expire.
    pub(crate) fn refresh(
        &mut self,
        now: Timestamp,
        leads: bool,
        ttl: Option<Duration>,
        lease_params: &LeaseParams,
        outbox: &mut Outbox,
    ) {
        if self.in_flight.is_some() {
            // Send only one request at a time. A pending refresh is postponed, not dropped.
            return;
        }
        let alive = core::mem::take(&mut self.due);
        let Some(ttl) = ttl else {
            return;
        };
        let interval = lease_params.refresh_interval(ttl);
        let wrong = self.registered_leads != Some(leads);
        // A refresh needs a sign of life, such as a response from the store, and there is about one
        // per interval. So refresh the check even if this one is slightly early. Waiting for the
        // next one would nearly double the time between refreshes.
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
        // Time out after one refresh interval. If fast takeovers are enabled, that interval is too
        // short for a slow store, so use a third of the TTL instead.
        let timeout = match lease_params.may_be_direct() {
            true => ttl / 3,
            false => interval,
        };
        let pending = outbox.call(now, timeout.min(CALL_TIMEOUT / 2), call);
        self.in_flight = Some((pending, wrong.then_some(leads)));
    }

    /// Handles the response to a registration or refresh of the liveness check. Returns `false` if
    /// `op` is some other request.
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
    fn stalled_daemon_does_not_refresh_its_liveness_check() {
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
