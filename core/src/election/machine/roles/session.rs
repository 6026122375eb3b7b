//! Pure: this host's live session. Renewals keep it alive, and prove nothing about the lock.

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
    /// Whether the previous process has created it, and may have led with it.
    pub(crate) is_adopted: bool,
    pub(crate) candidacy: Candidacy,
    /// When the last answered renewal was sent, or the request that created the session.
    proven_at: Option<Timestamp>,
    /// Since when renewals have been answered without a break.
    renewed_since: Timestamp,
    renewal: Series,
    backoff: Backoff,
}

impl Session {
    /// Returns a session that was requested at `made_at`, if that is known.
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
            proven_at: made_at,
            renewed_since: now,
            renewal: Series::due(made_at.map_or(now, |at| at + core.renewal_interval())),
            backoff: Backoff::default(),
        }
    }

    /// Returns the session of the previous process.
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

    /// Finds out now whether the session still lives, and not at the next renewal.
    pub(crate) fn renew_now(&mut self, now: Timestamp) {
        if !self.renewal.is_under_way() {
            self.renewal.hurry(now);
        }
    }

    /// Handles an answer. Returns whether the session is gone, or `None` if `op` is not the id of a renewal.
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
        if failed == Some(FailureKind::Unavailable) && self.proven_at > Some(sent.issued_at) {
            // A renewal that was sent later has already been answered.
            return Some(false);
        }
        core.problems.record(StoreOperation::Renewing, result);
        let next = match failed {
            None => {
                self.backoff.reset();
                if self.is_proof_old(core, now) {
                    self.renewed_since = now;
                }
                core.liveness.record_sign_of_life();
                self.proven_at = self.proven_at.max(Some(sent.issued_at));
                let interval = renewal_interval(core, leads);
                match core.params.pacing.aligns_renewals {
                    // Groups that renew at the same instant share a request, whenever they got their sessions.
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

    /// Returns whether another renewal should have been answered by now.
    pub(crate) fn is_proof_old(&self, core: &MachineContext, now: Timestamp) -> bool {
        self.proven_at
            .is_none_or(|at| now >= at + core.renewal_interval() * 2)
    }

    /// Returns whether the store answers this host, and has done so for that long.
    pub(crate) fn reaches_store_for(
        &self,
        core: &MachineContext,
        now: Timestamp,
        time: Duration,
    ) -> bool {
        !self.is_proof_old(core, now) && self.proven_at >= Some(self.renewed_since + time)
    }

    /// Renews the session if that is due. A renewal may take as long as a leader's confirm, so that
    /// a host which is able to lead can keep its session, too.
    pub(crate) fn renew(&mut self, core: &mut MachineContext, now: Timestamp) {
        let terms = core.params.terms;
        let pace = (terms.ttl() / 5).min(core.renewal_interval());
        let renewal = || Call::RenewSession(self.id.clone());
        let counts = core.vip.longest_answer(&terms);
        if self
            .renewal
            .send_if_due(&mut core.outbox, now, pace, counts, renewal)
        {
            self.handle_late_renewal(core, now);
        }
    }

    /// Handles a renewal that has failed or is overdue. The liveness check may still be passed as
    /// long as the session's TTL has not run out since the last successful renewal.
    fn handle_late_renewal(&self, core: &mut MachineContext, now: Timestamp) {
        let ttl = core.params.terms.ttl();
        if self.proven_at.is_some_and(|at| now < at + ttl) {
            core.liveness.record_sign_of_life();
        }
    }
}

/// Returns the interval between two renewals. A leader's confirms prove as well as renewals that it is
/// alive, as long as they come often enough for the liveness check.
fn renewal_interval(core: &MachineContext, leads: bool) -> Duration {
    let terms = &core.params.terms;
    match leads && terms.confirm_interval() <= core.renewal_interval() {
        true => terms.ttl() / 3,
        false => core.renewal_interval(),
    }
}
