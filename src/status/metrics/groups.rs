//! Pure: the metrics of each group.

use vip_base::lock::lock;
use vip_core::election::health::Health;
use vip_core::election::time::Timestamp;

use super::counters::{self, Row};
use super::page::Page;
use super::{BLOCKERS, blocker_name};
use crate::status::Role;
use crate::status::snapshot::Snapshot;

pub(super) fn write(page: &mut Page, groups: &[Snapshot], now: Timestamp) {
    let rows: Vec<_> = groups.iter().map(Row::from).collect();
    election(page, groups, &rows, now);
    address(page, groups);
    counters::consul(page, &rows);
    counters::hooks(page, &rows);
}

fn election(page: &mut Page, groups: &[Snapshot], rows: &[Row<'_>], now: Timestamp) {
    flag(
        page,
        groups,
        "vip_elector_leader",
        "Whether this host leads.",
        |group| group.leads(now),
    );
    let name = "vip_elector_role";
    page.gauge(
        name,
        "What this host is in the group: 1 for that, 0 for the others.",
    );
    for group in groups {
        for role in Role::ALL {
            let is = u8::from(group.role == role);
            page.sample(name, [of(group), ("role", role.name())], is);
        }
    }
    let name = "vip_elector_lease_left_seconds";
    page.gauge(
        name,
        "How much longer a leader may lead without another word from the store.",
    );
    for group in groups {
        let left = group
            .lease()
            .map(|lease| lease.left(now))
            .unwrap_or_default();
        page.sample(name, [of(group)], left.as_secs_f64());
    }
    let name = "vip_elector_lease_seconds";
    page.gauge(name, "What that is after each confirm.");
    for group in groups {
        page.sample(name, [of(group)], group.whole_lease().as_secs_f64());
    }
    let name = "vip_elector_longest_pause_seconds";
    page.gauge(
        name,
        "The longest time for which the daemon has not run when it had to, in the last 24 to 48 hours.",
    );
    for group in groups {
        page.sample(name, [of(group)], group.pauses.longest().as_secs_f64());
    }
    let name = "vip_elector_term";
    page.gauge(
        name,
        "The store's index at which this leader took the lock; 0 on a standby.",
    );
    for group in groups {
        page.sample(name, [of(group)], group.term.unwrap_or_default());
    }
    counters::transitions(page, rows);
    let name = "vip_elector_candidates";
    page.gauge(
        name,
        "How many hosts lead or are standbys, this one included.",
    );
    for group in groups {
        page.sample(name, [of(group)], group.candidates.unwrap_or_default());
    }
    let name = "vip_elector_missing_hosts";
    page.gauge(
        name,
        "How many other hosts belong to the group, and take no part in it.",
    );
    for group in groups {
        page.sample(name, [of(group)], group.roster.missing.len());
    }
    flag(
        page,
        groups,
        "vip_elector_candidate",
        "Whether this host leads or is a standby.",
        |group| group.status.candidate,
    );
    flag(
        page,
        groups,
        "vip_elector_healthy",
        "Whether this host finds itself fit to lead.",
        |group| group.status.health == Health::Good,
    );
    flag(
        page,
        groups,
        "vip_elector_drained",
        "Whether this host was told not to lead.",
        |group| group.status.drained,
    );
    flag(
        page,
        groups,
        "vip_elector_session",
        "Whether this host has a session in the store.",
        |group| group.status.session.is_some(),
    );
}

fn address(page: &mut Page, groups: &[Snapshot]) {
    let managed = groups.iter().filter(|group| !group.about.vips.is_empty());
    let managed: Vec<_> = managed.collect();
    let routes = |group: &Snapshot| lock(&group.about.address_counters.routes).clone();
    if managed.is_empty() && groups.iter().all(|group| routes(group).is_empty()) {
        return;
    }
    let name = "vip_elector_address_held";
    page.gauge(
        name,
        "Whether the kernel has said that the virtual IP is up here.",
    );
    for group in &managed {
        for vip in &group.about.vips {
            let labels = [
                of(group),
                ("address", &vip.address.to_string()),
                ("interface", &vip.interface),
            ];
            let is_up = group.holds(vip.address);
            page.sample(name, labels, u8::from(is_up));
        }
    }
    for group in groups {
        for (address, route) in routes(group) {
            let labels = [of(group), ("address", &address.to_string())];
            page.sample(name, labels, u8::from(route.is_ok()));
        }
    }
    if managed.is_empty() {
        return;
    }
    let name = "vip_elector_address_answers";
    page.gauge(
        name,
        "Whether the virtual IP of another leader answers this host. Missing where this host does not know.",
    );
    for group in &managed {
        if let Some(answers) = group.status.address_answers {
            page.sample(name, [of(group)], u8::from(answers));
        }
    }
    let name = "vip_elector_voters";
    page.gauge(
        name,
        "How many hosts vouch for this leader, so that it keeps the address while the store is silent.",
    );
    for group in &managed {
        let voters = group.voters().map(<[String]>::len).unwrap_or_default();
        page.sample(name, [of(group)], voters);
    }
    let name = "vip_elector_on_voters";
    page.gauge(
        name,
        "Whether this leader stands on their word now: the store is silent.",
    );
    for group in &managed {
        page.sample(name, [of(group)], u8::from(group.stands_on_voters()));
    }
    let name = "vip_elector_lock_delay_seconds";
    page.gauge(
        name,
        "How long the others wait for the lock of this leader once they know that it is dead.",
    );
    for group in &managed {
        let takeover = group.takeover().map(|takeover| takeover.lock_delay);
        let seconds = takeover.unwrap_or_default().as_secs_f64();
        page.sample(name, [of(group)], seconds);
    }
    let rows: Vec<_> = managed.iter().map(|group| Row::from(*group)).collect();
    counters::addresses(page, &rows, &counters::ADDRESSES);
    let name = "vip_elector_clients_listed";
    page.gauge(
        name,
        "Connections to the virtual IP that this host has last told the others of.",
    );
    for group in &managed {
        page.sample(name, [of(group)], group.clients_listed());
    }
    counters::addresses(page, &rows, &counters::CLIENTS);
    let name = "vip_elector_address_blocked";
    page.gauge(
        name,
        "Why the virtual IP cannot be held here: 1 for that; foreign is another program's.",
    );
    for group in &managed {
        let blocked = group.status.blocker.as_ref().map(blocker_name);
        for reason in BLOCKERS {
            let is = u8::from(blocked == Some(reason));
            page.sample(name, [of(group), ("reason", reason)], is);
        }
    }
}

fn flag(
    page: &mut Page,
    groups: &[Snapshot],
    name: &str,
    help: &str,
    is: impl Fn(&Snapshot) -> bool,
) {
    page.gauge(name, help);
    for group in groups {
        page.sample(name, [of(group)], u8::from(is(group)));
    }
}

fn of(group: &Snapshot) -> (&'static str, &str) {
    ("group", &group.about.group)
}
