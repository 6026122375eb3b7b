//! Pure: why the role of this host has changed.

use vip_core::election::status::{Outcome, Phase, Status, StepDownReason};

use crate::wording;

/// Why a role changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(
    missing_docs,
    reason = "the names say it, and are those that are published"
)]
pub enum Cause {
    Acquired,
    Joined,
    Adopted,
    LeaseExpired,
    SessionGone,
    KeyDeleted,
    Unlocked,
    Taken,
    Blocked,
    Unhealthy,
    Drained,
    Switchover,
    Preempted,
    Unreachable,
    Stopping,
    GivenUp,
    NotALock,
}

impl Cause {
    /// Returns the name that is used in metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Acquired => "acquired",
            Self::Joined => "joined",
            Self::Adopted => "adopted",
            Self::LeaseExpired => "lease_expired",
            Self::SessionGone => "session_gone",
            Self::KeyDeleted => "key_deleted",
            Self::Unlocked => "unlocked",
            Self::Taken => "taken",
            Self::Blocked => "blocked",
            Self::Unhealthy => "unhealthy",
            Self::Drained => "drained",
            Self::Switchover => "switchover",
            Self::Preempted => "preempted",
            Self::Unreachable => "unreachable",
            Self::Stopping => "stopping",
            Self::GivenUp => "given_up",
            Self::NotALock => "not_a_lock",
        }
    }

    /// Maps the reason why a leader stepped down to the cause that is reported.
    const fn of(step_down: &StepDownReason) -> Self {
        match step_down {
            StepDownReason::LeaseExpired => Self::LeaseExpired,
            StepDownReason::SessionGone => Self::SessionGone,
            StepDownReason::KeyDeleted => Self::KeyDeleted,
            StepDownReason::Unlocked => Self::Unlocked,
            StepDownReason::TakenBy(_) => Self::Taken,
            StepDownReason::Blocked(_) | StepDownReason::VipManagerStopped => Self::Blocked,
            StepDownReason::Unhealthy(_) => Self::Unhealthy,
            StepDownReason::Drained => Self::Drained,
            StepDownReason::Switchover(_) => Self::Switchover,
            StepDownReason::Preempted(_) => Self::Preempted,
            StepDownReason::Unanswered(_) => Self::Unreachable,
            StepDownReason::Stopping => Self::Stopping,
        }
    }
}

/// Returns the cause of the role change from `before` to `after`, and a sentence that describes it.
pub(super) fn why(before: &Status, after: &Status) -> (Cause, String) {
    let ended = || match &after.step_down_reason {
        Some(step_down) => (Cause::of(step_down), wording::of_core(step_down)),
        None => (Cause::Stopping, StepDownReason::Stopping.to_string()),
    };
    match (&before.phase, &after.phase) {
        (_, Phase::Leading(_)) => (Cause::Acquired, "acquired the lock".to_owned()),
        (Phase::Leading(_), _) | (Phase::Standby, Phase::Resigning) => ended(),
        (Phase::Adopting, Phase::Standby) => (
            Cause::Adopted,
            "adopted the previous process's session".to_owned(),
        ),
        (_, Phase::Standby) => (Cause::Joined, "created a session".to_owned()),
        (_, Phase::Stopped(outcome @ Outcome::NotALock(_))) => (Cause::NotALock, stopped(outcome)),
        (_, Phase::Stopped(outcome)) => (Cause::Stopping, stopped(outcome)),
        (
            _,
            Phase::Adopting
            | Phase::Clearing
            | Phase::Preflight
            | Phase::Joining
            | Phase::Resigning,
        ) => (Cause::GivenUp, "ended the previous session".to_owned()),
    }
}

/// Returns a sentence that describes why this host's election has stopped.
pub(super) fn stopped(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Stopped => "the daemon was stopped".to_owned(),
        Outcome::SessionLeft => "the daemon was stopped, but could not end its session".to_owned(),
        Outcome::NotALock(found) => {
            format!("the trigger key is not a lock ({})", found.difference)
        }
    }
}
