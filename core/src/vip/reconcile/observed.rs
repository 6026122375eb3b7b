//! Pure: what a look at the kernel shows.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Step;
use crate::election::target::Blocker;

/// The interface and the address on it, as the kernel shows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// `None` where the interface is missing.
    pub link: Option<ObservedLink>,
    /// Every occurrence of the virtual IP on the interface.
    pub vips: Vec<ObservedVip>,
    /// The prefix length to add the address with.
    pub prefix: u8,
    /// Whether the neighbours are asked about the address before it is added.
    pub asks: bool,
    /// Whether the kernel asks them before the address may be used (duplicate address detection).
    pub detects: bool,
    /// Whether the address is an IPv6 one, and the interface accepts none.
    pub lacks_ipv6: bool,
    /// How often the kernel has found that another machine has the address.
    pub duplicates: u32,
    /// Whether somebody has removed the fence, so that nothing mutes the address.
    pub lacks_fence: bool,
    /// An interface of this host on which somebody else has put the address. It answers there whatever our lease says.
    pub bypass: Option<Arc<str>>,
}

impl Observed {
    /// Whether our address is up.
    pub fn is_held(&self) -> bool {
        self.vips.iter().any(|vip| vip.ours)
    }

    /// Returns why the address cannot be held here, as far as a look at the kernel can tell.
    /// `is_lent` says whether we have put the address up.
    pub fn blocker(&self, is_lent: bool) -> Option<Blocker> {
        let Some(link) = self.link else {
            return Some(Blocker::InterfaceMissing);
        };
        if !link.up {
            return Some(Blocker::InterfaceDown);
        }
        // Once we have put the address up, a copy that somebody else has added is no reason to let
        // another host have the address as well. Nor is it that somebody has removed the mark from
        // ours.
        if !is_lent && !self.vips.is_empty() && !self.is_held() {
            return Some(Blocker::Foreign);
        }
        self.lacks_ipv6.then_some(Blocker::Ipv6Disabled)
    }

    /// Returns what the kernel shows after a step that it has acknowledged. Returns `None` if only
    /// another look can tell.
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
            // Asking takes time, in which anything may happen.
            Step::Add { .. } | Step::Remove { .. } | Step::Ask => return None,
        }
        Some(self)
    }
}

/// The state of the interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedLink {
    /// Whether it is up and has a carrier. A carrier that was lost only just now still counts.
    pub up: bool,
    /// Its hardware address, which announcements contain.
    pub mac: Option<[u8; 6]>,
    /// How often the path to it has changed: a bond has switched to another port, or the carrier
    /// has come back.
    pub moves: u32,
}

/// One occurrence of the virtual IP on the interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedVip {
    /// Its prefix length.
    pub prefix: u8,
    /// Whether we have added it.
    pub ours: bool,
    /// Whether it can be used.
    pub state: VipState,
}

/// Whether an address can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VipState {
    /// It can be used.
    Usable,
    /// It cannot be used yet: the kernel is checking whether another machine has it.
    Tentative,
    /// It cannot be used: another machine has it.
    Duplicate,
    /// It can be used, but somebody has changed its lifetime to longer than we gave it.
    Changed,
    /// It can be used, but its position or prefix length harms the addresses of others.
    Misplaced,
}
