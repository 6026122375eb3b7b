//! Pure: why and when a leader steps down although it still holds the lock.

use core::time::Duration;

use super::{Leading, MAX_VIEW_AGE};
use crate::election::candidate::Candidate;
use crate::election::health::Health;
use crate::election::machine::MachineContext;
use crate::election::machine::attempt::Attempt;
use crate::election::machine::roles::planned_move::HandoverPlan;
use crate::election::machine::times::RECOVERY;
use crate::election::session::SessionId;
use crate::election::status::StepDownReason;
use crate::election::time::Timestamp;

impl Leading {
    /// Returns why this leader steps down now, and to whom it hands over.
    ///
    /// Returns `None` if the leader has no reason to step down, or is waiting for a handover
    /// permit. Also returns `None` for a planned move that must first wait for vip-manager to
    /// remove the VIP, and starts that wait.
    pub(crate) fn resigns_now(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
    ) -> Option<(StepDownReason, HandoverPlan)> {
        self.moves.update_drain_pause(core, now);
        let (step_down, plan) = self.reason_to_resign(core, now, own)?;
        let may_refuse = core.may_refuse(&step_down);
        // A handover is cancelled if vip-manager does not remove the VIP, and a drained leader then
        // pauses before it tries again. Skip that pause for a new switchover request, because an
        // operator is waiting for the outcome.
        let is_paused = self.moves.is_drain_paused() && self.new_request(core).is_none();
        if may_refuse && (self.moves.is_pending() || is_paused) {
            return None;
        }
        core.departure
            .take_permit(&core.params.pacing, self.is_confirmation_old(now))?;
        if !may_refuse {
            return Some((step_down, plan));
        }
        self.restore = None;
        self.moves.begin(now, self.tenure.since(), step_down, plan);
        None
    }

    /// Handles [`Event::AddressChecked`](crate::election::machine::Event::AddressChecked). If
    /// vip-manager has not removed the VIP in time, cancels the planned handover: writes this
    /// host's name back into the trigger key, and deletes the switchover request.
    pub(crate) fn address_checked(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        stays_for: Option<Duration>,
        is_seen: bool,
    ) {
        let Some(refused) = self.moves.address_checked(core, now, stays_for, is_seen) else {
            return;
        };
        core.notes.refused_move = Some(refused);
        self.restore = Some(Attempt::Due(now));
        if let Some(request) = self.new_request(core) {
            self.dropping = Some((request.index, Some(Attempt::Due(now))));
        }
    }

    /// Returns why this host should give up the lock, and to whom, if there is a reason.
    fn reason_to_resign(
        &self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
    ) -> Option<(StepDownReason, HandoverPlan)> {
        let to_any_host = |step_down| Some((step_down, HandoverPlan::default()));
        if let Some(blocker) = core.blocker() {
            return to_any_host(StepDownReason::Blocked(blocker.clone()));
        }
        if self.stands_on_voters(now) {
            // The store is unreachable, so the lock cannot be handed over. Step down only if the
            // health check has failed.
            return to_any_host(core.health.illness(&core.params.lease_params)?);
        }
        if let Health::Bad(reason) = core.fitness() {
            return to_any_host(match core.is_drained() {
                true => StepDownReason::Drained,
                false => StepDownReason::Unhealthy(reason),
            });
        }
        if core.should_step_down()
            && self.tenure.confirmed_at() >= self.confirmed_since + RECOVERY
            && !self.is_confirmation_old(now)
            && core.eligible(own, None).next().is_some()
        {
            let reason = "the health check has had no passing result for too long".into();
            return to_any_host(StepDownReason::Unhealthy(reason));
        }
        if let Some(request) = self.new_request(core)
            && let Some(successor) = core.lasting_successor(own, request.to.as_deref())
        {
            let mut plan = HandoverPlan::to(&successor.value);
            plan.requested = true;
            return Some((StepDownReason::Switchover(successor.value), plan));
        }
        if let Some(to) = core.reached_elsewhere(now, own) {
            let plan = HandoverPlan::to(&to);
            return Some((StepDownReason::Unanswered(to), plan));
        }
        let due = self.challengers(core, own).filter(|(_, at)| *at <= now);
        let best = core.best_of(due.map(|(candidate, _)| candidate))?;
        let plan = HandoverPlan::to(&best.value);
        if core.restores_vip_from(best).is_some_and(|at| at <= now) {
            return Some((StepDownReason::VipManagerStopped, plan));
        }
        if let Health::Failing { reason, .. } = core.health.checks() {
            return (!self.is_confirmation_old(now))
                .then(|| (StepDownReason::Unhealthy(reason.clone()), plan));
        }
        Some((StepDownReason::Preempted(best.value.clone()), plan))
    }

    /// Returns the candidates that should replace this leader, because they are healthier, have a
    /// higher priority, or would add the VIP that it lacks. Each comes with the earliest time for
    /// that handover.
    pub(super) fn challengers<'a>(
        &self,
        core: &'a MachineContext,
        own: &'a SessionId,
    ) -> impl Iterator<Item = (&'a Candidate, Timestamp)> {
        let view_is_current_at = self.tenure.since() + MAX_VIEW_AGE;
        let mut earliest = view_is_current_at;
        if !core.health.is_failing() {
            earliest = earliest.max(self.moves.preemptible_from());
        }
        let agreeing = core
            .eligible(own, None)
            .filter(|candidate| !core.group.differs_from(&candidate.session, &core.params));
        agreeing.filter_map(move |candidate| {
            let preferred = core.preferred_from(candidate).map(|at| at.max(earliest));
            // The pause after a refused move must not prolong an outage.
            let restores = core.restores_vip_from(candidate);
            let restores = restores.map(|at| at.max(view_is_current_at));
            Some((candidate, preferred.into_iter().chain(restores).min()?))
        })
    }
}
