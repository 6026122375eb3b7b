//! Pure: makes a leader wait for its hooks when it steps down.
//!
//! The leader waits *before* it resigns. It therefore keeps extending its lease, and can still
//! cancel the move, which a session that has begun to resign cannot.

use super::MachineContext;
use crate::election::lease::Lease;
use crate::election::machine::step_down::StepDown;
use crate::election::rules::Rule;
use crate::election::status::StepDownReason;
use crate::election::time::Timestamp;

/// How a step-down that has waited for a hook ends.
pub(crate) enum Leave {
    /// The leader steps down now.
    Proceed(StepDown),
    /// The planned move with this reason is cancelled, and the leader stays.
    Cancelled(StepDownReason),
}

impl MachineContext {
    /// Starts or kills hooks to match this host's lease, which is `None` unless it leads.
    pub(crate) fn update_hooks(&mut self, now: Timestamp, lease: Option<Lease>) {
        self.hooks.update(now, lease, &self.vip, &mut self.outbox);
        if lease.is_none() {
            self.leaving = None;
        } else if !self.hooks.allow_vip() {
            self.reachability.withhold_vip(now);
        }
    }

    /// Begins `step_down`, and returns it at once if there is no hook to wait for. Otherwise
    /// [`finish_leaving`](Self::finish_leaving) returns it later.
    pub(crate) fn begin_leaving(
        &mut self,
        now: Timestamp,
        step_down: StepDown,
    ) -> Option<StepDown> {
        self.hooks.leave(now, &mut self.outbox);
        if !self.hooks.hold_lock() {
            return Some(step_down);
        }
        self.leaving = Some(step_down);
        None
    }

    /// Returns how the step-down in progress ends, or `None` while its hook has not ended.
    ///
    /// A planned move is cancelled if the hook has failed on a healthy host, or if the lock cannot be handed over any
    /// more. But if the leader has to go anyway by now, as `current` says, it does so for that
    /// reason, and does not run the hook a second time.
    pub(crate) fn finish_leaving(
        &mut self,
        current: Option<StepDown>,
        can_hand_over: bool,
    ) -> Option<Leave> {
        if self.hooks.hold_lock() {
            return None;
        }
        let begun = self.leaving.take()?;
        // If the service is broken, `before-leader` would probably fail too, and leave the VIP down.
        let has_failed = self.hooks.has_failed_to_leave()
            && !self.health.has_failing_check()
            && self.keeps(Rule::FailedHookCancelsMove);
        if !self.is_planned(&begun.reason) || can_hand_over && !has_failed {
            return Some(Leave::Proceed(begun));
        }
        if let Some(urgent) = current.filter(|current| !self.is_planned(&current.reason)) {
            return Some(Leave::Proceed(urgent));
        }
        self.hooks.stay();
        Some(Leave::Cancelled(begun.reason))
    }
}
