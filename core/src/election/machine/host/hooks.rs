//! Pure: runs `before-leader` and `before-standby` at the start and the end of a tenure, and holds
//! the VIP back meanwhile.
//!
//! Invariant: at most one hook runs. It starts only while the lease is valid and the VIP is gone,
//! and is killed when the lease ends. Hooks never change the lease.
//!
//! A leader adds the VIP only if its last hook was a `before-leader` that succeeded during the
//! current tenure. A restarted daemon skips the hook only if its predecessor's VIP is still up,
//! which shows that the predecessor's last hook was such a success.
//!
//! While a leader's lease lasts, its `before-standby` never overlaps another host's
//! `before-leader`, because the lock is passed on only after the hook has ended. But no kernel
//! enforces the end of a hook. The hook of a stalled daemon runs on, and so does any work that a
//! hook has asked another program to do. Hooks can also overlap wherever a hazard lets two leases
//! overlap.
//!
//! The probe for an old holder precedes `before-leader`, so its result is older by the hook's
//! duration when the VIP is added.

use alloc::string::String;
use core::time::Duration;

use super::vip::Vip;
use crate::election::call::OpId;
use crate::election::hook::{ConfiguredHooks, Hook};
use crate::election::lease::{Lease, LeaseParams};
use crate::election::machine::outbox::Outbox;
use crate::election::machine::{Action, DeadlineReason};
use crate::election::rules::Rule;
use crate::election::time::Timestamp;

/// How long a hook waits for the kernel to remove the VIP. After that, the hook counts as failed,
/// so that a leader with a busy kernel does not keep the lock forever.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Hooks {
    configured: ConfiguredHooks,
    lease_params: LeaseParams,
    stage: Stage,
    /// The hook whose end the driver has yet to report, even if it was killed.
    running: Option<(OpId, Hook)>,
}

#[derive(Debug, PartialEq, Eq)]
enum Stage {
    /// This host does not lead, or has just begun to.
    Idle,
    /// This hook has been waiting to start since this instant.
    Due(Hook, Timestamp),
    /// The hook in `running` runs, and its result counts.
    Running,
    /// This leader may hold the VIP.
    Serving,
    /// `before-leader` has failed, for this reason.
    Failed(String),
    /// `before-standby` has ended.
    Left { has_succeeded: bool },
}

impl Hooks {
    pub(crate) fn new(configured: ConfiguredHooks, lease_params: LeaseParams) -> Self {
        let mut hooks = Self {
            configured: ConfiguredHooks::default(),
            lease_params,
            stage: Stage::Idle,
            running: None,
        };
        hooks.configure(configured);
        hooks
    }

    /// Sets the hooks for later changes of the role. A hook that is already due still runs.
    pub(crate) const fn configure(&mut self, configured: ConfiguredHooks) {
        if self.lease_params.is_managed() {
            self.configured = configured;
        }
    }

    pub(crate) const fn has_before_standby(&self) -> bool {
        self.configured.before_standby
    }

    /// Returns whether a leader may hold the VIP.
    pub(crate) fn allow_vip(&self) -> bool {
        match self.stage {
            Stage::Serving => true,
            Stage::Idle => !self.configured.before_leader,
            Stage::Running => {
                self.current() == Some(Hook::BeforeLeader)
                    && !self.lease_params.keeps(Rule::VipWaitsForHook)
            }
            Stage::Due(..) | Stage::Failed(_) | Stage::Left { .. } => false,
        }
    }

    /// Returns the hook that is running, or else the one that waits to start.
    pub(crate) fn current(&self) -> Option<Hook> {
        let due = if let Stage::Due(hook, _) = self.stage {
            Some(hook)
        } else {
            None
        };
        self.running.map(|(_, hook)| hook).or(due)
    }

    /// Returns whether the lock must not be passed on yet, because a hook has not ended.
    pub(crate) fn hold_lock(&self) -> bool {
        let is_ignored = matches!(self.running, Some((_, Hook::BeforeStandby)))
            && !self.lease_params.keeps(Rule::LockWaitsForHook);
        self.current().is_some() && !is_ignored
    }

