//! Pure: keeps the fence and the election going while the VIP task is blocked in the kernel.
//!
//! # The argument
//!
//! Adding, refreshing, removing and expiring a VIP all wait for the kernel's lock for network
//! configuration (rtnl). A driver may hold that lock for minutes, while packets keep flowing. So
//! the fence follows each desired state independently of the VIP task ([`mute_at`]). A VIP that is
//! up keeps answering while its lease lasts, and a VIP that the kernel removes or adds too late is
//! muted.
//!
//! A leader whose VIP does not come up would keep the lock from hosts that could serve.
//! [`Watchdog`] therefore reports a blocker. It also reports the VIP as held, because the kernel
//! may still carry out the add. So the leader steps down without releasing the lock, and the other
//! hosts wait for its lease to end.
//!
//! A busy kernel can still delay or interrupt the VIP. An add waits while another program changes
//! nftables, even in another network namespace, because the VIP must first be put under the fence's
//! control. And a VIP whose lifetime runs out while rtnl is held is removed as soon as rtnl is
//! free, even if a refresh was waiting; the daemon adds it again after 50 ms.

use alloc::borrow::ToOwned;

use crate::election::target::{Blocker, DesiredVipState, VipReport, VipTarget};
use crate::election::time::Timestamp;

const NOT_ADDED: &str = "the kernel did not add the VIP within one lock-delay, because its network configuration \
     (rtnl) or nftables is locked; look for a hung driver, ethtool or nft in `dmesg` and `ps`";

/// Returns when nftables (the fence) must start to drop the VIPs' packets under this desired state.
/// `None` means that the deadline set by the previous process stays.
pub fn mute_at(desired: &DesiredVipState) -> Option<Timestamp> {
    match &desired.target {
        VipTarget::HeldUntil(lease) => Some(lease.end()),
        VipTarget::Absent => Some(Timestamp::ZERO),
        VipTarget::Kept => None,
    }
}

/// Detects that a leader's VIPs have not come up within one lock-delay.
#[derive(Clone, Copy, Debug, Default)]
pub struct Watchdog {
    deadline: Option<Timestamp>,
    /// The version number of the last request to remove the VIPs. This host makes such a request
    /// whenever it stops leading.
    ///
    /// Each report on the VIPs carries the version of the request that it answers. A report that
    /// the VIPs are up counts only if it is newer than this removal. Otherwise the VIPs may have
    /// been removed since, and have not been announced again.
    removed_by: Option<u64>,
}

impl Watchdog {
    /// Checks whether the task that adds the VIPs is stuck, and has failed to bring them up in
    /// time. A stuck task cannot report its own failure, so this returns a substitute report. That
    /// report says that this host cannot hold the VIPs, which makes the leader step down.
    ///
    /// `last` is the task's newest report, and `is_adding` is true while an add is in flight. The
    /// watchdog has no timer, so call this whenever the election updates `desired`, which happens
    /// several times per lease.
    pub fn check(
        &mut self,
        now: Timestamp,
        desired: &DesiredVipState,
        last: Option<&VipReport>,
        is_adding: bool,
    ) -> Option<VipReport> {
        if desired.target == VipTarget::Absent {
            self.removed_by = Some(desired.version);
        }
        let is_up = |last: &VipReport| last.held && Some(last.version) > self.removed_by;
        let is_settled = last.is_some_and(|last| is_up(last) || last.version >= desired.version);
        let (VipTarget::HeldUntil(lease), true) = (&desired.target, is_adding || !is_settled)
        else {
            self.deadline = None;
            return None;
        };
        let deadline = *self.deadline.get_or_insert(now + lease.params().span());
        (deadline <= now).then(|| VipReport {
            version: desired.version,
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
    use crate::election::lease::{Lease, LeaseParams};

    #[test]
    fn watchdog_reports_failure_if_leader_cannot_add_vip_within_lock_delay() {
        let lease_params = LeaseParams::managed(Duration::from_secs(3), Duration::from_secs(10));
        for (version, held, is_adding, unable_at) in [
            (1, false, false, Some(3)),
            (2, true, true, Some(3)),
            // The VIP was reported as up only in the previous tenure.
            (0, true, false, Some(3)),
            // The VIP is up, and only its refresh is pending.
            (1, true, false, None),
            // The task has handled the desired state, and decided not to add the VIP.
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
                &DesiredVipState::first(VipTarget::Absent),
                None,
                false,
            );
            let found = (0..10).find(|second| {
                let now = Timestamp::from_boot(Duration::from_secs(*second));
                let target = VipTarget::HeldUntil(Lease::new(lease_params, now));
                let desired = DesiredVipState { version: 2, target };
                let report = watchdog.check(now, &desired, Some(&last), is_adding);
                report.is_some_and(|report| report.held && report.blocker.is_some())
            });
            assert_eq!(found, unable_at, "{last:?}");
        }
    }
}
