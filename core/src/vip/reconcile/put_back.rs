//! Pure: when an address that somebody else has removed is put back.
//!
//! A network manager that takes a connection down empties the interface. If an address appears there, NetworkManager
//! makes a second profile of it, and the host comes up without its own address. So ours waits for the host's own.
//!
//! This only delays an add. It removes no address, and extends no lease.

use core::time::Duration;

use super::{BLIND_LOOKS, REFUSED_PAUSE, RETRY_PAUSE};
use crate::election::time::Timestamp;

/// Why the host is reported as unable while it waits.
pub(super) const EMPTIED: &str = "the interface has just lost this host's own address, as when its connection is taken \
    down; bring the connection up again";

/// What a look at the kernel shows of the host's own addresses, and how long it may be without one.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnAddress {
    /// Whether the interface has one in the family of the virtual IP.
    pub is_there: bool,
    /// The option `carrier-delay`: a leader keeps the lock for at least as long as without a carrier.
    pub carrier_delay: Duration,
}

/// How far the wait for the host's own address has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The leader keeps the lock.
    Tolerated,
    /// Another host should lead.
    Blocked,
}

#[derive(Debug, Default)]
pub(super) struct PutBack {
    own: OwnAddress,
    /// When the own address went, if that was while ours was meant to be up.
    lost_at: Option<Timestamp>,
    /// The chosen lock-delay of the last lease. Clients bear a pause of that length better than a move.
    pub(super) lock_delay: Duration,
    /// Whether our address is up, unless somebody else has removed it since the last look or step.
    pub(super) is_up: bool,
}

impl PutBack {
    /// Returns whether the address is off and has to wait. The wait ends by itself: the interface may be meant to
    /// stay without an address of its own, and no other host may be able to lead.
    pub(super) fn wait(&self, now: Timestamp) -> Option<Wait> {
        let since = now.since(self.lost_at.filter(|_| !self.is_up)?);
        match since.checked_sub(self.own.carrier_delay.max(self.lock_delay)) {
            None => Some(Wait::Tolerated),
            Some(blocked) => (blocked < REFUSED_PAUSE).then_some(Wait::Blocked),
        }
    }

    /// Returns when to look again. The kernel wakes the task only for an address in the network of ours.
    pub(super) fn look_at(&self, now: Timestamp) -> Option<Timestamp> {
        Some(match self.wait(now)? {
            Wait::Tolerated => now + RETRY_PAUSE,
            Wait::Blocked => now + BLIND_LOOKS,
        })
    }

    /// Records a read of the kernel. `is_lent` says that our VIP is meant to be up. Returns whether
    /// another program has just removed the VIP, while the host's own address is still there.
    pub(super) fn record(
        &mut self,
        now: Timestamp,
        own: OwnAddress,
        is_lent: bool,
        is_up: bool,
    ) -> bool {
        if own.is_there {
            self.lost_at = None;
        } else if self.own.is_there && is_lent {
            self.lost_at = Some(now);
        }
        let was_removed = own.is_there && is_lent && self.is_up && !is_up;
        (self.own, self.is_up) = (own, is_up);
        was_removed
    }
}
