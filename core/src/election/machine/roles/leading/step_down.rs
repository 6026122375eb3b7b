//! Pure: when a leader that holds the lock acts on a [`StepDown`].
//!
//! Alongside vip-manager, a planned move first waits for vip-manager to remove the VIP, and is
//! cancelled if the VIP stays. A cancelled preemption is retried after 10 s to 10 minutes. Any
//! other step-down gives up the lock even if the VIP stays. A host that became the leader less than
//! one `interval` of vip-manager ago can hand over too early, because its vip-manager may not have
//! added the VIP yet.

use core::time::Duration;

use super::{Leading, MAX_VIEW_AGE};
use crate::election::candidate::Candidate;
use crate::election::machine::MachineContext;
use crate::election::machine::attempt::Attempt;
use crate::election::machine::context::hooks::Leave;
use crate::election::machine::step_down::{Ability, LockHolder, StepDown};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::StepDownReason;
use crate::election::time::Timestamp;

impl Leading {
    /// Returns why this leader steps down now, and to whom it hands over.
    ///
    /// Returns `None` if the leader has no reason to step down, or is waiting for a handover
    /// permit or for its successor's answer. Also returns `None` for a planned move that must first
    /// wait for vip-manager to remove the VIP, or for any step-down that must first wait for a
    /// hook, and starts that wait.
    pub(crate) fn resigns_now(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
    ) -> Option<StepDown> {
        if !core.departure.is_stopping()
            && let Some(cleared) = self.moves.take_cleared()
        {
            return Some(cleared);
        }
        self.moves.update_drain_pause(core, now);
        let can_hand_over = !self.stands_on_voters(now);
        let ability = match can_hand_over {
            true => Ability::HandOver(self.as_lock_holder(core, now, own)),
            false => Ability::GiveUpVip,
        };
        let step_down = StepDown::decide(core, now, ability);
        if let Some(leaving) = &core.leaving {
            // While the hook ran, the chosen host may have gone, or its `prefer` check may have
            // failed. The move is then cancelled, rather than made to another host.
            let to = leaving.plan.to.as_deref();
            let has_successor = to.is_none() || core.lasting_successor(own, to).is_some();
            return match core.finish_leaving(step_down, can_hand_over && has_successor)? {
                Leave::Proceed(step_down) => Some(step_down),
                Leave::Cancelled(reason) => {
                    self.moves.record_failed_hook(core, now);
                    self.report_cancelled_move(core, now, reason);
                    None
                }
            };
        }
        // After a cancelled handover, a drained leader pauses before it tries again. Skip that
        // pause for a new switchover request, because an operator is waiting for the outcome.
        let is_paused = self.moves.is_drain_paused() && self.new_request(core).is_none();
        let is_planned = step_down
            .as_ref()
            .is_some_and(|due| core.is_planned(&due.reason));
        let must_wait = is_planned && (self.is_busy(core) || is_paused);
        let Some(step_down) = step_down.filter(|_| !must_wait) else {
            // A late answer brings back the step-down that its absence has suspended.
            self.has_called_roll &= !core.roll_call.is_complete();
            return None;
        };
        if !core::mem::replace(&mut self.has_called_roll, true) {
            core.call_roll(now, own);
        }
        // A move to a certain host is optional, so the leader keeps the VIP until that host has
        // answered. In any other step-down, the leader removes the VIP while it waits.
        let to = step_down.plan.to.as_deref();
        let successor = to.and_then(|to| core.successor(own, Some(to)));
        if successor.is_some_and(|successor| core.roll_call.awaits(&successor.session)) {
            return None;
        }
        core.departure
            .take_permit(&core.params.pacing, self.is_confirmation_old(now))?;
        if is_planned
            && core.is_alongside_vip_manager()
            && core.keeps(Rule::RemainingVipRefusesMove)
        {
            self.restore = None;
            self.moves.begin(now, self.tenure.since(), step_down);
            return None;
        }
        core.begin_leaving(now, step_down)
    }

    /// Returns whether this leader waits for vip-manager or for a hook, and so starts no planned
    /// move.
    pub(super) fn is_busy(&self, core: &MachineContext) -> bool {
        self.moves.is_pending() || core.hooks.current().is_some()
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
        self.restore = Some(Attempt::Due(now));
        self.report_cancelled_move(core, now, refused);
    }

    /// Shows a cancelled move in the status, and deletes its switchover request.
    fn report_cancelled_move(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        reason: StepDownReason,
    ) {
        core.notes.refused_move = Some(reason);
        if let Some(request) = self.new_request(core) {
            self.dropping = Some((request.index, Some(Attempt::Due(now))));
        }
    }

    fn as_lock_holder<'a>(
        &self,
        core: &'a MachineContext,
        now: Timestamp,
        own: &'a SessionId,
    ) -> LockHolder<'a> {
        let due = self.challengers(core, own).filter(|(_, at)| *at <= now);
        let confirmed = (self.confirmed_since, self.tenure.confirmed_at());
        LockHolder {
            session: own,
            request: self.new_request(core),
            challenger: core.best_of(due.map(|(candidate, _)| candidate)),
            confirmed: (!self.is_confirmation_old(now)).then_some(confirmed),
        }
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
