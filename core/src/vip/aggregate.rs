//! Pure: combines the addresses of a group, so that they act as one.
//!
//! # The argument
//!
//! A group's addresses move together: a host holds all of them or none, except for those that
//! [another machine has](crate::vip::duplicates). The election machine knows
//! of only one address, so a report to it must be true for each of them:
//!
//! - *Held* is true if any address is up. A leader gives the lock away only after a report that
//!   nothing is held, which means that the kernel has confirmed for each address that it is off.
//! - *Bypassed* is true if somebody else has put any address on this host.
//! - *Fenced* is true if every address has a fence.
//! - A *blocker* of any address blocks the group. It ends a leader's tenure, and keeps a standby
//!   from starting one.
//! - An *answer* is as old as the oldest one: an order is answered only when every address has
//!   carried it out.
//!
//! While one address is blocked, [`order_for`] orders the others off, even before the machine knows
//! of the blocker. So no address is up for longer than its own [`Reconciler`] allows: that one
//! receives either the machine's order or one that asks for less. And no address stays off because
//! a report of another one is missing: each report is kept until the next one, and each reconciler
//! wakes up by itself when its blocker may be gone.
//!
//! [`Reconciler`]: crate::vip::reconcile::Reconciler

use crate::election::target::{VipOrder, VipReport, VipTarget};

/// Combines the last report of each address into one report for the group. Returns `None` until
/// each address has made one.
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

/// Returns the order for one address, given the last reports of the `others`. It is the machine's
/// order, unless one of the others is blocked and this address should be held: then it is to be
/// off.
pub(crate) fn order_for<'a>(
    order: &VipOrder,
    mut others: impl Iterator<Item = &'a Option<VipReport>>,
) -> VipOrder {
    let blocked = |report: &'a Option<VipReport>| {
        let report = report.as_ref();
        report.is_some_and(|report| report.blocker.is_some())
    };
    let target = match order.target {
        VipTarget::HeldUntil(_) if others.any(blocked) => VipTarget::Absent,
        VipTarget::HeldUntil(_) | VipTarget::Kept | VipTarget::Absent => order.target,
    };
    VipOrder {
        version: order.version,
        target,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::election::lease::{Lease, LeaseTerms};
    use crate::election::target::Blocker;
    use crate::election::time::Timestamp;

    /// Parses a report: its version, `+` if held, `*` if bypassed, and `!` if the interface is down.
    fn said(text: &str) -> Option<VipReport> {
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
    fn a_group_is_what_any_of_its_addresses_is() {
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
            let each: Vec<_> = each.split_whitespace().map(said).collect();
            assert_eq!(report(&each), said(together), "{each:?}");
        }
    }

    #[test]
    fn the_first_blocker_is_the_groups() {
        let foreign = VipReport {
            blocker: Some(Blocker::Foreign),
            ..said("1").unwrap()
        };
        let both = [Some(foreign), said("1!")];
        assert_eq!(report(&both).unwrap().blocker, Some(Blocker::Foreign));
    }

    #[test]
    fn nothing_is_held_beside_what_cannot_be() {
        let terms = LeaseTerms::managed(Duration::from_secs(3), Duration::from_secs(10));
        let held = VipTarget::HeldUntil(Lease::new(terms, Timestamp::ZERO));
        for (target, others, expected) in [
            (held, "", held),
            (held, "? 1 1+", held),
            (held, "1 1!", VipTarget::Absent),
            (held, "1+! ?", VipTarget::Absent),
            (VipTarget::Absent, "1!", VipTarget::Absent),
            // An address that an earlier process has left is removed by the kernel, not by us.
            (VipTarget::Kept, "1!", VipTarget::Kept),
        ] {
            let others: Vec<_> = others.split_whitespace().map(said).collect();
            let order = VipOrder { version: 7, target };
            let order = order_for(&order, others.iter());
            assert_eq!(order.version, 7);
            assert_eq!(order.target, expected, "{others:?}");
        }
    }
}
