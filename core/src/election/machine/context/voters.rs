//! Pure: rules that let a leader keep the VIP without the store.
//!
//! The leader's *voters* are peers that answer its heartbeats with a promise not to take the lock.
//! These promises extend the leader's lease, and continue to do so if its session in the store has
//! ended.

use super::MachineContext;
use super::hooks::Leave;
use crate::election::candidate::Candidate;
use crate::election::lease::LeaseParams;
use crate::election::machine::step_down::{Ability, StepDown};
use crate::election::machine::voters::support::ListBasis;
use crate::election::machine::voters::tenure::Tenure;
use crate::election::session::SessionId;
use crate::election::status::{Feature, NoVotersReason, StepDownReason};
use crate::election::time::Timestamp;

/// A leader whose store session has ended. It keeps the VIP for as long as its voters (peers)
/// extend its lease by promising not to take the lock. Meanwhile it acquires the lock again with a
/// new session.
#[derive(Debug)]
pub(crate) struct SessionlessLeader {
    /// The session that has ended.
    pub(crate) session: SessionId,
    pub(crate) tenure: Tenure,
    /// Whether all voters still answer this leader's heartbeats. If they do not, the leader does
    /// not try to acquire the lock again: they may have ended its session on purpose, because they
    /// could not reach the VIP.
    pub(crate) is_vouched: bool,
}

impl MachineContext {
    pub(crate) fn list_basis(&self, own: &SessionId) -> ListBasis {
        ListBasis {
            obstacle: self.obstacle_to_voters(own),
            address: self.identity.address(),
            is_fenced: self.vip.is_fenced(&self.params.lease_params.direct()),
        }
    }

    fn obstacle_to_voters(&self, own: &SessionId) -> Option<NoVotersReason> {
        if self.params.options.machine.is_none() {
            return Some(NoVotersReason::Off);
        }
        if !self.problems.allows(Feature::Voters) || !self.has_candidates() {
            return Some(NoVotersReason::NotAllowed);
        }
        let value = &self.params.value;
        let others = self.group.others(own);
        // Peers may extend the leader's lease only if every other candidate has that feature
        // enabled. A candidate without a `machine` ID has it disabled.
        //
        // A candidate that has the feature but receives no heartbeats is no obstacle, because it
        // still waits for the extended lease. If the leader fails, one of the peers marks the lock
        // as released once the lease has ended, so that this candidate can take over.
        let mut mute = others.filter(|other| other.machine.is_none());
        let other = mute.find(|other| other.value != *value)?;
        Some(NoVotersReason::CannotVouch(other.value.clone()))
    }

    /// Returns the send time of the newest heartbeat that all voters have answered. Each answer is
    /// a promise not to take the lock, so the leader may start a new lease from this time.
    pub(crate) fn vouched_at(&self) -> Option<Timestamp> {
        self.voter_support
            .vouched_at(&self.params.lease_params, self.identity.address())
    }

    /// Returns the lease parameters of this host while it leads.
    pub(crate) fn tenure_params(&self) -> LeaseParams {
        self.voter_support.tenure_params(self.params.lease_params)
    }

    /// Returns whether this candidate has replied to heartbeats and then stopped, or has missed a
    /// roll call, and so is probably dead.
    pub(crate) fn has_stopped_replying(&self, candidate: &Candidate) -> bool {
        self.roll_call.misses(&candidate.session)
            || self.voter_support.has_stopped_replying(
                candidate,
                &self.group,
                &self.params,
                self.should_step_down(),
            )
    }

    /// Extends this host's lease as leader, using its peers' newest promises not to take the lock.
    ///
    /// `leading` is the state of a leader that has a session. If it is `None`, the lease in
    /// `self.sessionless` is extended instead, if there is one.
    pub(crate) fn extend_by_voters(&mut self, now: Timestamp, leading: Option<&mut Tenure>) {
        let Some(vouched_at) = self.vouched_at() else {
            return;
        };
        let sessionless = self
            .sessionless
            .as_mut()
            .map(|sessionless| &mut sessionless.tenure);
        if let Some(tenure) = leading.or(sessionless) {
            tenure.vouch(now, vouched_at);
            self.liveness.record_sign_of_life();
        }
    }

    /// Lets this host keep leading although its session in the store has ended. Its peers extend
    /// its lease while it acquires the lock again with a new session.
    pub(crate) fn begin_sessionless_tenure(
        &mut self,
        now: Timestamp,
        session: &SessionId,
        tenure: Tenure,
    ) {
        self.heartbeats
            .rely_on_voters(now, true, &self.params.pacing);
        self.sessionless = Some(SessionlessLeader {
            session: session.clone(),
            tenure,
            is_vouched: false,
        });
    }

    /// Makes this host stop leading if it is a leader whose session in the store has ended. Does
    /// nothing otherwise.
    pub(crate) fn end_sessionless_tenure(&mut self, now: Timestamp, reason: StepDownReason) {
        if self.sessionless.take().is_some() {
            self.departure.record_reason(reason);
            self.listener.hold_off(now);
        }
    }

    /// If this host is still leading after its store session has ended, checks whether it may
    /// continue. It stops when its lease has expired, or when it has another reason to step down.
    pub(crate) fn check_sessionless_tenure(&mut self, now: Timestamp) {
        let Some(sessionless) = &mut self.sessionless else {
            return;
        };
        let address = self.identity.address();
        sessionless.is_vouched = !self.voter_support.misses_voter(now, &self.params, address);
        if !sessionless.tenure.lease().is_live(now) {
            self.end_sessionless_tenure(now, StepDownReason::LeaseExpired);
            return;
        }
        let step_down = StepDown::decide(self, now, Ability::GiveUpVip);
        if self.leaving.is_some() {
            match self.finish_leaving(step_down, false) {
                Some(Leave::Proceed(step_down)) => {
                    self.end_sessionless_tenure(now, step_down.reason)
                }
                Some(Leave::Cancelled(reason)) => self.notes.refused_move = Some(reason),
                None => {}
            }
        } else if let Some(step_down) = step_down {
            self.step_down_without_session(now, step_down.reason);
        }
    }

    /// Makes a leader whose session has ended step down, as soon as its hooks allow. Does nothing
    /// for any other host.
    pub(crate) fn step_down_without_session(&mut self, now: Timestamp, reason: StepDownReason) {
        if self.sessionless.is_some()
            && self.leaving.is_none()
            && let Some(step_down) = self.begin_leaving(now, StepDown::to_any_host(reason))
        {
            self.end_sessionless_tenure(now, step_down.reason);
        }
    }
}
