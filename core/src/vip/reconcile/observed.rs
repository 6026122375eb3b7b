//! Pure: the kernel's state of one VIP and its interface, as the reconciler sees it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Step;
use crate::election::target::Blocker;

/// The result of one read of the kernel's state of a VIP and its interface.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// The state of the interface, or `None` if the interface does not exist.
    pub link: Option<ObservedLink>,
    /// Every copy of the VIP on the interface, whoever added it.
    pub vips: Vec<ObservedVip>,
    /// The prefix length with which to add the VIP.
    pub prefix: u8,
    /// Whether the daemon probes for another machine with the VIP before adding it.
    pub probes_first: bool,
    /// Whether the kernel runs IPv6 duplicate address detection before the VIP becomes usable.
    pub detects: bool,
    /// Whether the VIP is an IPv6 address, and IPv6 is disabled on the interface.
    pub lacks_ipv6: bool,
    /// How many times duplicate address detection has found another machine with the VIP.
    pub duplicates: u32,
    /// Whether this daemon's nftables rules (the fence) have been removed, so that nothing would
    /// drop the VIP's packets when the lease ends.
    pub lacks_fence: bool,
    /// The name of an interface on which another program has added the VIP, if any. That copy
    /// answers regardless of the lease.
    pub bypass: Option<Arc<str>>,
}

impl Observed {
    /// Returns whether this daemon's own copy of the VIP is on the interface.
    pub fn is_held(&self) -> bool {
        self.vips.iter().any(|vip| vip.ours)
    }

    /// Returns why the kernel's state prevents this host from holding the VIP, if it does.
    /// `has_lifetime` is true if this daemon has added the VIP and still means to hold it.
    pub fn blocker(&self, has_lifetime: bool) -> Option<Blocker> {
        let Some(link) = self.link else {
            return Some(Blocker::InterfaceMissing);
        };
        if !link.up {
            return Some(Blocker::InterfaceDown);
        }
        // Do not start to lead while the interface has a copy of the VIP that is not tagged as
        // ours. Another program may have added it, or our own copy may have lost its tag.
        //
        // A leader that has already added the VIP carries on, though. If it stepped down, the
        // untagged copy would stay, and the next leader would put the VIP on a second host.
        if !has_lifetime && !self.vips.is_empty() && !self.is_held() {
            return Some(Blocker::Foreign);
        }
        self.lacks_ipv6.then_some(Blocker::Ipv6Disabled)
    }

    /// Predicts the kernel's state after `step` has succeeded, to save reading it again. Returns
    /// `None` if it cannot be predicted.
    pub(super) fn after(mut self, step: Step) -> Option<Self> {
        match step {
            Step::Add { prefix, .. } if !self.detects => self.vips.push(ObservedVip {
                prefix,
                ours: true,
                state: VipState::Usable,
            }),
            Step::Refresh { .. } => {
                let changed = |vip: &&mut ObservedVip| vip.ours && vip.state == VipState::Changed;
                for vip in self.vips.iter_mut().filter(changed) {
                    vip.state = VipState::Usable;
                }
            }
            Step::Announce => {}
            // The result of these steps cannot be predicted. A probe, for one, takes time in which
            // anything may change.
            Step::Add { .. } | Step::Remove { .. } | Step::Probe => return None,
        }
        Some(self)
    }
}

/// The state of the interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedLink {
    /// Whether the interface is up and has a carrier. A loss of the carrier is ignored for
    /// `carrier-delay`.
    pub up: bool,
    /// The interface's MAC address, which announcements contain.
    pub mac: Option<[u8; 6]>,
    /// How many times the network path to the interface has changed, because a bond has switched
    /// ports or the carrier has come back.
    pub moves: u32,
}

/// One copy of the VIP on the interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedVip {
    /// The prefix length of this copy.
    pub prefix: u8,
    /// Whether this daemon added the copy.
    pub ours: bool,
    /// Whether the copy is usable, and whether it needs a correction.
    pub state: VipState,
}

/// The state of one copy of the VIP on the interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VipState {
    /// The VIP is usable.
    Usable,
    /// The VIP is not usable yet, because duplicate address detection is still running.
    Tentative,
    /// The VIP is unusable, because duplicate address detection has found it on another machine.
    Duplicate,
    /// The VIP is usable, but another program has made its lifetime longer than the daemon set it.
    Changed,
    /// The VIP is usable, but should be removed and added again, for one of two reasons:
    ///
    /// - It has its subnet's prefix length instead of /32 or /128. If another address in that
    ///   subnet is added later, the kernel could remove it together with the VIP.
    /// - It comes before the host's own address in the interface's address list, so the kernel may
    ///   use it as the source address of the host's own traffic.
    Misplaced,
}
