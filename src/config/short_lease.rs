//! Pure: which setting keeps the leaders of a group from writing direct lists.

use vip_core::election::lease::{LEAST_BEATS, LONGEST_DIRECT_LOCK_DELAY};

use super::{Config, Group, KernelLease};

/// A setting that rules a short lease out, whatever the kernel can do and the other hosts say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShortLeaseObstacle {
    NoKernelLease,
    TooManyGroups,
    LongLockDelay,
    RareHeartbeats,
}

impl ShortLeaseObstacle {
    /// Returns the first obstacle of a group. `pacing_allows` is
    /// [`allows_short_lease`](vip_core::election::pacing::Pacing::allows_short_lease) of its pacing.
    pub(crate) fn of(config: &Config, group: &Group, pacing_allows: bool) -> Option<Self> {
        if config.kernel_lease == KernelLease::Off {
            Some(Self::NoKernelLease)
        } else if !pacing_allows {
            Some(Self::TooManyGroups)
        } else if group.session.direct_lock_delay > LONGEST_DIRECT_LOCK_DELAY {
            Some(Self::LongLockDelay)
        } else if config
            .peers
            .is_some_and(|it| it.interval * LEAST_BEATS > group.session.direct_lock_delay)
        {
            Some(Self::RareHeartbeats)
        } else {
            None
        }
    }
}
