//! Pure: the desired state of the VIP, and the latest report from the task that applies that state
//! to the kernel.
//!
//! The desired state has a version number, which each report echoes. The number rises with every
//! change, except when a lease is merely extended.
//!
//! Invariant: only a report with the current version counts as evidence that the VIP is gone, that
//! nftables enforces its lease, or that it cannot be added.

use core::time::Duration;

use crate::election::lease::{Lease, LeaseParams};
use crate::election::target::{Blocker, DesiredVipState, VipReport, VipTarget};
use crate::election::time::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct Vip {
    /// `None` if this daemon does not manage the VIP. Then there is no report either.
    desired: Option<DesiredVipState>,
    report: Option<VipReport>,
    /// Whether the kernel can mute a VIP at present.
    fence_works: bool,
    /// Whether vip-manager has just been found to have left the VIP on this host. Cleared at the
    /// start of each call of `Machine::step`.
    is_left_behind: bool,
}

impl Vip {
    pub(crate) fn new(desired: Option<DesiredVipState>) -> Self {
        Self {
            desired,
            ..Self::default()
        }
    }

    pub(crate) const fn desired(&self) -> Option<DesiredVipState> {
        self.desired
    }

    /// Returns the latest report, which may be about an earlier desired state.
    pub(crate) const fn report(&self) -> Option<&VipReport> {
        self.report.as_ref()
    }

    pub(crate) fn record_report(&mut self, report: VipReport) {
        self.report = self.desired.map(|_| report);
    }

    pub(crate) const fn set_fence_works(&mut self, works: bool) {
        self.fence_works = works;
    }

    pub(crate) const fn set_left_behind(&mut self, is_left_behind: bool) {
        self.is_left_behind = is_left_behind;
    }

    pub(crate) const fn is_left_behind(&self) -> bool {
        self.is_left_behind
    }

    /// Sets the desired state of the VIP.
    ///
    /// `Kept` means leaving in place a VIP that the previous process has added, so it applies only
    /// at startup. Once any other state has been set, `Kept` is treated as `Absent`.
    pub(crate) fn set_target(&mut self, target: VipTarget) {
        let Some(desired) = &mut self.desired else {
            return;
        };
        let target = match (target, &desired.target) {
            (VipTarget::Kept, VipTarget::Absent | VipTarget::HeldUntil(_)) => VipTarget::Absent,
            (target, _) => target,
        };
        let kind = |target: &VipTarget| {
            let lease_params = match target {
                VipTarget::HeldUntil(lease) => Some(*lease.params()),
                VipTarget::Kept | VipTarget::Absent => None,
            };
            (core::mem::discriminant(target), lease_params)
        };
        desired.version += u64::from(kind(&target) != kind(&desired.target));
        desired.target = target;
    }

    /// Requests the removal of the VIP that the previous process has added, if it is still kept.
    pub(crate) fn give_up_inherited(&mut self) {
        if self.is_kept() {
            self.set_target(VipTarget::Absent);
        }
    }

    /// Returns whether the latest report shows that this daemon has the VIP on the interface.
    pub(crate) fn is_held(&self) -> bool {
        self.report().is_some_and(|report| report.held)
    }

    /// Returns whether the VIP that the previous process added has been up ever since.
    pub(crate) fn is_inherited(&self) -> bool {
        self.is_held() && self.is_kept()
    }

    /// Returns whether the VIP is supposed to be off this host, and its removal has been confirmed.
    /// A confirmation from before the last change of the desired state does not count. Always
    /// `true` if this daemon does not manage the VIP.
    pub(crate) fn is_off(&self) -> bool {
        self.desired.is_none_or(|desired| {
            desired.target == VipTarget::Absent
                && self.current_report().is_some_and(|report| !report.held)
        })
    }

    /// Returns whether another program has put a copy of the VIP on this host.
    pub(crate) fn has_foreign_copy(&self) -> bool {
        self.is_left_behind || self.report().is_some_and(|report| report.is_bypassed)
    }

    /// Returns whether this host holds the VIP, and nftables is confirmed to drop the VIP's packets
    /// when the lease ends. Returns `false` if the current lease does not use `lease_params`.
    pub(crate) fn is_fenced(&self, lease_params: &LeaseParams) -> bool {
        let target = self.desired.map(|desired| desired.target);
        matches!(target, Some(VipTarget::HeldUntil(lease)) if lease.params() == lease_params)
            && self
                .current_report()
                .is_some_and(|report| report.held && report.is_fenced)
    }

    /// Returns why the VIP task cannot reach the current desired state.
    pub(crate) fn blocker(&self) -> Option<&Blocker> {
        self.current_report()?.blocker.as_ref()
    }

    /// Returns how long the store may take to confirm the lock. The lease starts when the request
    /// is sent, so a slower response leaves too little of it to hold the VIP.
    ///
    /// For example, a lock-delay of 3 s allows 0.62 s, because the kernel needs the last 2.3 s of
    /// the lease to expire the address. The limit is higher while the nftables fence works, because
    /// the fence can drop the VIP's packets at any instant.
    pub(crate) fn longest_answer(&self, lease_params: &LeaseParams) -> Duration {
        match self.fence_works {
            true => lease_params.longest_fenced_answer(),
            false => lease_params.longest_answer(),
        }
    }

    /// Returns whether enough of `lease` is left to add the VIP.
    pub(crate) fn can_add(&self, now: Timestamp, lease: &Lease) -> bool {
        lease.lifetime_to_add(now, self.fence_works).is_some()
    }

    fn is_kept(&self) -> bool {
        self.desired
            .is_some_and(|desired| desired.target == VipTarget::Kept)
    }

    fn current_report(&self) -> Option<&VipReport> {
        let version = self.desired?.version;
        self.report().filter(|report| report.version >= version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    fn off(version: u64) -> VipReport {
        VipReport {
            version,
            held: false,
            is_fenced: false,
            is_bypassed: false,
            blocker: None,
        }
    }

    #[test]
    fn outdated_report_does_not_count_as_proof_of_vip_removal() {
        let first = DesiredVipState::first(VipTarget::Absent);
        let mut vip = Vip::new(Some(first));
        vip.record_report(off(first.version));
        assert!(vip.is_off());
        vip.set_target(VipTarget::HeldUntil(Lease::new(
            default_lease_params(),
            at(0),
        )));
        vip.set_target(VipTarget::HeldUntil(Lease::new(
            default_lease_params(),
            at(100),
        )));
        vip.set_target(VipTarget::Absent);
        assert!(!vip.is_off());
        vip.record_report(off(first.version + 2));
        assert!(vip.is_off());
    }

    #[test]
    fn pending_vip_removal_is_not_cancelled_by_request_to_keep_vip() {
        let mut vip = Vip::new(Some(DesiredVipState::first(VipTarget::Kept)));
        vip.set_target(VipTarget::Absent);
        vip.set_target(VipTarget::Kept);
        assert_eq!(vip.desired().unwrap().target, VipTarget::Absent);
    }
}
