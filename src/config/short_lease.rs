//! Pure: determines which setting, if any, rules out fast takeover for a group.

use vip_core::election::lease::{LONGEST_DIRECT_LOCK_DELAY, MIN_HEARTBEATS};

use super::{Config, Group, KernelLease};

/// Why the configuration rules out the fast takeover, in which a standby takes over on missed
/// heartbeats without waiting for the leader's session to end. Obstacles in the kernel or on other
/// hosts are not covered here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShortLeaseObstacle {
    NoKernelLease,
    TooManyGroups,
    LongLockDelay,
    RareHeartbeats,
}

impl ShortLeaseObstacle {
    /// Returns the first setting that rules out the fast takeover for `group`, if any.
    ///
    /// The fast takeover needs a short lease on the VIP, which the leader must renew often. Pass
    /// `false` as `pacing_allows` if the process runs too many groups for that; see
    /// [`allows_short_lease`](vip_core::election::pacing::Pacing::allows_short_lease).
    pub(crate) fn of(config: &Config, group: &Group, pacing_allows: bool) -> Option<Self> {
        if config.kernel_lease == KernelLease::Off {
            Some(Self::NoKernelLease)
        } else if !pacing_allows {
            Some(Self::TooManyGroups)
        } else if group.session.direct_lock_delay > LONGEST_DIRECT_LOCK_DELAY {
            Some(Self::LongLockDelay)
        } else if config
            .peers
            .is_some_and(|peers| peers.interval * MIN_HEARTBEATS > group.session.direct_lock_delay)
        {
            Some(Self::RareHeartbeats)
        } else {
            None
        }
    }
}
