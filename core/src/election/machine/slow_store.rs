//! Pure: how late an answer of the store may come, and still let this host hold the address.
//!
//! The kernel ends an address in time by itself only if 2.3 s of the lease are left, which the default lock-delay allows
//! for answers within 0.62 s. A fence ends it at any instant. So a later answer counts only while the fence works. The lease
//! is the same either way: it counts from the request.

use core::time::Duration;

use super::{Machine, MachineContext};
use crate::election::lease::{Lease, LeaseTerms};
use crate::election::time::Timestamp;

impl Machine {
    /// Records whether the kernel can currently mute a VIP. Until the first call, the machine
    /// assumes that it cannot.
    pub fn note_fence(&mut self, works: bool) {
        self.core.fence_works = works;
    }
}

impl MachineContext {
    /// Returns how long the answer to a proof may take to be of use.
    pub(super) fn longest_answer(&self, terms: &LeaseTerms) -> Duration {
        match self.fence_works {
            true => terms.longest_fenced_answer(),
            false => terms.longest_answer(),
        }
    }

    /// Returns whether the address can be added on this lease.
    pub(super) fn can_add(&self, now: Timestamp, lease: &Lease) -> bool {
        lease.lifetime_to_add(now, self.fence_works).is_some()
    }
}
