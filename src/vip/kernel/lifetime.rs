//! Pure: chooses a VIP's kernel lifetime (`valid_lft`), and decides when it needs a refresh.

use std::time::Duration;

use vip_core::election::lease::{KernelLifetime, muted_lifetime};
use vip_core::election::time::Timestamp;
use vip_netlink::Lifetime;

/// The safety margin subtracted from a lifetime, because the kernel may remove an address 20 ms
/// early.
const SPARE: Duration = Duration::from_millis(40);

/// The reconciler's request for a VIP's lifetime, with the inputs needed to choose one.
#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) lifetime: KernelLifetime,
    pub(super) now: Timestamp,
    /// The value of `address-lifetime`.
    pub(super) chosen: Option<Duration>,
    /// Whether our nftables rules are working, and will drop the VIP's packets when its lease
    /// expires.
    pub(super) has_fence: bool,
}

/// An address lifetime (`valid_lft`) that was set for a VIP, and the earliest time at which the
/// kernel can have applied it.
#[derive(Clone, Copy)]
pub(super) struct AppliedLifetime {
    pub(super) lifetime: Lifetime,
    /// Whether the option `address-lifetime` was applied, so that the VIP may stay on the interface
    /// after the leader's lease expires.
    ///
    /// Such a long lifetime is safe only while our nftables rules drop an expired VIP's packets. If
    /// those rules are lost, the lifetime must be shortened.
    pub(super) needs_fence: bool,
    at: Timestamp,
}

impl Request {
    pub(super) fn grant(self) -> Result<AppliedLifetime, String> {
        let min_secs = self.chosen().unwrap_or_default().as_secs();
        let lifetime = match self.lifetime {
            KernelLifetime::Unlimited => Some(Lifetime::unlimited()),
            KernelLifetime::Seconds(seconds) => Lifetime::seconds(seconds.max(min_secs)),
            KernelLifetime::MutedAt(end) if end <= self.now => None,
            KernelLifetime::MutedAt(end) if self.has_fence => {
                Lifetime::seconds(muted_lifetime(end.since(self.now)).max(min_secs))
            }
            // No nftables rule will drop the VIP's packets when the lease ends. Only the address's
            // expiry can stop it then, so use the shortest possible lifetime.
            KernelLifetime::MutedAt(_) => Lifetime::seconds(1),
        };
        Ok(AppliedLifetime {
            lifetime: lifetime
                .ok_or("the lease expired while the nftables fence was being renewed")?,
            needs_fence: self.chosen().is_some(),
            at: self.now,
        })
    }

    /// Returns whether the existing lifetime `given` satisfies this request, so no refresh is
    /// needed.
    pub(super) fn is_met_by(self, given: AppliedLifetime) -> bool {
        let end = match self.lifetime {
            KernelLifetime::MutedAt(end) => end,
            KernelLifetime::Seconds(seconds) if given.needs_fence => {
                self.now + Duration::from_secs(seconds)
            }
            KernelLifetime::Seconds(_) | KernelLifetime::Unlimited => return false,
        };
        end < given.end()
            && self.due(given).is_none_or(|due| self.now < due)
            && given.needs_fence == self.chosen().is_some()
    }

    /// Returns the time before which the leader's lease must expire for the VIP's current
    /// `valid_lft` to be enough. Extending the lease beyond that time requires a refresh of the
    /// address.
    ///
    /// `given` is the `valid_lft` that was last set. Future leases are assumed to be as long as the
    /// current one.
    pub(super) fn covered_until(self, given: AppliedLifetime) -> Timestamp {
        let KernelLifetime::MutedAt(end) = self.lifetime else {
            return Timestamp::ZERO;
        };
        let at_renewal = self.due(given).map(|due| due + end.since(self.now));
        at_renewal.map_or(given.end(), |end| end.min(given.end()))
    }

    /// Returns when the VIP's `valid_lft` is next due for a refresh; `None` unless the option
    /// `address-lifetime` applies. `given` describes the previous refresh.
    ///
    /// Refreshes are due at multiples of half the `address-lifetime` since boot: with 10 s, at 5 s,
    /// 10 s, 15 s and so on. So all VIPs are refreshed together, and programs that watch addresses
    /// are woken rarely.
    fn due(self, given: AppliedLifetime) -> Option<Timestamp> {
        let half = self.chosen()? / 2;
        let passed = given
            .at
            .since_boot()
            .as_nanos()
            .checked_rem(half.as_nanos())?;
        Some((given.at + half).before(Duration::from_nanos(passed as u64)))
    }

    fn chosen(self) -> Option<Duration> {
        self.chosen.filter(|_| self.has_fence)
    }
}

impl AppliedLifetime {
    /// Returns the time until which the kernel is certain to keep the VIP.
    fn end(self) -> Timestamp {
        let seconds = self.lifetime.as_secs().unwrap_or_default();
        (self.at + Duration::from_secs(seconds.into())).before(SPARE)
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
            chosen: None,
            has_fence,
        }
    }

    fn seconds(request: Request) -> Option<u32> {
        request.grant().ok()?.lifetime.as_secs()
    }

    #[test]
    fn vip_may_outlive_leader_lease_only_if_nftables_will_block_its_traffic() {
        assert_eq!(seconds(request(0, 1900, true)), Some(3));
        assert_eq!(seconds(request(0, 1900, false)), Some(1));
    }

    fn quiet(now: u64, has_fence: bool) -> [Request; 2] {
        let chosen = Some(Duration::from_secs(10));
        let short = Request {
            chosen,
            ..request(now, 790, has_fence)
        };
        let lifetime = KernelLifetime::Seconds(1);
        [short, Request { lifetime, ..short }]
    }

    #[test]
    fn configured_address_lifetime_is_refreshed_at_half_its_length() {
        for (added, lease) in [(100, 0), (4900, 0), (100, 1), (4900, 1)] {
            let mut given = quiet(added, true)[lease].grant().unwrap();
            let mut renewed = Vec::new();
            for now in (added..16_000).step_by(100) {
                let request = quiet(now, true)[lease];
                if !request.is_met_by(given) {
                    given = request.grant().unwrap();
                    renewed.push(now);
                }
            }
            assert_eq!(renewed, [5000, 10_000, 15_000]);
        }
    }

    #[test]
    fn predicted_vip_refresh_time_matches_when_refresh_is_actually_needed() {
        let kinds: [fn(u64) -> Request; 2] =
            [|now| request(now, 790, true), |now| quiet(now, true)[0]];
        for request in kinds {
            let given = request(0).grant().unwrap();
            for now in (0..6000).step_by(50) {
                let is_covered = at(now + 790) < request(0).covered_until(given);
                assert_eq!(is_covered, request(now).is_met_by(given), "{now}");
            }
        }
    }

    #[test]
    fn address_lifetime_is_shortened_when_nftables_fence_is_lost() {
        for (before, after) in quiet(0, true).into_iter().zip(quiet(100, false)) {
            assert!(!after.is_met_by(before.grant().unwrap()));
            assert_eq!([before, after].map(seconds), [Some(10), Some(1)]);
        }
    }

    #[test]
    fn vip_lifetime_is_not_renewed_after_leader_lease_expires() {
        assert_eq!(seconds(request(0, 0, true)), None);
    }
}
