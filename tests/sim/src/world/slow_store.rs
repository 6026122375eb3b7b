//! Pure: checks that there is a stable leader while every store response takes up to a second.

use std::time::Duration;

use vip_core::election::lease::STRICT_LOCK_DELAY;

use super::World;
use crate::fault::Fault;
use crate::invariants::Promise;
use crate::schedule::{HostPlan, Timed};

/// How soon after a crash, a pause or a start one host must have the VIP permanently. The raft
/// leader may have died too, and creating a session, reading the lock and acquiring it take two
/// lock-delays and about ten round trips.
const SETTLES: Duration = Duration::from_secs(20);

impl World<'_> {
    /// Returns the unmet guarantee if the VIP does not stay on one host while the store is slow.
    /// Applies only with at most one other fault, and if all hosts have a fence and the long
    /// lock-delay.
    pub(super) fn owed_with_slow_store(&mut self) -> Option<(Promise, usize)> {
        self.network.slow_store.as_ref()?;
        let is_slow = |timed: &&Timed| matches!(timed.fault, Fault::SlowStore { .. });
        let (slow, others): (Vec<&Timed>, Vec<&Timed>) =
            self.schedule.faults.iter().partition(is_slow);
        let settled = match (slow.first()?.at, others.as_slice()) {
            (Duration::ZERO, []) => SETTLES,
            (slow_at, []) => slow_at,
            (_, [other]) if is_ordinary(other.fault) => other.at + SETTLES,
            (_, _) => return None,
        };
        let bears_it = |host: &HostPlan| host.has_fence && host.lock_delay >= STRICT_LOCK_DELAY;
        if self.now < settled || !self.schedule.hosts.iter().all(bears_it) {
            return None;
        }
        self.tally.saw("looks at a leader beside a slow store");
        let stays = self.leader_since(0).is_some_and(|since| since <= settled);
        let last = self.groups[0].last_holder.unwrap_or_default();
        (!stays).then_some((Promise::SlowStoreHasLeader, last))
    }
}

const fn is_ordinary(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::Crash { .. }
            | Fault::Kill { .. }
            | Fault::Stop { .. }
            | Fault::Freeze { .. }
            | Fault::Unfit { .. }
            | Fault::Switchover { .. }
    )
}
