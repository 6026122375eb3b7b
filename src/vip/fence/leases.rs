//! Applier: tracks when the lease of each of this process's VIPs ends, and so when nftables must
//! start to drop the VIP's packets. All threads share this state.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use vip_base::clock;
use vip_core::election::time::Timestamp;
use vip_netlink::Link;

/// The lease state of this process's VIPs. Its mutex is never held during a blocking kernel call.
#[derive(Default)]
pub(super) struct Leases {
    /// The VIPs that are in the fence, or are being added to it.
    pub(super) fenced: BTreeMap<IpAddr, FencedLease>,
    /// The VIPs whose packets nftables must not drop: they have left this host, or nftables should
    /// not enforce their lease. Their nftables entries are deleted, whichever process made them.
    pub(super) exempt: BTreeSet<IpAddr>,
    /// The end of each VIP's lease, as last reported by the election. It overrides the end that the
    /// VIP task has set, because that task may have been blocked in the kernel and be out of date.
    pub(super) ordered: BTreeMap<IpAddr, Timestamp>,
    /// Whether the last attempt to restore the fence failed.
    pub(super) has_failed: bool,
}

pub(super) struct FencedLease {
    pub(super) link: Link,
    /// When the leader's lease expires, according to the task that adds and refreshes this VIP.
    /// Zero at first for a VIP left by an earlier daemon process.
    pub(super) end: Timestamp,
    pub(super) stage: Stage,
    /// Whether the VIP's permanent nftables entry has been added. This is set even if the task that
    /// requested the entry has timed out waiting for it.
    pub(super) is_pinned: bool,
    /// The lease expiry last written to the nftables set `live`.
    ///
    /// - `None`: no write has succeeded yet.
    /// - Zero: an earlier write succeeded, but the latest one failed.
    pub(super) renewed_until: Option<Timestamp>,
    /// The VIP's current `valid_lft` is long enough for any lease that ends before this time, so
    /// renewing such a lease needs no refresh of the address.
    pub(super) covered_until: Timestamp,
    /// How often the VIP's lease expired, so that its packets were dropped, and was then renewed.
    pub(super) revivals: u32,
}

/// The progress of adding a VIP to the fence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Outside,
    /// The VIP already has an nftables entry, left by an earlier daemon process.
    Inherited,
    Requested,
    /// The kernel has acknowledged the VIP's permanent nftables entry, which drops the VIP's
    /// packets whenever it has no lease.
    Confirmed,
}

impl Leases {
    /// Returns a VIP's lease state, creating it if needed. Also removes the VIP from `exempt`, so
    /// that nftables may enforce its lease again.
    pub(super) fn entry(&mut self, link: &Link, address: IpAddr) -> &mut FencedLease {
        self.exempt.remove(&address);
        self.fenced.entry(address).or_insert_with(|| FencedLease {
            link: link.clone(),
            end: Timestamp::ZERO,
            stage: Stage::Outside,
            is_pinned: false,
            renewed_until: None,
            covered_until: Timestamp::ZERO,
            revivals: 0,
        })
    }

    pub(super) fn end(&self, address: IpAddr) -> Option<Timestamp> {
        let lease = self.fenced.get(&address)?;
        Some(*self.ordered.get(&address).unwrap_or(&lease.end))
    }

    /// Returns the time left on a VIP's lease; zero if it has none.
    pub(super) fn left(&self, address: IpAddr) -> Duration {
        self.end(address)
            .map_or(Duration::ZERO, |end| end.since(clock::now()))
    }
}

impl FencedLease {
    /// Advances to `stage`, unless the lease is already that far. Returns whether it advanced.
    pub(super) fn reach(&mut self, stage: Stage) -> bool {
        let is_new = self.stage < stage;
        self.stage = self.stage.max(stage);
        is_new
    }
}