    /// Returns why `before-leader` has failed in this tenure, if it has.
    pub(crate) fn failure(&self) -> Option<&str> {
        if let Stage::Failed(why) = &self.stage {
            Some(why)
        } else {
            None
        }
    }

    /// Returns whether `before-standby` has failed in this tenure.
    pub(crate) fn has_failed_to_leave(&self) -> bool {
        self.stage
            == Stage::Left {
                has_succeeded: false,
            }
    }

    pub(crate) fn deadline(&self, vip: &Vip) -> Option<(Timestamp, DeadlineReason)> {
        let Stage::Due(_, since) = self.stage else {
            return None;
        };
        (self.running.is_none() && !vip.is_off())
            .then(|| (since + REMOVAL_TIMEOUT, DeadlineReason::Retry))
    }

    /// Starts the hook that is due, or kills the running one if the lease has ended. `lease` is
    /// `None` unless this host leads.
    pub(crate) fn update(
        &mut self,
        now: Timestamp,
        lease: Option<Lease>,
        vip: &Vip,
        outbox: &mut Outbox,
    ) {
        let keeps = |rule| self.lease_params.keeps(rule);
        let Some(lease) = lease else {
            if self.stage == Stage::Running && keeps(Rule::HookEndsWithLease) {
                outbox.push(Action::KillHook);
            }
            if self.stage != Stage::Serving || keeps(Rule::EachTenureRunsHook) {
                self.stage = Stage::Idle;
            }
            return;
        };
        if self.stage == Stage::Idle {
            self.stage = match self.configured.before_leader {
                true => Stage::Due(Hook::BeforeLeader, now),
                false => Stage::Serving,
            };
        }
        let (Stage::Due(hook, since), None) = (&self.stage, self.running) else {
            return;
        };
        let (hook, since) = (*hook, *since);
        let may_start = match hook {
            // The previous process added the VIP, so its `before-leader` has succeeded.
            Hook::BeforeLeader if vip.is_inherited() => {
                self.stage = Stage::Serving;
                return;
            }
            Hook::BeforeLeader => vip.can_add(now, &lease),
            Hook::BeforeStandby => lease.is_live(now),
        };
        if vip.is_off() || !keeps(Rule::HookWaitsForVipRemoval) {
            if may_start {
                self.running = Some((outbox.run_hook(hook), hook));
                self.stage = Stage::Running;
            }
        } else if now >= since + REMOVAL_TIMEOUT {
            let why = "the hook did not start, because the kernel has not removed the VIP";
            self.stage = Stage::after(hook, Err(why.into()));
        }
    }

    /// Records the end of a hook. The result of a hook that was killed is ignored.
    pub(crate) fn ended(&mut self, op: OpId, result: Result<(), String>) {
        if let Some((_, hook)) = self.running.take_if(|(running, _)| *running == op)
            && self.stage == Stage::Running
        {
            self.stage = Stage::after(hook, result);
        }
    }

    /// Ends this leader's service: kills a running `before-leader`, and makes `before-standby` due.
    pub(crate) fn leave(&mut self, now: Timestamp, outbox: &mut Outbox) {
        if self.stage == Stage::Running {
            outbox.push(Action::KillHook);
        }
        self.stage = match self.configured.before_standby {
            true => Stage::Due(Hook::BeforeStandby, now),
            false => Stage::Left {
                has_succeeded: true,
            },
        };
    }

    /// Undoes `leave` after a cancelled move. `before-leader` then runs again.
    pub(crate) fn stay(&mut self) {
        self.stage = match self.lease_params.keeps(Rule::CancelledMoveRunsHook) {
            true => Stage::Idle,
            false => Stage::Serving,
        };
    }
}

impl Stage {
    fn after(hook: Hook, result: Result<(), String>) -> Self {
        match (hook, result) {
            (Hook::BeforeLeader, Ok(())) => Self::Serving,
            (Hook::BeforeLeader, Err(why)) => Self::Failed(why),
            (Hook::BeforeStandby, result) => Self::Left {
                has_succeeded: result.is_ok(),
            },
        }
    }
}
