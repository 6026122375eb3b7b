//! Applier: what this process wants of the fence, for all of its threads.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use vip_base::clock;
use vip_core::election::time::Timestamp;
use vip_netlink::Link;

/// The addresses of this process. Nobody waits for the kernel while holding their lock.
#[derive(Default)]
pub(super) struct Leases {
    /// Those that are in the fence, or are being put there.
    pub(super) fenced: BTreeMap<IpAddr, FencedLease>,
    /// Those that must not be in the fence, whoever has put them there.
    pub(super) exempt: BTreeSet<IpAddr>,
    /// The ends of the newest orders. They overrule what a VIP task says, which may have waited for the kernel since.
    pub(super) ordered: BTreeMap<IpAddr, Timestamp>,
    /// Whether the kernel has refused the last try to put the fence back.
    pub(super) has_failed: bool,
}

pub(super) struct FencedLease {
    pub(super) link: Link,
    /// Zero if an earlier process gave the lease.
    pub(super) end: Timestamp,
    pub(super) stage: Stage,
    /// Whether it has been put there for good, also if nobody has waited for that.
    pub(super) is_pinned: bool,
    /// The end of the last renewal, or zero if that has failed; `None` until one has succeeded.
    pub(super) given: Option<Timestamp>,
    /// A lease that ends before this needs no new lifetime.
    pub(super) covered_until: Timestamp,
    /// How often the address was mute, and has got a lease again.
    pub(super) revivals: u32,
}

/// How far an address has got into the fence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Outside,
    /// An earlier process has put it there.
    Inherited,
    Requested,
    /// The kernel has said that it mutes the address until that is released.
    Confirmed,
}

impl Leases {
    /// Returns the lease of an address that is on this interface, or is about to be.
    pub(super) fn entry(&mut self, link: &Link, address: IpAddr) -> &mut FencedLease {
        self.exempt.remove(&address);
        self.fenced.entry(address).or_insert_with(|| FencedLease {
            link: link.clone(),
            end: Timestamp::ZERO,
            stage: Stage::Outside,
            is_pinned: false,
            given: None,
            covered_until: Timestamp::ZERO,
            revivals: 0,
        })
    }

    pub(super) fn end(&self, address: IpAddr) -> Option<Timestamp> {
        let lease = self.fenced.get(&address)?;
        Some(*self.ordered.get(&address).unwrap_or(&lease.end))
    }

    /// Returns what is left of a lease by now.
    pub(super) fn left(&self, address: IpAddr) -> Duration {
        self.end(address)
            .map_or(Duration::ZERO, |end| end.since(clock::now()))
    }
}

impl FencedLease {
    /// Returns whether the address had not got that far.
    pub(super) fn reach(&mut self, stage: Stage) -> bool {
        let is_new = self.stage < stage;
        self.stage = self.stage.max(stage);
        is_new
    }
}
