//! Pure: the one place that decides why a leader with a valid lease steps down.
//!
//! The reasons fall into three classes:
//!
//! - *Forced*: this host cannot go on, because of a conflict, a stop, a failed hook or a blocker.
//! - *Requested*: an operator has asked for a move, with a drain or a switchover.
//! - *Automatic*: another host would serve better, because of health, priority or an unreachable
//!   VIP. A pause suspends these reasons.

use alloc::string::String;

use super::MachineContext;
use super::probes::first_leader::conflict_reason;
use super::times::RECOVERY;
use crate::election::candidate::{Candidate, Request};
use crate::election::health::Health;
use crate::election::session::SessionId;
use crate::election::status::StepDownReason;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// A leader's decision to step down.
#[derive(Debug)]
pub(crate) struct StepDown {
    pub(crate) reason: StepDownReason,
    pub(crate) plan: HandoverPlan,
}

/// A leader's plan for giving up the lock: which host should get it, and whether an operator asked
/// for the move.
#[derive(Debug, Default)]
pub(crate) struct HandoverPlan {
    /// The trigger value of the next leader, if it must be a certain host.
    pub(crate) to: Option<String>,
    /// Whether the handover follows an operator's switchover request.
    pub(crate) requested: bool,
    /// Whether the leader has already waited for vip-manager to remove the VIP, and has not refused
    /// the move.
    pub(crate) has_vacated: bool,
}

impl HandoverPlan {
    /// Returns the plan to give the lock to the host with this trigger value.
    pub(crate) fn to(value: &str) -> Self {
        Self {
            to: Some(value.into()),
            ..Self::default()
        }
    }
}

/// What a leader can do with its lock, which limits the reasons that it acts on.
#[derive(Clone, Copy)]
pub(crate) enum Ability<'a> {
    /// The leader has lost its session or the store, so it can only give up the VIP. It does that
    /// only if it is forced to, or if its health check has definitely failed.
    GiveUpVip,
    /// The leader can hand over the lock.
    HandOver(LockHolder<'a>),
}

/// What the decision needs to know about a leader that can hand over its lock.
#[derive(Clone, Copy)]
pub(crate) struct LockHolder<'a> {
    /// The session that holds the lock.
    pub(crate) session: &'a SessionId,
    /// The switchover request that this leader has yet to carry out or reject.
    pub(crate) request: Option<&'a Request>,
    /// The best of the candidates that are due to replace this leader.
    pub(crate) challenger: Option<&'a Candidate>,
    /// Since when the store has confirmed the lock without a break, and when it last did. `None` if
    /// the next confirmation is overdue.
    pub(crate) confirmed: Option<(Timestamp, Timestamp)>,
}

impl StepDown {
    /// Returns why this leader should step down now, and to whom it should hand over.
    pub(crate) fn decide(
        core: &MachineContext,
        now: Timestamp,
        ability: Ability<'_>,
    ) -> Option<Self> {
        let may_move = !core.stays_for_pause();
        let forced = forced(core).map(Self::to_any_host);
        forced.or_else(|| match ability {
            Ability::GiveUpVip => {
                let illness = core.health.illness(&core.params.lease_params);
                illness.filter(|_| may_move).map(Self::to_any_host)
            }
            Ability::HandOver(holder) => drain(core)
                .or_else(|| bad_health(core, holder).filter(|_| may_move))
                .or_else(|| switchover(core, holder))
                .or_else(|| better_host(core, now, holder).filter(|_| may_move)),
        })
    }

    /// Returns a step-down after which the best candidate leads.
    pub(crate) fn to_any_host(reason: StepDownReason) -> Self {
        let plan = HandoverPlan::default();
        Self { reason, plan }
    }
}

fn forced(core: &MachineContext) -> Option<StepDownReason> {
    if let Some(conflicting_host) = core.first_leader.conflicting_host() {
        Some(conflict_reason(conflicting_host))
    } else if core.departure.is_stopping() {
        Some(StepDownReason::Stopping)
    } else if let Some(why) = core.hooks.failure() {
        Some(StepDownReason::Blocked(Blocker::HookFailed(why.into())))
    } else {
        core.blocker().cloned().map(StepDownReason::Blocked)
    }
}

fn drain(core: &MachineContext) -> Option<StepDown> {
    core.is_drained()
        .then(|| StepDown::to_any_host(StepDownReason::Drained))
}

fn switchover(core: &MachineContext, holder: LockHolder<'_>) -> Option<StepDown> {
    let request = holder.request?;
    let successor = core.lasting_successor(holder.session, request.to.as_deref())?;
    let mut plan = HandoverPlan::to(&successor.value);
    plan.requested = true;
    let reason = StepDownReason::Switchover(successor.value);
    Some(StepDown { reason, plan })
}

/// Returns the automatic step-down for a health check that fails, or whose result is too old.
fn bad_health(core: &MachineContext, holder: LockHolder<'_>) -> Option<StepDown> {
    let reason = if let Health::Bad(reason) = core.fitness() {
        reason
    } else if core.should_step_down()
        && holder
            .confirmed
            .is_some_and(|(since, last)| last >= since + RECOVERY)
        && core.eligible(holder.session, None).next().is_some()
    {
        "the health check has had no passing result for too long".into()
    } else {
        return None;
    };
    Some(StepDown::to_any_host(StepDownReason::Unhealthy(reason)))
}

/// Returns the automatic step-down in favour of a host that would serve the VIP better.
fn better_host(core: &MachineContext, now: Timestamp, holder: LockHolder<'_>) -> Option<StepDown> {
    let better_connected = core.better_connected_host(now, holder.session);
    if let Some(to) = better_connected.or_else(|| core.reached_elsewhere(now, holder.session)) {
        let plan = HandoverPlan::to(&to);
        let reason = StepDownReason::Unanswered(to);
        return Some(StepDown { reason, plan });
    }
    let best = holder.challenger?;
    let reason = if core.restores_vip_from(best).is_some_and(|at| at <= now) {
        StepDownReason::VipManagerStopped
    } else if let Health::Failing { reason, .. } = core.health.checks() {
        holder.confirmed?;
        StepDownReason::Unhealthy(reason.clone())
    } else {
        StepDownReason::Preempted(best.value.clone())
    };
    let plan = HandoverPlan::to(&best.value);
    Some(StepDown { reason, plan })
}
