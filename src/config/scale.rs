//! Pure: limits the number of groups in a process, and scales its pacing and default timeouts with
//! that number.
//!
//! For each group that a host leads, the store must regularly confirm the lock, and the kernel must
//! refresh the VIP's lifetime. Linux scans all addresses of the interface for each refresh, which
//! is much slower for IPv6. A host that cannot keep up loses VIPs, and adding them again is even
//! more work. Leases therefore get longer as the number of groups grows, which also leaves a host
//! that leads all groups enough time to hand them over.
//!
//! With more than 100 groups and no shared file, a host may not notice that a VIP is new while no
//! host leads. It then skips the wait for a new VIP.

use std::sync::Arc;
use std::time::Duration;

use vip_core::election::pacing::Pacing;
use vip_core::sharing::OPERATIONS;

use super::{Config, Group};

/// The maximum number of groups for which a process handles and replies to every heartbeat from
/// another host. With more groups, that would be too expensive.
pub(crate) const MAX_PROMPT_GROUPS: usize = 100;

/// The maximum number of groups with which a process still supports vouching. Vouching lets a
/// leader keep its VIP during a store outage, as long as the other hosts promise not to take over.
///
/// For that, each group's leader must write a list of the promising hosts to the store. With more
/// groups, writing these lists would cost more than the elections themselves.
pub(crate) const MAX_VOUCHING_GROUPS: usize = 2000;

/// The maximum number of groups in a process. Every host lists the keys of all groups, and with
/// more that would starve the store's other clients.
pub(crate) const MAX_GROUPS: usize = 10_000;

/// A warning is given if a process has more groups than this.
pub(crate) const MANY_GROUPS: usize = 2_000;

/// A warning is given if a process has more IPv6 VIPs than this.
pub(super) const MANY_IPV6_ADDRESSES: usize = 500;

/// The maximum number of groups that send their periodic lock check to the store at the same
/// instant. A new leader's first check queues behind such a batch, so a larger one would delay it.
const CONFIRMS_AT_ONCE: usize = 4 * OPERATIONS;

/// The scaling steps, longest timeouts first, as `(groups, IPv6 VIPs, timeouts)`. A step applies if
/// either count is exceeded.
const STEPS: [(usize, usize, LongTimes); 3] = [
    (7_500, 2_000, LongTimes::seconds(20, 18)),
    (MANY_GROUPS, MANY_IPV6_ADDRESSES, LongTimes::seconds(10, 9)),
    (250, 125, LongTimes::seconds(5, 0)),
];

impl Config {
    /// Returns the settings that limit the rate of store requests and heartbeats, chosen for the
    /// number of groups in this configuration.
    pub(crate) fn pacing(&self) -> Pacing {
        pacing(self.groups.len(), self.has_many_groups())
    }

    /// Returns whether a process that starts with this configuration is a large one, with
    /// [more than 100 groups](MAX_PROMPT_GROUPS). A reload does not change that.
    ///
    /// A large process has a thread for the network. It also writes no reports and no host records
    /// to the store, because they would multiply the number of keys that every host reads.
    pub(crate) fn is_large(&self) -> bool {
        self.groups.len() > MAX_PROMPT_GROUPS
    }
}

/// Returns the rate limits for store requests and heartbeats in a process with `groups` groups.
pub(crate) fn pacing(groups: usize, may_be_several: bool) -> Pacing {
    let usual = match (groups > MAX_PROMPT_GROUPS, may_be_several) {
        (true, _) => Pacing::LARGE,
        (false, true) => Pacing::SEVERAL,
        (false, false) => Pacing::SINGLE,
    };
    let slots = groups.div_ceil(CONFIRMS_AT_ONCE);
    Pacing {
        confirm_slots: u32::try_from(slots).unwrap_or(u32::MAX).max(1),
        vouches: groups <= MAX_VOUCHING_GROUPS,
        ..usual
    }
}

/// Longer default timeouts for a process with many groups or IPv6 VIPs. They apply only to groups
/// that do not set `lock-delay`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LongTimes {
    /// The lock-delay. The session's default TTL is raised to match, because a leader's lease
    /// cannot outlast its session.
    pub lock_delay: Duration,
    /// The minimum TTL of the liveness check, by which the store detects a dead daemon.
    ///
    /// Each group refreshes that check three times per TTL, so a longer TTL saves wake-ups. It
    /// costs little, because peers notice a dead daemon much earlier, by its missing heartbeats.
    liveness_ttl: Duration,
}

impl LongTimes {
    /// Returns the longer timeouts that these groups need; `None` if the normal defaults are
    /// enough.
    pub(crate) fn of(groups: &[Arc<Group>]) -> Option<Self> {
        let addresses = groups.iter().flat_map(|group| &group.vips);
        let ipv6 = addresses.filter(|vip| vip.address.is_ipv6());
        Self::of_counts(groups.len(), ipv6.count())
    }

    /// Returns every set of longer default timeouts that a process may use, depending on how many
    /// groups and IPv6 VIPs it has.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        STEPS.into_iter().map(|(.., times)| times)
    }

    pub(super) fn of_counts(groups: usize, ipv6_addresses: usize) -> Option<Self> {
        let mut steps = STEPS.into_iter();
        let step = steps
            .find(|(max_groups, max_ipv6, _)| groups > *max_groups || ipv6_addresses > *max_ipv6);
        step.map(|(.., times)| times)
    }

    /// Returns a copy of `group` with its default lock-delay, session TTL and liveness TTL
    /// lengthened for a large process.
    ///
    /// If the operator has set `lock-delay`, nothing is changed. If the operator has set `ttl`,
    /// that value stays, and also caps the lock-delay.
    pub(crate) fn apply(self, group: &Group) -> Arc<Group> {
        let mut group = group.clone();
        let session = &mut group.session;
        if !session.chose_lock_delay {
            if !session.chose_ttl {
                session.ttl = session.ttl.max(self.lock_delay);
            }
            session.lock_delay = session.ttl.min(self.lock_delay);
            group.liveness_ttl = group.liveness_ttl.map(|ttl| ttl.max(self.liveness_ttl));
        }
        Arc::new(group)
    }

    const fn seconds(lock_delay: u64, liveness_ttl: u64) -> Self {
        Self {
            lock_delay: Duration::from_secs(lock_delay),
            liveness_ttl: Duration::from_secs(liveness_ttl),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn costly_features_are_scaled_back_as_the_number_of_groups_grows() {
        let first = |applies: fn(Pacing) -> bool| {
            (0..=MAX_GROUPS).find(|groups| applies(pacing(*groups, true)))
        };
        assert_eq!(first(|pacing| pacing.shares_heartbeats), Some(0));
        assert_eq!(first(|pacing| !pacing.allows_short_lease), Some(101));
        assert_eq!(first(|pacing| pacing.confirm_slots == 2), Some(257));
        assert_eq!(first(|pacing| !pacing.vouches), Some(2001));
        assert!(!pacing(1, false).shares_heartbeats);
    }
}
