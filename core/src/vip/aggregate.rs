//! Pure: combines the VIPs of a group, so that the election can treat them as one.
//!
//! # The argument
//!
//! A group's VIPs move together: a host holds all of them or none, except for those that [another
//! machine has](crate::vip::duplicates). The election knows of only one VIP, so the combined report
//! must be safe for each of them:
//!
//! - `held` is true if any VIP is up. A leader gives the lock away only after a report that nothing
//!   is held, so the kernel has then confirmed that every VIP is gone.
//! - `is_bypassed` is true if another program has added any of the VIPs on this host.
//! - `is_fenced` is true only if the fence covers every VIP.
//! - A `blocker` of any VIP blocks the whole group. It makes a leader step down, and keeps a
//!   standby from leading.
//! - `version` is the lowest version of all reports, so a desired state is acknowledged only when
//!   it has been applied to every VIP.
//!
//! While one VIP is blocked, `desired_state_for` has the others removed, even before the election
//! knows of the blocker. Each VIP's [`Reconciler`] thus receives either the election's desired
//! state or `Absent`, so no VIP stays up for longer than the election allows. Nor does a VIP stay
//! down because of an outdated report for another VIP: each report is kept until the next one, and
//! each reconciler wakes by itself when its blocker may have cleared.
//!
//! [`Reconciler`]: crate::vip::reconcile::Reconciler

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Deref;

use crate::election::target::{DesiredVipState, VipReport, VipTarget};

/// The last report of each of a group's VIPs, by the VIP's index; `None` before its first report.
#[derive(Clone, Debug)]
pub struct VipReports {
    last: Vec<Option<VipReport>>,
    /// The indexes of the VIPs whose last report has a blocker.
    blocked: BTreeSet<usize>,
}

impl VipReports {
    /// Returns the state of `count` VIPs that have no report yet.
    pub fn new(count: usize) -> Self {
        Self {
            last: alloc::vec![None; count],
            blocked: BTreeSet::new(),
        }
    }

    /// Replaces the report of the VIP at index `number`.
    pub fn set(&mut self, number: usize, report: VipReport) {
        match report.blocker {
            Some(_) => self.blocked.insert(number),
            None => self.blocked.remove(&number),
        };
        self.last[number] = Some(report);
    }

    /// Returns whether the last report of any VIP has a blocker.
    pub fn is_blocked(&self) -> bool {
        !self.blocked.is_empty()
    }
}

impl Deref for VipReports {
    type Target = [Option<VipReport>];

    fn deref(&self) -> &Self::Target {
        &self.last
    }
}

/// Combines the last report of each VIP into one report for the group. Returns `None` until every
/// VIP has a report.
pub(crate) fn report(last: &[Option<VipReport>]) -> Option<VipReport> {
    let known = last.iter().flatten();
    if last.is_empty() || known.clone().count() < last.len() {
        return None;
    }
    Some(VipReport {
        version: known.clone().map(|report| report.version).min()?,
        held: known.clone().any(|report| report.held),
        is_fenced: known.clone().all(|report| report.is_fenced),
        is_bypassed: known.clone().any(|report| report.is_bypassed),
        blocker: known.clone().find_map(|report| report.blocker.clone()),
    })
}

/// Returns the desired state for the VIP at index `number`. This is normally what the election
/// wants. But a group's VIPs move together, so if this host cannot hold one of the others, this VIP
/// must be absent too.
pub(crate) fn desired_state_for(
    number: usize,
    desired: &DesiredVipState,
    reports: &VipReports,
) -> DesiredVipState {
    let is_other_blocked = reports.blocked.iter().any(|blocked| *blocked != number);
    let target = match desired.target {
        VipTarget::HeldUntil(_) if is_other_blocked => VipTarget::Absent,
        VipTarget::HeldUntil(_) | VipTarget::Kept | VipTarget::Absent => desired.target,
    };
    DesiredVipState {
        version: desired.version,
        target,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::election::lease::{Lease, LeaseParams};
    use crate::election::target::Blocker;
    use crate::election::time::Timestamp;

    /// Parses the test notation for a report: its version, then `+` if the VIP is held, `*` if
    /// there is a foreign copy, and `!` if the interface is down. Text without a version gives
    /// `None`.
    fn parse_report(text: &str) -> Option<VipReport> {
        let version = text.trim_end_matches(['+', '*', '!']).parse().ok()?;
        Some(VipReport {
            version,
            held: text.contains('+'),
            is_fenced: false,
            is_bypassed: text.contains('*'),
            blocker: text.contains('!').then_some(Blocker::InterfaceDown),
        })
    }

    #[test]
    fn group_report_combines_reports_of_all_vips() {
        for (each, together) in [
            ("", ""),
            ("1", "1"),
            ("1+", "1+"),
            ("1!", "1!"),
            ("1+ ?", ""),
            ("? 1", ""),
            ("1 1", "1"),
            ("1+ 1", "1+"),
            ("1 1+", "1+"),
            ("1+ 1+", "1+"),
            ("2 1+", "1+"),
            ("2 1 3", "1"),
            ("1+ 1!", "1+!"),
            ("1! 1", "1!"),
            ("1! 1*", "1*!"),
            ("1+! 1+", "1+!"),
        ] {
            let each: Vec<_> = each.split_whitespace().map(parse_report).collect();
            assert_eq!(report(&each), parse_report(together), "{each:?}");
        }
    }

    #[test]
    fn group_reports_only_the_first_error_when_several_vips_are_unusable() {
        let foreign = VipReport {
            blocker: Some(Blocker::Foreign),
            ..parse_report("1").unwrap()
        };
        let both = [Some(foreign), parse_report("1!")];
        assert_eq!(report(&both).unwrap().blocker, Some(Blocker::Foreign));
    }

    #[test]
    fn all_vips_of_a_group_are_removed_when_one_cannot_be_held() {
        let lease_params = LeaseParams::managed(Duration::from_secs(3), Duration::from_secs(10));
        let held = VipTarget::HeldUntil(Lease::new(lease_params, Timestamp::ZERO));
        // Each case has the reports in the order of their arrival, as `INDEX:REPORT`, and the
        // target that is expected for the VIP at index 0.
        for (target, arrivals, expected) in [
            (held, "", held),
            (held, "2:1 3:1+", held),
            (held, "1:1 2:1!", VipTarget::Absent),
            (held, "1:1+!", VipTarget::Absent),
            (held, "0:1!", held),
            (held, "0:1! 1:1!", VipTarget::Absent),
            (held, "1:1! 1:1! 1:1", held),
            (held, "1:1! 2:1! 1:1", VipTarget::Absent),
            (VipTarget::Absent, "1:1!", VipTarget::Absent),
            // A VIP left by an earlier process is not removed for a blocker; the kernel expires it.
            (VipTarget::Kept, "1:1!", VipTarget::Kept),
        ] {
            let mut reports = VipReports::new(4);
            for arrival in arrivals.split_whitespace() {
                let (number, report) = arrival.split_once(':').unwrap();
                reports.set(number.parse().unwrap(), parse_report(report).unwrap());
            }
            let desired = desired_state_for(0, &DesiredVipState { version: 7, target }, &reports);
            assert_eq!(desired.version, 7);
            assert_eq!(desired.target, expected, "{arrivals}");
        }
    }
}
