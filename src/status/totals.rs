//! Pure: the counters of several groups, summed up.
//!
//! A sum must never fall, because Prometheus would take that for a new start of the process. So what
//! was counted in a group stays in the sum when the group is removed.

use std::sync::atomic::Ordering;

use crate::status::counters::{AddressCounters, Counters, HookRuns};
use crate::status::snapshot::Snapshot;

/// What was counted in one group, or in several together.
#[derive(Clone, Copy, Debug)]
pub struct Counted<'a> {
    /// The label `group` in the metrics; `None` for a sum.
    pub group: Option<(&'static str, &'a str)>,
    /// The counters of the election.
    pub counters: &'a Counters,
    /// The counters of the virtual IPs.
    pub addresses: &'a AddressCounters,
    /// How the hooks ended.
    pub hooks: &'a HookRuns,
}

/// The sums over several groups.
#[derive(Debug, Default)]
pub struct Totals {
    counters: Counters,
    addresses: AddressCounters,
    hooks: HookRuns,
}

impl Totals {
    /// Sums up what was counted.
    pub fn of<'a>(parts: impl IntoIterator<Item = Counted<'a>>) -> Self {
        let mut totals = Self::default();
        for part in parts {
            totals.counters.add(part.counters);
            totals.addresses.add(part.addresses);
            totals.hooks.add(part.hooks);
        }
        totals
    }

    /// Returns the sums, for another sum or for a report.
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
    /// Returns what was counted in this group.
    pub fn counted(&self) -> Counted<'_> {
        Counted {
            group: Some(("group", &self.about.group)),
            counters: &self.counters,
            addresses: &self.about.address_counters,
            hooks: &self.about.hooks,
        }
    }

    /// Returns how many connections to the group's addresses were last reported to the other hosts.
    pub(super) fn clients_listed(&self) -> u64 {
        let counters = &self.about.address_counters;
        counters.clients_listed.load(Ordering::Relaxed)
    }
}
