//! Pure: sums the metric counters of several groups.
//!
//! A sum must never decrease, because Prometheus would treat that as a process restart. So a
//! removed group's counts stay in the sum.

use std::sync::atomic::Ordering;

use crate::status::counters::{AddressCounters, Counters, HookRuns};
use crate::status::snapshot::Snapshot;

/// References to the metric counters of one group, or to their sums over several groups.
#[derive(Clone, Copy, Debug)]
pub struct Counted<'a> {
    /// The label `group` in the metrics; `None` for a sum.
    pub group: Option<(&'static str, &'a str)>,
    /// The counters of the election.
    pub counters: &'a Counters,
    /// The counters of the virtual IPs.
    pub addresses: &'a AddressCounters,
    /// The counters of successful and failed hook runs.
    pub hooks: &'a HookRuns,
}

/// The metric counters summed over several groups.
#[derive(Debug, Default)]
pub struct Totals {
    counters: Counters,
    addresses: AddressCounters,
    hooks: HookRuns,
}

impl Totals {
    /// Sums the counters of all `parts`.
    pub fn of<'a>(parts: impl IntoIterator<Item = Counted<'a>>) -> Self {
        let mut totals = Self::default();
        for part in parts {
            totals.counters.add(part.counters);
            totals.addresses.add(part.addresses);
            totals.hooks.add(part.hooks);
        }
        totals
    }

    /// Returns references to the summed counters, so that the metrics code can treat them like the
    /// counters of a single group.
    pub(crate) const fn counted(&self) -> Counted<'_> {
        Counted {
            group: None,
            counters: &self.counters,
            addresses: &self.addresses,
            hooks: &self.hooks,
        }
    }
}

impl Snapshot {
    /// Returns this group's metric counters.
    pub fn counted(&self) -> Counted<'_> {
        Counted {
            group: Some(("group", &self.about.group)),
            counters: &self.counters,
            addresses: &self.about.address_counters,
            hooks: &self.about.hooks,
        }
    }

    /// Returns how many client connections to the group's VIPs this host last reported to the other
    /// hosts.
    pub(super) fn clients_listed(&self) -> u64 {
        let counters = &self.about.address_counters;
        counters.clients_listed.load(Ordering::Relaxed)
    }
}
