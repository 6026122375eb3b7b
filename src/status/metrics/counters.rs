//! Pure: renders the counter and histogram metrics. They have the same names whether they are per
//! group or summed over all groups.

use std::sync::atomic::{AtomicU64, Ordering};

use super::page::Page;
use vip_core::election::hook::Hook;

use crate::config::{HookKind, Hooks};
use crate::status::Role;
use crate::status::change::Cause;
use crate::status::counters::AddressCounters;
use crate::status::totals::Counted;

/// Describes a counter metric of the VIPs: its name, its help text, and a function that selects the
/// counter.
type AddressCounter = (
    &'static str,
    &'static str,
    fn(&AddressCounters) -> &AtomicU64,
);

pub(super) const ADDRESSES: [AddressCounter; 3] = [
    (
        "vip_elector_announcements",
        "Announcements of the VIP by ARP or NDP.",
        |counters| &counters.announcements,
    ),
    (
        "vip_elector_address_failures",
        "Failures to add, refresh, announce or remove the VIP.",
        |counters| &counters.failures,
    ),
    (
        "vip_elector_address_conflicts",
        "Times that another machine claimed the VIP.",
        |counters| &counters.conflicts,
    ),
];

pub(super) const CLIENTS: [AddressCounter; 3] = [
    (
        "vip_elector_clients_reset",
        "Client connections to the previous leader that this host has reset.",
        |counters| &counters.clients_reset,
    ),
    (
        "vip_elector_clients_left",
        "Client connections to the previous leader that were not reset, because of an error or \
         because there were too many.",
        |counters| &counters.clients_left,
    ),
    (
        "vip_elector_connections_ended",
        "Local connections that were closed because another host has the VIP.",
        |counters| &counters.connections_ended,
    ),
];

pub(super) fn addresses(page: &mut Page, rows: &[Counted<'_>], counters: &[AddressCounter]) {
    for (name, help, count) in counters {
        page.counter(name, help);
        for row in rows {
            let count = count(row.addresses).load(Ordering::Relaxed);
            page.sample(row.group, count);
        }
    }
}

pub(super) fn transitions(page: &mut Page, rows: &[Counted<'_>]) {
    page.counter(
        "vip_elector_transitions",
        "Role changes, by new role and reason.",
    );
    for row in rows {
        let acquired = (Role::Leader, Cause::Acquired);
        let mut transitions = Vec::from_iter(&row.counters.transitions);
        if !row.counters.transitions.contains_key(&acquired) {
            transitions.insert(0, (&acquired, &0));
        }
        for ((to, cause), count) in transitions {
            let why = [("to", to.name()), ("reason", cause.name())];
            let labels = row.group.into_iter().chain(why);
            page.sample(labels, count);
        }
    }
}

pub(super) fn consul(page: &mut Page, rows: &[Counted<'_>]) {
    page.counter(
        "vip_elector_consul_errors",
        "Failed requests to the store, by kind of error.",
    );
    for row in rows {
        for (kind, count) in row.counters.errors.named() {
            let labels = row.group.into_iter().chain([("kind", kind)]);
            page.sample(labels, count);
        }
    }
    page.counter(
        "vip_elector_overwrites",
        "Times that another client overwrote the trigger key while this host was the leader.",
    );
    for row in rows {
        let count = row.counters.overwrites;
        page.sample(row.group, count);
    }
    page.declare(
        "vip_elector_confirm_duration_seconds",
        "histogram",
        "Time for the store to confirm the leader's lock.",
    );
    for row in rows {
        page.histogram(row.group, &row.counters.confirms);
    }
    page.declare(
        "vip_elector_renew_duration_seconds",
        "histogram",
        "Time for the store to renew the session.",
    );
    for row in rows {
        page.histogram(row.group, &row.counters.renewals);
    }
}

pub(super) fn hooks(page: &mut Page, rows: &[Counted<'_>]) {
    page.counter(
        "vip_elector_hooks",
        "Completed hook runs, by hook and result.",
    );
    let hooks = HookKind::ALL.map(HookKind::hook);
    for row in rows {
        let on = hooks.into_iter().chain([Hooks::ON_ADDRESS]);
        for hook in on.chain(Hook::ALL.map(Hook::name)) {
            for (done, result) in [(true, "done"), (false, "failed")] {
                let count = row.hooks.get(hook, done);
                let labels = [("hook", hook), ("result", result)];
                let labels = row.group.into_iter().chain(labels);
                page.sample(labels, count);
            }
        }
    }
}
