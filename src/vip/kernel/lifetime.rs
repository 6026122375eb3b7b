//! Pure: the lifetime that the kernel gets for an address, and when it needs another one.

use std::time::Duration;

use vip_core::election::lease::{KernelLifetime, muted_lifetime};
use vip_core::election::time::Timestamp;
use vip_netlink::Lifetime;

/// An address that the kernel keeps for this much longer than it has to is not prolonged: the kernel may
/// remove it 20 ms early.
const SPARE: Duration = Duration::from_millis(40);

/// What the reconciler asks for.
#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) lifetime: KernelLifetime,
    pub(super) now: Timestamp,
    /// Whether the address is behind a fence that works.
    pub(super) has_fence: bool,
}

/// A lifetime that the kernel got no earlier than `at`.
#[derive(Clone, Copy)]
pub(super) struct Given {
    pub(super) lifetime: Lifetime,
    at: Timestamp,
}

impl Request {
    pub(super) fn grant(self) -> Result<Given, String> {
        let lifetime = match self.lifetime {
            KernelLifetime::Unlimited => Some(Lifetime::unlimited()),
            KernelLifetime::Seconds(seconds) => Lifetime::seconds(seconds),
            KernelLifetime::MutedAt(end) if end <= self.now => None,
            KernelLifetime::MutedAt(end) if self.has_fence => {
                Lifetime::seconds(muted_lifetime(end.since(self.now)))
            }
            // Nothing mutes the address, so it gets the shortest lifetime that there is.
            KernelLifetime::MutedAt(_) => Lifetime::seconds(1),
        };
        Ok(Given {
            lifetime: lifetime.ok_or("the lease has ended while the fence was renewed")?,
            at: self.now,
        })
    }

    /// Returns whether the kernel need not be told.
    pub(super) fn is_met_by(self, given: Given) -> bool {
        matches!(self.lifetime, KernelLifetime::MutedAt(end) if given.outlasts(end))
    }
}

impl Given {
    fn outlasts(self, end: Timestamp) -> bool {
        let seconds = self.lifetime.as_secs();
        seconds.is_some_and(|seconds| end + SPARE < self.at + Duration::from_secs(seconds.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(milliseconds: u64) -> Timestamp {
        Timestamp::from_boot(Duration::from_millis(milliseconds))
    }

    fn request(now: u64, left: u64, has_fence: bool) -> Request {
        Request {
            lifetime: KernelLifetime::MutedAt(at(now + left)),
            now: at(now),
            has_fence,
        }
    }

    fn seconds(request: Request) -> Option<u32> {
        request.grant().ok()?.lifetime.as_secs()
    }

    #[test]
    fn an_address_outlasts_its_lease_only_behind_a_fence() {
        assert_eq!(seconds(request(0, 1900, true)), Some(3));
        assert_eq!(seconds(request(0, 1900, false)), Some(1));
    }

    #[test]
    fn no_address_is_added_after_its_lease() {
        assert_eq!(seconds(request(0, 0, true)), None);
    }
}
