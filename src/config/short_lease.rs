//! Pure: which setting keeps the leaders of a group from shortening their lease.

use std::time::Duration;

use super::{Config, Group, KernelLease};

/// Voters answer once for each heartbeat. With a longer interval, a short lease would end between two answers.
const LONGEST_INTERVAL: Duration = Duration::from_millis(300);

/// A setting that rules a short lease out, whatever the kernel can do and the other hosts say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShortLeaseObstacle {
    NoKernelLease,
    TooManyGroups,
    ChosenLockDelay,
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
        } else if group.session.chose_lock_delay {
            Some(Self::ChosenLockDelay)
        } else if config
            .peers
            .is_some_and(|it| it.interval > LONGEST_INTERVAL)
        {
            Some(Self::RareHeartbeats)
        } else {
            None
        }
    }
}
