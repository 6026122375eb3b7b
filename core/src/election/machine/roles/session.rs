//! Pure: this host's live session in the store. Renewals keep the session alive, but never confirm
//! the lock.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::candidacy::Candidacy;
use crate::election::backoff::Backoff;
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId};
use crate::election::machine::attempt::Series;
use crate::election::machine::{DeadlineReason, MachineContext};
use crate::election::session::SessionId;
use crate::election::status::StoreOperation;
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) id: SessionId,
    pub(crate) name: String,
    /// Whether the previous process created this session, and so may have led with it.
    pub(crate) is_adopted: bool,
    pub(crate) candidacy: Candidacy,
    /// The send time of the last successful renewal, or of the request that created the session.
    /// `None` if neither is known.
    confirmed_at: Option<Timestamp>,
    /// Since when renewals have succeeded without a break.
    renewed_since: Timestamp,
    renewal: Series,
    backoff: Backoff,
}

impl Session {
    /// Returns a new session. `made_at` is when its creation was requested, if known.
    pub(crate) fn new(
        core: &MachineContext,
        name: String,
        id: SessionId,
        made_at: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        Self {
            id,
            name,
            is_adopted: false,
            candidacy: Candidacy::new(now),
            confirmed_at: made_at,
            renewed_since: now,
            renewal: Series::due(made_at.map_or(now, |at| at + core.renewal_interval())),
            backoff: Backoff::default(),
        }
    }

    /// Returns a session that is adopted from the previous process.
    pub(crate) fn adopted(
        core: &MachineContext,
        name: String,
        id: SessionId,
        now: Timestamp,
    ) -> Self {
        Self {
            is_adopted: true,
            ..Self::new(core, name, id, None, now)
        }
    }

    pub(crate) fn deadlines(
        &self,
        core: &MachineContext,
        into: &mut Vec<(Timestamp, DeadlineReason)>,
    ) {
        into.push(self.renewal.deadline(DeadlineReason::Renew));
        into.extend(self.candidacy.deadline(core));
    }

    /// Makes a renewal due now, unless one is in flight, to find out whether the session still
    /// exists.
    pub(crate) fn renew_now(&mut self, now: Timestamp) {
        if !self.renewal.is_in_flight() {
            self.renewal.hurry(now);
        }
    }

    /// Handles the response to a renewal. Returns whether the session is gone, or `None` if `op` is
    /// another request.
    pub(crate) fn renewed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        leads: bool,
        result: &Result<Answer, Failure>,
    ) -> Option<bool> {
        let sent = self.renewal.answered_by(op)?;
        let failed = result.as_ref().err().map(|failure| failure.kind);
        if failed == Some(FailureKind::Unavailable) && self.confirmed_at > Some(sent.issued_at) {
            // Ignore the failure, because a renewal that was sent later has already succeeded.
            return Some(false);
        }
        core.problems.record(StoreOperation::Renewing, result);
        let next = match failed {
            None => {
                self.backoff.reset();
                if self.is_renewal_overdue(core, now) {
                    self.renewed_since = now;
                }
                core.liveness.record_sign_of_life();
                self.confirmed_at = self.confirmed_at.max(Some(sent.issued_at));
                let interval = renewal_interval(core, leads);
                match core.params.pacing.aligns_renewals {
                    // Renew at the same instants as the process's other groups, even if they
                    // started at different times, so that one request serves them all.
                    true => core.shared_instant(sent.issued_at + interval, interval),
                    false => sent.issued_at + interval,
                }
            }
            Some(FailureKind::SessionGone) => return Some(true),
            Some(_) => {
                self.handle_late_renewal(core, now);
                now + self.backoff.next(&mut core.rng)
            }
        };
        self.renewal.schedule_next(sent, next);
        Some(false)
    }

    /// Returns whether a successful renewal is overdue, which suggests that the store is
    /// unreachable.
    pub(crate) fn is_renewal_overdue(&self, core: &MachineContext, now: Timestamp) -> bool {
        self.confirmed_at
            .is_none_or(|at| now >= at + core.renewal_interval() * 2)
    }

    /// Returns whether renewals are succeeding, and have done so without a break for at least
    /// `time`.
    pub(crate) fn reaches_store_for(
        &self,
        core: &MachineContext,
        now: Timestamp,
        time: Duration,
    ) -> bool {
        !self.is_renewal_overdue(core, now) && self.confirmed_at >= Some(self.renewed_since + time)
    }

    /// Renews the session if that is due.
    ///
    /// The timeout is derived from the slowest response with which a leader could still hold the
    /// VIP. A shorter timeout could lose the session on a store that is slow, but fast enough for
    /// leading.
    pub(crate) fn renew(&mut self, core: &mut MachineContext, now: Timestamp) {
        let lease_params = core.params.lease_params;
        let period = (lease_params.ttl() / 5).min(core.renewal_interval());
        let renewal = || Call::RenewSession(self.id.clone());
        let counts = core.vip.longest_answer(&lease_params);
        if self
            .renewal
            .send_if_due(&mut core.outbox, now, period, counts, renewal)
        {
            self.handle_late_renewal(core, now);
        }
    }

    /// Handles a renewal that has failed or is overdue. Keeps the liveness check passing until the
    /// session's TTL has elapsed since the last successful renewal.
    fn handle_late_renewal(&self, core: &mut MachineContext, now: Timestamp) {
        let ttl = core.params.lease_params.ttl();
        if self.confirmed_at.is_some_and(|at| now < at + ttl) {
            core.liveness.record_sign_of_life();
        }
    }
}

/// Returns the interval between two renewals of the session.
///
/// Three renewals per TTL keep the session alive. But the daemon also refreshes its liveness check
/// after each renewal, and that check may need a shorter interval. A leader that reads its lock
/// often enough does not need the extra renewals, because each read triggers a refresh too.
fn renewal_interval(core: &MachineContext, leads: bool) -> Duration {
    let lease_params = &core.params.lease_params;
    match leads && lease_params.confirm_interval() <= core.renewal_interval() {
        true => lease_params.ttl() / 3,
        false => core.renewal_interval(),
    }
}
