//! Pure: when a daemon asks for a switchover by itself: to take the lead back, or to spread its groups.
//!
//! It asks as an operator would. So leaders of all versions follow, by an ordinary handover, and a plan may be wrong without harm.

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
use super::status::{Ending, Phase, Status};

/// The time from one request for a group to the next, and between two plans to spread the groups.
const PACE: Duration = Duration::from_secs(10);

/// One group, as this host sees it.
#[derive(Clone, Debug, Default)]
pub struct Standing {
    /// The trigger key.
    pub group: String,
    /// This host's trigger value.
    pub own: String,
    /// Its configured priority.
    pub priority: i32,
    /// The trigger value of the leader.
    pub leader: Option<String>,
    /// Whether this process is that leader.
    pub leads: bool,
    /// For how long this process has led, or not led.
    pub in_role_for: Duration,
    /// The candidates that are not drained, each with the priority in its entry.
    pub ready: Arc<[(String, i32)]>,
    /// How often a lease of this host has run out.
    pub expired_leases: u32,
    /// Whether the leader's address answers this host, if that is known.
    pub address_answers: Option<bool>,
    /// Whether this host leads because the address did not answer on another one.
    pub came_unanswered: bool,
    /// Whether this host has another configuration than the others, may not know the present leader, or was not reached
    /// when it last led.
    pub is_in_doubt: bool,
    /// Whether the leader leaves the VIP to vip-manager, and so may refuse a move. Each refused
    /// request takes its name out of the trigger key for a while, so repeated requests back off.
    pub leader_may_refuse: bool,
}

impl Standing {
    /// Returns what the status of the election says. The caller adds the rest.
    pub fn of(group: &str, own: &str, status: &Status) -> Self {
        let leads = matches!(status.phase, Phase::Leading(_));
        let holder = status.holder.as_ref().map(|holder| &holder.value);
        let trouble = status.trouble.as_ref();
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
            is_in_doubt: status.mismatch.is_some()
                // A request that outlasts its leader would prepare a first leader.
                || trouble.is_some_and(|trouble| trouble.kind == FailureKind::Unavailable)
                || matches!(status.ending, Some(Ending::Unanswered(_))),
            ..Self::default()
        }
    }

    fn priority_of(&self, host: &str) -> Option<i32> {
        Some(self.ready.iter().find(|(name, _)| name == host)?.1)
    }
}
