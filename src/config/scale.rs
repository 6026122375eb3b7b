//! Pure: how many groups a process may have, and how its pace and its default times depend on their number.
//!
//! Each lease needs proofs from Consul, and the kernel has to prolong its address. Linux looks at all addresses
//! of the interface for that, and takes much longer with those of IPv6. A host that cannot keep up loses
//! addresses, and to add them again is more work still. So leases get longer with their number, and leave a
//! host that leads all groups enough time to hand them over as well.

use std::sync::Arc;
use std::time::Duration;

use vip_core::election::pacing::Pacing;
use vip_core::sharing::OPERATIONS;

use super::{Config, Group};

/// How many groups of a process hear and answer every heartbeat of another host. For more, that would
/// cost too much.
pub(crate) const MOST_PROMPT_GROUPS: usize = 100;

/// How many groups of a process vouch for leaders and rely on that. With more, the lists of voters would
/// be more work for Consul than the elections.
pub(crate) const MOST_VOUCHING_GROUPS: usize = 2000;

/// The highest number of groups in a process. Every host lists the keys of all of them, and more would keep Consul
/// from its other clients.
pub(crate) const MOST_GROUPS: usize = 10_000;

/// The highest number of groups without a warning.
pub(crate) const MANY_GROUPS: usize = 2_000;

/// The highest number of IPv6 addresses without a warning.
pub(super) const MANY_IPV6_ADDRESSES: usize = 500;

/// How many groups confirm at the same instant. The proof of a new leader waits behind their requests.
const CONFIRMS_AT_ONCE: usize = 4 * OPERATIONS;

/// The times for more than so many groups, or more than so many IPv6 addresses. The longest come first.
const STEPS: [(usize, usize, LongTimes); 3] = [
    (7_500, 2_000, LongTimes::seconds(20, 18)),
    (MANY_GROUPS, MANY_IPV6_ADDRESSES, LongTimes::seconds(10, 9)),
    (250, 125, LongTimes::seconds(5, 0)),
];

impl Config {
    /// Returns the pacing of a process that runs the groups of this configuration.
    pub(crate) fn pacing(&self) -> Pacing {
        self.pacing_of(self.groups.len())
    }

    /// Returns the pacing of a process that has started with this configuration, and has so many groups now.
    pub(crate) fn pacing_of(&self, groups: usize) -> Pacing {
        pacing(groups, self.has_many_groups())
    }
}

fn pacing(groups: usize, may_be_several: bool) -> Pacing {
    let usual = match (groups > MOST_PROMPT_GROUPS, may_be_several) {
        (true, _) => Pacing::LARGE,
        (false, true) => Pacing::SEVERAL,
        (false, false) => Pacing::SINGLE,
    };
    let slots = groups.div_ceil(CONFIRMS_AT_ONCE);
    Pacing {
        confirm_slots: u32::try_from(slots).unwrap_or(u32::MAX).max(1),
        vouches: groups <= MOST_VOUCHING_GROUPS,
        ..usual
    }
}

/// The times of groups for which nobody has chosen a lock-delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LongTimes {
    /// The lock-delay. The session's TTL is at least as long, because no lease outlasts it.
    pub lock_delay: Duration,
    /// The shortest TTL of the liveness check. Each group wakes up three times in it, and the other hosts miss
    /// the heartbeats of a dead daemon much earlier anyway.
    liveness_ttl: Duration,
}

impl LongTimes {
    /// Returns the times for a process with these groups; `None` if the usual ones do.
    pub(crate) fn of(groups: &[Arc<Group>]) -> Option<Self> {
        let addresses = groups.iter().flat_map(|group| &group.vips);
        let ipv6 = addresses.filter(|vip| vip.address.is_ipv6());
        Self::of_counts(groups.len(), ipv6.count())
    }

    /// Returns the times for every number of groups.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        STEPS.into_iter().map(|(.., times)| times)
    }

    pub(super) fn of_counts(groups: usize, ipv6_addresses: usize) -> Option<Self> {
        let mut steps = STEPS.into_iter();
        let step = steps.find(|(most, most_ipv6, _)| groups > *most || ipv6_addresses > *most_ipv6);
        step.map(|(.., times)| times)
    }

    /// Returns the group with these times, as far as nobody has chosen others.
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
    fn each_rule_of_the_pace_begins_at_its_number_of_groups() {
        let first = |applies: fn(Pacing) -> bool| {
            (0..=MOST_GROUPS).find(|groups| applies(pacing(*groups, true)))
        };
        assert_eq!(first(|it| it.shares_heartbeats), Some(0));
        assert_eq!(first(|it| !it.allows_short_lease), Some(101));
        assert_eq!(first(|it| it.confirm_slots == 2), Some(257));
        assert_eq!(first(|it| !it.vouches), Some(2001));
        assert!(!pacing(1, false).shares_heartbeats);
    }
}
