//! Pure: renders the metrics with one series per group.
//!
//! `vip_elector_missing_hosts` leaves out drained hosts, and includes unhealthy ones if the daemon
//! does not manage the VIP. On Hetzner, `vip_elector_address_held` says whether Hetzner has
//! confirmed the route to this host.

use std::fmt::Display;

use vip_base::lock::lock;
use vip_core::election::health::Health;
use vip_core::election::time::Timestamp;

use super::counters;
use super::page::Page;
use super::{BLOCKERS, blocker_name};
use crate::status::Role;
use crate::status::snapshot::Snapshot;
use crate::status::totals::Counted;

pub(super) fn write(page: &mut Page, groups: &[Snapshot], now: Timestamp) {
    let rows: Vec<_> = groups.iter().map(Snapshot::counted).collect();
    election(page, groups, &rows, now);
    address(page, groups);
    counters::consul(page, &rows);
    counters::hooks(page, &rows);
}

fn election(page: &mut Page, groups: &[Snapshot], rows: &[Counted<'_>], now: Timestamp) {
    let mut each = EachGroup {
        page,
        groups: groups.iter().collect(),
    };
    each.gauge(
        "vip_elector_leader",
        "Whether this host is the leader.",
        |group| u8::from(group.leads(now)),
    );
    each.page.gauge(
        "vip_elector_role",
        "This host's role in the group: 1 for the current role, 0 for the others.",
    );
    for group in groups {
        for role in Role::ALL {
            let is = u8::from(group.role == role);
            each.page.sample([of(group), ("role", role.name())], is);
        }
    }
    each.gauge(
        "vip_elector_lease_left_seconds",
        "Time for which the leader may keep the VIP unless its lease is extended; 0 on other hosts.",
        |group| {
            group
                .lease()
                .map_or(0.0, |lease| lease.left(now).as_secs_f64())
        },
    );
    each.gauge(
        "vip_elector_lease_seconds",
        "Full length of the leader's lease, just after a confirmation.",
        |group| group.whole_lease().as_secs_f64(),
    );
    each.gauge(
        "vip_elector_longest_pause_seconds",
        "Longest stall of the daemon (scheduling delay) in the last 24 to 48 hours.",
        |group| group.stalls.longest().as_secs_f64(),
    );
    each.gauge(
        "vip_elector_term",
        "Store index at which this leader acquired the lock; 0 on a standby.",
        |group| group.term.unwrap_or_default(),
    );
    counters::transitions(each.page, rows);
    each.gauge(
        "vip_elector_candidates",
        "Number of hosts that are the leader or a standby, including this host.",
        |group| group.candidates.unwrap_or_default(),
    );
    each.gauge(
        "vip_elector_missing_hosts",
        "Number of other hosts of the group that are missing (off or unreachable).",
        |group| group.roster.missing.len(),
    );
    each.gauge(
        "vip_elector_candidate",
        "Whether this host is the leader or a standby.",
        |group| u8::from(group.status.candidate),
    );
    each.gauge(
        "vip_elector_healthy",
        "Whether this host is fit to lead: its health checks pass, and it is not in maintenance or drained host-wide.",
        |group| u8::from(group.status.health == Health::Good),
    );
    each.gauge(
        "vip_elector_drained",
        "Whether this host is drained.",
        |group| u8::from(group.status.drained),
    );
    each.gauge(
        "vip_elector_paused",
        "Whether an operator has paused the group, which rules out a failover.",
        |group| u8::from(group.status.pause.is_some()),
    );
    each.gauge(
        "vip_elector_session",
        "Whether this host has a session in the store.",
        |group| u8::from(group.status.session.is_some()),
    );
}

fn address(page: &mut Page, groups: &[Snapshot]) {
    let managed = groups.iter().filter(|group| !group.about.vips.is_empty());
    let managed: Vec<_> = managed.collect();
    let routes = |group: &Snapshot| lock(&group.about.address_counters.routes).clone();
    if managed.is_empty() && groups.iter().all(|group| routes(group).is_empty()) {
        return;
    }
    page.gauge(
        "vip_elector_address_held",
        "Whether the VIP is up on this host.",
    );
    for group in &managed {
        for vip in &group.about.vips {
            let labels = [
                of(group),
                ("address", &vip.address.to_string()),
                ("interface", &vip.interface),
            ];
            let is_up = group.holds(vip.address);
            page.sample(labels, u8::from(is_up));
        }
    }
    for group in groups {
        for (address, route) in routes(group) {
            let labels = [of(group), ("address", &address.to_string())];
            page.sample(labels, u8::from(route.is_ok()));
        }
    }
    if managed.is_empty() {
        return;
    }
    page.gauge(
        "vip_elector_address_answers",
        "Whether the VIP on the leader responds to this standby's probes. Absent if unknown.",
    );
    for group in &managed {
        if let Some(answers) = group.status.address_answers {
            page.sample([of(group)], u8::from(answers));
        }
    }
    let mut each = EachGroup {
        page,
        groups: managed.clone(),
    };
    each.gauge(
        "vip_elector_voters",
        "Number of voters, which let this leader keep the VIP while the store is unreachable.",
        |group| group.voters().unwrap_or_default().len(),
    );
    each.gauge(
        "vip_elector_on_voters",
        "Whether this leader is relying on its voters because the store is unreachable.",
        |group| u8::from(group.relies_on_voters()),
    );
    each.gauge(
        "vip_elector_lock_delay_seconds",
        "Time for which the other hosts wait before taking over, once they detect that this \
         leader has failed.",
        |group| {
            group
                .takeover()
                .map_or(0.0, |takeover| takeover.lock_delay.as_secs_f64())
        },
    );
    let rows = Vec::from_iter(managed.iter().map(|group| group.counted()));
    counters::addresses(each.page, &rows, &counters::ADDRESSES);
    each.gauge(
        "vip_elector_clients_listed",
        "Connections to the VIP in the latest list that this host sent to the other hosts.",
        |group| group.clients_listed(),
    );
    counters::addresses(each.page, &rows, &counters::CLIENTS);
    each.page.gauge(
        "vip_elector_address_blocked",
        "1 if this host cannot hold the VIP, by reason; foreign means that another program added it.",
    );
    for group in &managed {
        let blocked = group.status.blocker.as_ref().map(blocker_name);
        for reason in BLOCKERS {
            let is = u8::from(blocked == Some(reason));
            each.page.sample([of(group), ("reason", reason)], is);
        }
    }
}

/// Writes the gauges that have one sample for each group.
struct EachGroup<'a> {
    page: &'a mut Page,
    groups: Vec<&'a Snapshot>,
}

impl EachGroup<'_> {
    fn gauge<V: Display>(&mut self, name: &str, help: &str, value: impl Fn(&Snapshot) -> V) {
        self.page.gauge(name, help);
        for group in &self.groups {
            self.page.sample([of(group)], value(group));
        }
    }
}

fn of(group: &Snapshot) -> (&'static str, &str) {
    ("group", &group.about.group)
}
