//! Pure: decides when a daemon requests a switchover on its own, either to reclaim leadership
//! (`reclaim-after`) or to balance groups across hosts (`spread`).
//!
//! The daemon writes the same switchover request as an operator would. Leaders of all versions
//! therefore respond with an ordinary handover, and a wrong decision cannot affect safety.

mod reclaim;
mod spread;
#[cfg(test)]
mod tests;

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;

pub use self::reclaim::Reclaim;
pub use self::spread::Balancer;
use super::call::FailureKind;
use super::status::{Phase, Status, StepDownReason};

/// The interval between two switchover requests for one group, and between two balancing plans.
const MOVE_INTERVAL: Duration = Duration::from_secs(10);

/// This host's view of one group, from which automatic switchovers are decided.
#[derive(Clone, Debug, Default)]
pub struct Standing {
    /// The trigger key.
    pub group: String,
    /// This host's trigger value.
    pub own: String,
    /// This host's configured priority.
    pub priority: i32,
    /// The trigger value of the leader.
    pub leader: Option<String>,
    /// Whether this process leads the group.
    pub leads: bool,
    /// The time since this process last became, or stopped being, the leader.
    pub in_role_for: Duration,
    /// The host name and advertised priority of each candidate that is not drained.
    pub ready: Arc<[(String, i32)]>,
    /// How many of this host's leases have expired.
    pub expired_leases: u32,
    /// Whether the leader's VIP answers this host's probes, or `None` if that is unknown.
    pub address_answers: Option<bool>,
    /// Whether this leader, while it was still a standby, found the VIP unreachable on the previous
    /// leader.
    pub came_unanswered: bool,
    /// Whether this host must not ask for leadership back, whatever its priority. True if its
    /// configured VIPs differ from those of other hosts, if it cannot reach the store, or if it
    /// last stopped leading because other hosts could not reach the VIP on it.
    pub is_in_doubt: bool,
    /// Whether the leader may refuse a switchover, as it does if its vip-manager fails to remove
    /// the VIP. Each attempt briefly removes the leader's name from the key that vip-manager
    /// watches, so retries use a backoff.
    pub leader_may_refuse: bool,
    /// Whether an operator has paused the group, which rules out automatic switchovers.
    pub is_paused: bool,
}

impl Standing {
    /// Fills in the fields that follow from the election's `status`. The caller sets the others.
    pub fn of(group: &str, own: &str, status: &Status) -> Self {
        let leads = matches!(status.phase, Phase::Leading(_));
        let holder = status.holder.as_ref().map(|holder| &holder.value);
        let problem = status.problem.as_ref();
        Self {
            group: group.to_owned(),
            own: own.to_owned(),
            leader: match leads {
                true => Some(own.to_owned()),
                false => holder.or(status.vouches_for.as_ref()).cloned(),
            },
            leads,
            address_answers: status.address_answers,
            came_unanswered: status.came_unanswered,
            is_paused: status.pause.is_some(),
            is_in_doubt: status.mismatch.is_some()
                // Request no switchover while the store is unreachable, because the lock's key may
                // have been deleted meanwhile. Without that key, a host must probe the VIP for a
                // while before it leads. A switchover request naming this host could let it skip
                // that safety check.
                || problem.is_some_and(|problem| problem.kind == FailureKind::Unavailable)
                || matches!(status.step_down_reason, Some(StepDownReason::Unanswered(_))),
            ..Self::default()
        }
    }

    fn priority_of(&self, host: &str) -> Option<i32> {
        Some(self.ready.iter().find(|(name, _)| name == host)?.1)
    }
}
