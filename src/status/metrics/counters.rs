//! Pure: the counters and histograms among the metrics. They have the same names for one group and
//! for the sum over all groups.

use std::sync::atomic::{AtomicU64, Ordering};

use super::page::Page;
use crate::status::Role;
use crate::status::change::Cause;
use crate::status::counters::{AddressCounters, Histogram};
use crate::status::snapshot::Snapshot;
use crate::status::totals::{Counted, Totals};

/// What was counted, and the group that it belongs to; `None` for the sum over all groups.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    group: Option<(&'static str, &'a str)>,
    counted: Counted<'a>,
}

impl<'a> From<&'a Snapshot> for Row<'a> {
    fn from(group: &'a Snapshot) -> Self {
        Self {
            group: Some(("group", &group.about.group)),
            counted: group.counted(),
        }
    }
}

impl<'a> From<&'a Totals> for Row<'a> {
    fn from(totals: &'a Totals) -> Self {
        Self {
            group: None,
            counted: totals.counted(),
        }
    }
}

/// A counter of the virtual IPs: its name, its help, and its number.
type AddressCounter = (
    &'static str,
    &'static str,
    fn(&AddressCounters) -> &AtomicU64,
);

pub(super) const ADDRESSES: [AddressCounter; 3] = [
    (
        "vip_elector_announcements",
        "How often the virtual IP was announced over ARP or NDP.",
        |counters| &counters.announcements,
    ),
    (
        "vip_elector_address_failures",
        "How often the kernel refused to add, prolong, announce or remove it.",
        |counters| &counters.failures,
    ),
    (
        "vip_elector_address_conflicts",
        "How often another machine said that it has the virtual IP.",
        |counters| &counters.conflicts,
    ),
];

pub(super) const CLIENTS: [AddressCounter; 3] = [
    (
        "vip_elector_clients_reset",
        "Clients of the last holder that were told that their connection is gone.",
        |counters| &counters.clients_reset,
    ),
    (
        "vip_elector_clients_left",
        "Clients that were not told: it failed, or there are too many.",
        |counters| &counters.clients_left,
    ),
    (
        "vip_elector_connections_ended",
        "Connections that were ended here because another host has the virtual IP.",
        |counters| &counters.connections_ended,
    ),
];

pub(super) fn addresses(page: &mut Page, rows: &[Row<'_>], counters: &[AddressCounter]) {
    for (name, help, count) in counters {
        page.counter(name, help);
        for row in rows {
            let count = count(row.counted.addresses).load(Ordering::Relaxed);
            page.sample(format_args!("{name}_total"), row.group, count);
        }
    }
}

pub(super) fn transitions(page: &mut Page, rows: &[Row<'_>]) {
    let name = "vip_elector_transitions";
    page.counter(
        name,
        "Changes of the role since the start, by what came of them and why.",
    );
    for row in rows {
        let transitions = &row.counted.counters.transitions;
        let never = [((Role::Leader, Cause::Acquired), 0)];
        let never = never
            .iter()
            .filter(|(key, _)| !transitions.contains_key(key));
        for ((to, cause), count) in never.map(|(key, count)| (key, count)).chain(transitions) {
            let why = [("to", to.name()), ("reason", cause.name())];
            let labels = row.group.into_iter().chain(why);
            page.sample(format_args!("{name}_total"), labels, count);
        }
    }
}

pub(super) fn consul(page: &mut Page, rows: &[Row<'_>]) {
    let name = "vip_elector_consul_errors";
    page.counter(
        name,
        "Requests to the store that failed, by what follows from it.",
    );
    for row in rows {
        for (kind, count) in row.counted.counters.errors.named() {
            let labels = row.group.into_iter().chain([("kind", kind)]);
            page.sample(format_args!("{name}_total"), labels, count);
        }
    }
    let name = "vip_elector_overwrites";
    page.counter(
        name,
        "How often somebody wrote over the trigger key of this leader.",
    );
    for row in rows {
        let count = row.counted.counters.overwrites;
        page.sample(format_args!("{name}_total"), row.group, count);
    }
    histogram(
        page,
        rows,
        "vip_elector_confirm_duration_seconds",
        "How long the store took to prove a leader's lock.",
        |row| &row.counted.counters.confirms,
    );
    histogram(
        page,
        rows,
        "vip_elector_renew_duration_seconds",
        "How long the store took to renew the session.",
        |row| &row.counted.counters.renewals,
    );
}

pub(super) fn hooks(page: &mut Page, rows: &[Row<'_>]) {
    let name = "vip_elector_hooks";
    page.counter(name, "Hooks that have ended, and how.");
    for row in rows {
        for (hook, [failed, done]) in row.counted.hooks.all() {
            for (count, result) in [(done, "done"), (failed, "failed")] {
                let labels = [("hook", hook), ("result", result)];
                let labels = row.group.into_iter().chain(labels);
                page.sample(format_args!("{name}_total"), labels, count);
            }
        }
    }
}

fn histogram(
    page: &mut Page,
    rows: &[Row<'_>],
    name: &str,
    help: &str,
    of: impl for<'a> Fn(&Row<'a>) -> &'a Histogram,
) {
    page.declare(name, "histogram", help);
    for row in rows {
        page.histogram(name, row.group, of(row));
    }
}
