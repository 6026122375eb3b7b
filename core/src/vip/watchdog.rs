//! Pure: what follows from an order while the VIP task waits for the kernel.
//!
//! # The argument
//!
//! Every change of an address waits for the kernel's lock for network configuration (rtnl), and so does its expiry. A
//! driver may hold that lock for minutes, while packets flow as ever. So the fence follows each order by itself
//! ([`mute_at`]): an address that is up goes on answering while its lease lasts, and one that the kernel removes or adds
//! late is mute.
//!
//! A leader whose address does not come up would keep the lock from hosts that could serve. [`Watchdog`] reports it as
//! unable, and as held, because the add may still be carried out. So it does not release the lock, and is waited out.

use alloc::borrow::ToOwned;

use crate::election::target::{Blocker, VipOrder, VipReport, VipTarget};
use crate::election::time::Timestamp;

const NOT_ADDED: &str = "the kernel has not added the address within a lock-delay, because something holds its lock for \
    network configuration or for nftables; look for a hung driver, ethtool or nft in `dmesg` and `ps`";

/// Returns when the fence has to mute the addresses. `None` leaves them the lease that an earlier process gave.
pub fn mute_at(order: &VipOrder) -> Option<Timestamp> {
    match &order.target {
        VipTarget::HeldUntil(lease) => Some(lease.end()),
        VipTarget::Absent => Some(Timestamp::ZERO),
        VipTarget::Kept => None,
    }
}

/// Notices that the addresses of a leader do not come up.
#[derive(Clone, Copy, Debug, Default)]
pub struct Watchdog {
    deadline: Option<Timestamp>,
    /// The version of the last order to remove them. An address that was up until then may be gone, and is not announced.
    removed_by: Option<u64>,
}

impl Watchdog {
    /// Returns the report to make in place of the VIP task, if that is overdue. `last` is the newest report, and
    /// `is_adding` says whether an add is under way. Call it for each order: they come several times in a lease.
    pub fn check(
        &mut self,
        now: Timestamp,
        order: &VipOrder,
        last: Option<&VipReport>,
        is_adding: bool,
    ) -> Option<VipReport> {
        if order.target == VipTarget::Absent {
            self.removed_by = Some(order.version);
        }
        let is_up = |last: &VipReport| last.held && Some(last.version) > self.removed_by;
        let is_settled = last.is_some_and(|last| is_up(last) || last.version >= order.version);
        let (VipTarget::HeldUntil(lease), true) = (&order.target, is_adding || !is_settled) else {
            self.deadline = None;
            return None;
        };
        let deadline = *self.deadline.get_or_insert(now + lease.terms().span());
        (deadline <= now).then(|| VipReport {
            version: order.version,
            held: true,
            is_fenced: false,
            is_bypassed: false,
            blocker: Some(Blocker::Refused(NOT_ADDED.to_owned())),
        })
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::election::lease::{Lease, LeaseTerms};

    #[test]
    fn only_a_leader_whose_address_is_not_up_after_a_lock_delay_is_unable() {
        let terms = LeaseTerms::managed(Duration::from_secs(3), Duration::from_secs(10));
        for (version, held, is_adding, unable_at) in [
            (1, false, false, Some(3)),
            (2, true, true, Some(3)),
            // That was in its last tenure.
            (0, true, false, Some(3)),
            // It only waits for a refresh.
            (1, true, false, None),
            // The task has a reason of its own not to add it.
            (2, false, false, None),
        ] {
            let last = VipReport {
                version,
                held,
                is_fenced: false,
                is_bypassed: false,
                blocker: None,
            };
            let mut watchdog = Watchdog::default();
            watchdog.check(
                Timestamp::ZERO,
                &VipOrder::first(VipTarget::Absent),
                None,
                false,
            );
            let found = (0..10).find(|second| {
                let now = Timestamp::from_boot(Duration::from_secs(*second));
                let target = VipTarget::HeldUntil(Lease::new(terms, now));
                let order = VipOrder { version: 2, target };
                let report = watchdog.check(now, &order, Some(&last), is_adding);
                report.is_some_and(|report| report.held && report.blocker.is_some())
            });
            assert_eq!(found, unable_at, "{last:?}");
        }
    }
}
