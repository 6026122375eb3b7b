//! Pure: why a host does not lead.

use std::fmt;
use std::mem::discriminant;

use vip_core::election::call::FailureKind;
use vip_core::election::health::Health;
use vip_core::election::lock::NotALock;
use vip_core::election::status::{
    LockDelay, Occupant, Outcome, Phase, Status, StepDownReason, StoreProblem,
};
use vip_core::election::target::Blocker;
use vip_store::explanation::Explanation;

use crate::status::change::stopped;
use crate::status::mistakes::STILL_HELD;
use crate::status::reported::Reported;
use crate::wording;

/// The start of the reason that a host gives if it is unable to add or keep the VIP.
const CANNOT_HOLD: &str = "cannot hold the VIP";

/// Returns the words that follow the name of a host that cannot lead for the reason `why`.
pub(crate) fn cannot_lead(why: &str) -> String {
    match why.starts_with(CANNOT_HOLD) {
        true => why.to_owned(),
        false => format!("cannot lead: {why}"),
    }
}

/// Returns whether this host may lead although its health check fails, because the group is paused.
pub(crate) fn is_excused(status: &Status) -> bool {
    status.pause.iter().any(|pause| pause.excuses_health)
}

/// Returns the paused leader, if this host must leave the lock to that host.
fn awaited_leader(status: &Status) -> Option<&str> {
    let pause = status.pause.as_ref().filter(|pause| pause.bars_this_host)?;
    pause.reserved_for.as_deref()
}

