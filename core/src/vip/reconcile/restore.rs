//! Pure: decides when to add the VIP again after another program has removed it.
//!
//! A network manager that takes a connection down removes all addresses from the interface. If an
//! address then appears there, NetworkManager creates a second profile for it, and the host comes
//! up without its own address. So the VIP is added again only once the host's own address is back,
//! or after a timeout.
//!
//! This only delays an add. It never removes a VIP or extends a lease.

use core::time::Duration;

use super::{POLL_INTERVAL, REFUSED_PAUSE, RETRY_PAUSE};
use crate::election::time::Timestamp;

/// Tells the operator that this host cannot hold the VIP because its interface has lost its regular
/// (non-VIP) address.
pub(super) const EMPTIED: &str = "the interface has just lost this host's own IP address; if its network connection was taken \
     down, bring it up again";

/// Whether the host's own (non-VIP) address is on the interface, and how long its absence is
/// tolerated.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnAddress {
    /// Whether the interface has an own address of the same family as the VIP.
    pub is_there: bool,
    /// The `carrier-delay` option. It is also the minimum time that a leader waits before stepping
    /// down when its interface loses its regular (non-VIP) IP address.
    pub carrier_delay: Duration,
}

/// The stage of the wait for the host's own address to return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The host's regular IP address has only just disappeared from the interface. The leader keeps
    /// the lock, in case the address comes back soon.
    Tolerated,
    /// The host's own address has been gone for too long, so this host reports that it cannot hold
    /// the VIP, and another host should lead.
    Blocked,
}

#[derive(Debug, Default)]
pub(super) struct RestoreWait {
    own: OwnAddress,
    /// When the host's own address disappeared, if that happened while the VIP was meant to be up.
    lost_at: Option<Timestamp>,
    /// The lock-delay of the last lease, or the shorter one of the fast takeover if that is
    /// available. The leader waits at least this long for its own address to return before it steps
    /// down, because so short an outage disturbs clients less than moving the VIP.
    pub(super) lock_delay: Duration,
    /// Whether the VIP was up at the last read of the kernel, or after the last step.
    pub(super) is_up: bool,
}

impl RestoreWait {
    /// Returns the current stage of the wait for the interface's regular (non-VIP) address, or
    /// `None` if there is no wait. If the interface loses both that address and the VIP, the daemon
    /// waits for the address to return before it adds the VIP again.
    ///
    /// The wait times out eventually. The address may have been removed on purpose, and this host
    /// may be the only one that can lead.
    pub(super) fn wait(&self, now: Timestamp) -> Option<Wait> {
        let since = now.since(self.lost_at.filter(|_| !self.is_up)?);
        match since.checked_sub(self.own.carrier_delay.max(self.lock_delay)) {
            None => Some(Wait::Tolerated),
            Some(blocked) => (blocked < REFUSED_PAUSE).then_some(Wait::Blocked),
        }
    }

    /// Returns when to check again whether the interface has got its regular IP address back. This
    /// needs polling, because notifications wake the task only for addresses in the VIP's subnet.
    pub(super) fn read_at(&self, now: Timestamp) -> Option<Timestamp> {
        Some(match self.wait(now)? {
            Wait::Tolerated => now + RETRY_PAUSE,
            Wait::Blocked => now + POLL_INTERVAL,
        })
    }

    /// Records whether the interface currently has the VIP (`is_up`) and the host's regular IP
    /// address (`own`). `has_lifetime` is true if this daemon has added the VIP and still wants to
    /// hold it.
    ///
    /// Returns `true` if another program has just removed the VIP, but has left the regular address
    /// in place.
    pub(super) fn record(
        &mut self,
        now: Timestamp,
        own: OwnAddress,
        has_lifetime: bool,
        is_up: bool,
    ) -> bool {
        if own.is_there {
            self.lost_at = None;
        } else if self.own.is_there && has_lifetime {
            self.lost_at = Some(now);
        }
        let was_removed = own.is_there && has_lifetime && self.is_up && !is_up;
        (self.own, self.is_up) = (own, is_up);
        was_removed
    }
}
