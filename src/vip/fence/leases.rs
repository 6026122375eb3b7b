//! Applier: the desired state of this process's VIPs in the fence, shared by all threads.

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
    /// The VIPs that must not be in the fence, whichever process added them.
    pub(super) exempt: BTreeSet<IpAddr>,
    /// The latest lease expiry from the election, by VIP. It overrides the value from a VIP task,
    /// which may be outdated after blocking in the kernel.
    pub(super) ordered: BTreeMap<IpAddr, Timestamp>,
    /// Whether the last attempt to restore the fence failed.
    pub(super) has_failed: bool,
}

pub(super) struct FencedLease {
    pub(super) link: Link,
    /// The lease expiry set by the VIP task. Zero if the VIP was inherited from an earlier process.
    pub(super) end: Timestamp,
    pub(super) stage: Stage,
    /// Whether the fence thread has added the VIP's permanent entry, even if the requester stopped
    /// waiting.
    pub(super) is_pinned: bool,
    /// The deadline last written to the nftables set `live`. `None` until a renewal has succeeded;
    /// after that, zero if the latest renewal failed.
    pub(super) renewed_until: Option<Timestamp>,
    /// A lease that ends before this time needs no refresh of the VIP's kernel lifetime.
    pub(super) covered_until: Timestamp,
    /// How often the VIP was muted and then got a new lease.
    pub(super) revivals: u32,
}

/// The progress of adding a VIP to the fence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Outside,
    /// An earlier process added the VIP to the fence.
    Inherited,
    Requested,
    /// The kernel has confirmed the VIP's permanent entry, which mutes it whenever it has no lease.
    Confirmed,
}

impl Leases {
    /// Returns a VIP's lease state, creating it if needed, and ends any exemption from the fence.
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