/// Why a host does not lead; its `Display` text is a sentence.
#[derive(Clone, Copy, Debug)]
pub(super) enum NotLeading<'a> {
    Adopting,
    Clearing,
    Joining,
    Resigning(Option<&'a StepDownReason>),
    Stopped(&'a Outcome),
    NotALock(&'a NotALock),
    Drained,
    Unhealthy(&'a Explanation),
    Blocked(&'a Blocker),
    WasBlocked(&'a Blocker),
    Prepared,
    Follows(&'a str),
    Paused(&'a str),
    HealthUnknown,
    Problem(&'a StoreProblem),
    Occupied(Occupant),
    StillHeld(Occupant),
    LockDelay(LockDelay),
    Free(Option<&'a StepDownReason>),
}

impl<'a> NotLeading<'a> {
    /// Returns why the host does not lead, or `None` if it does. If several reasons apply, returns
    /// the one that must be resolved first.
    pub(super) fn of(status: &'a Status) -> Option<Self> {
        let problem = status.problem.as_ref().map(Self::Problem);
        let step_down = status.step_down_reason.as_ref();
        Some(match &status.phase {
            Phase::Leading(_) => return None,
            Phase::Adopting => Self::Adopting,
            Phase::Clearing => Self::Clearing,
            Phase::Preflight | Phase::Joining => match (&status.health, &status.problem) {
                // Prefer the health check's own message, because the store's refusal of the session
                // lacks the check's output.
                (
                    Health::Bad(reason),
                    Some(StoreProblem {
                        kind: FailureKind::CheckCritical | FailureKind::CheckPending,
                        ..
                    }),
                ) => Self::Unhealthy(reason),
                (_, _) => problem.unwrap_or(Self::Joining),
            },
            Phase::Resigning => Self::Resigning(step_down),
            Phase::Stopped(outcome) => Self::Stopped(outcome),
            Phase::Standby => {
                if let Some(old_holder) = status.old_holder {
                    return Some(Self::StillHeld(old_holder));
                }
                let holder = status.holder.as_ref().map(|holder| &holder.value);
                let leader = holder.or(status.vouches_for.as_ref());
                let health = match is_excused(status) {
                    true => &Health::Good,
                    false => &status.health,
                };
                match (&status.not_a_lock, health, &status.blocker, leader) {
                    (Some(found), _, _, _) => Self::NotALock(found),
                    (None, _, _, _) if status.drained => Self::Drained,
                    (None, Health::Drained, _, _) => Self::Drained,
                    (None, Health::Bad(reason), _, _) => Self::Unhealthy(reason),
                    (None, _, Some(_), _) if status.is_prepared => Self::Prepared,
                    (None, _, Some(blocker), _) if status.was_blocked => Self::WasBlocked(blocker),
                    (None, _, Some(blocker), _) => Self::Blocked(blocker),
                    (None, _, None, Some(leader)) => Self::Follows(leader),
                    (None, Health::Unknown | Health::Stale, None, None) => Self::HealthUnknown,
                    (None, Health::Good | Health::Failing { .. }, None, None) => problem
                        .or(awaited_leader(status).map(Self::Paused))
                        .or(status.occupant.map(Self::Occupied))
                        .or(status.lock_delay.map(Self::LockDelay))
                        .unwrap_or(Self::Free(step_down)),
                }
            }
        })
    }

    /// Returns whether both values describe the same problem, even if their details differ.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Problem(one), Self::Problem(other)) => one.kind == other.kind,
            (_, _) => discriminant(self) == discriminant(other),
        }
    }

    /// Returns whether something keeps this host from leading, other than that another host leads.
    pub(super) const fn is_an_obstacle(&self) -> bool {
        !matches!(self, Self::Follows(_))
    }

    /// Translates this reason for not leading into machine-readable states, such as `HoldDown`, so
    /// that other processes need not parse its text.
    pub(super) fn states(&self) -> Vec<Reported> {
        let mut states =
            Vec::from_iter(matches!(self, Self::Prepared).then_some(Reported::Prepared));
        states.extend(matches!(self, Self::WasBlocked(_)).then_some(Reported::HoldDown));
        if let Self::Blocked(blocker) | Self::WasBlocked(blocker) = self {
            states.extend(Reported::of_blocker(blocker));
        }
        states
    }

    /// Returns the reason to publish to the other hosts. `None` if the cause is not on this host,
    /// is already visible in the store, or is transient.
    pub(super) fn for_other_hosts(&self) -> Option<Explanation> {
        match self {
            Self::Unhealthy(reason) => Some((*reason).clone()),
            Self::Blocked(_)
            | Self::WasBlocked(_)
            | Self::Prepared
            | Self::Occupied(_)
            | Self::StillHeld(_) => Some(self.to_string().into()),
            Self::Problem(problem) => match problem.kind {
                FailureKind::CheckCritical
                | FailureKind::CheckRemoved
                | FailureKind::CheckPending
                | FailureKind::CheckMissing
                | FailureKind::Denied
                | FailureKind::Refused => Some(problem.summary()),
                FailureKind::SessionGone
                | FailureKind::Held
                | FailureKind::LockDelayed
                | FailureKind::Changed
                | FailureKind::Unavailable => None,
            },
            Self::Adopting
            | Self::Clearing
            | Self::Joining
            | Self::Resigning(_)
            | Self::Stopped(_)
            | Self::NotALock(_)
            | Self::Drained
            | Self::Follows(_)
            | Self::Paused(_)
            | Self::HealthUnknown
            | Self::LockDelay(_)
            | Self::Free(_) => None,
        }
    }
}

impl fmt::Display for NotLeading<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Adopting => f.write_str("looking up the previous process's session"),
            Self::Clearing => f.write_str("removing the VIP that the previous process left behind"),
            Self::Joining => f.write_str("creating a session in the store"),
            Self::Resigning(Some(step_down)) => {
                write!(f, "stepping down: {}", wording::of_core(*step_down))
            }
            Self::Resigning(None) => f.write_str("ending its session"),
            Self::Stopped(outcome) => f.write_str(&stopped(outcome)),
            Self::NotALock(NotALock {
                difference: mark,
                delete,
                ..
            }) => write!(
                f,
                "the trigger key is no longer a lock ({mark}); delete it with `{}`, unless \
                 another program, such as Patroni, uses it for its own election",
                wording::with_current_endpoints(delete)
            ),
            Self::Drained => f.write_str("the host is drained until you run `vip-elector resume`"),
            Self::Unhealthy(reason) => write!(f, "unhealthy: {reason}"),
            Self::Blocked(blocker) => {
                write!(f, "{CANNOT_HOLD}: {}", wording::of_core(*blocker))
            }
            Self::WasBlocked(blocker) => write!(
                f,
                "lost the VIP several times, so it lets others go first for up to 10 minutes, or \
                 until a `vip-elector switchover` to it; last cause: {}",
                wording::of_core(*blocker)
            ),
            Self::Prepared => f.write_str(
                "the address is already on this host, which leads as soon as the program that \
                 added it is stopped",
            ),
            Self::Occupied(occupant) => {
                write!(f, "the group has never had a leader, and {occupant}")
            }
            Self::StillHeld(holder) => write!(f, "{STILL_HELD}: {holder}"),
            Self::Follows(leader) => write!(f, "{leader} is the leader"),
            Self::Paused(leader) => {
                write!(f, "the group is paused, so only {leader} may take the lock")
            }
            Self::HealthUnknown => f.write_str("waiting for a health check result"),
            Self::Problem(problem) => problem.summary().fmt(f),
            Self::LockDelay(LockDelay::Unlisted(_)) => f.write_str(
                "waiting until the lost leader can no longer have the VIP (this host was not one \
                 of its voters); to end the wait, power that leader off first, then run \
                 `vip-elector failover --force`",
            ),
            // This message must not claim that a leader was lost. The first leader of a new group
            // also waits for the lock-delay, and gets the same message.
            Self::LockDelay(LockDelay::Until(_)) => {
                f.write_str("waiting in case another host still has the VIP")
            }
            // <https://developer.hashicorp.com/consul/api-docs/session#lockdelay>
            Self::LockDelay(LockDelay::Refused) => f.write_str(
                "waiting for Consul's lock-delay after the loss of the leader (60 s at most)",
            ),
            Self::Free(None) => f.write_str("no leader; trying to acquire the lock"),
            Self::Free(Some(step_down)) => write!(
                f,
                "stepped down because {}; no host has taken over yet",
                wording::of_core(*step_down)
            ),
        }
    }
}
