//! Pure: renders the metrics summed over all groups. The output has the same size for thousands of
//! groups as for one.

use vip_core::election::health::Health;
use vip_core::election::time::Timestamp;

use super::counters;
use super::page::Page;
use super::{BLOCKERS, blocker_name};
use crate::status::Role;
use crate::status::readiness::is_ready;
use crate::status::registry::View;
use crate::status::snapshot::Snapshot;
use crate::status::totals::Totals;

/// Describes a gauge that counts the groups that meet a condition: its name, its help text, and the
/// condition.
type GroupGauge = (&'static str, &'static str, fn(&Snapshot, Timestamp) -> bool);

const GROUP_GAUGES: [GroupGauge; 11] = [
    (
        "vip_elector_groups_ready",
        "Groups in which this host is the leader or a standby.",
        |group, _| is_ready(group),
    ),
    (
        "vip_elector_groups_not_ready",
        "Groups in which this host is neither the leader, a standby nor a witness.",
        |group, _| !is_ready(group) && !group.about.is_witness,
    ),
    (
        "vip_elector_groups_unhealthy",
        "Groups in which this host is not healthy.",
        |group, _| group.status.health != Health::Good,
    ),
    (
        "vip_elector_groups_drained",
        "Groups in which this host is drained.",
        |group, _| group.status.drained,
    ),
    (
        "vip_elector_groups_paused",
        "Groups that an operator has paused.",
        |group, _| group.status.pause.is_some(),
    ),
    (
        "vip_elector_groups_without_leader",
        "Groups in which this host sees no leader.",
        |group, _| group.leader().is_none(),
    ),
    (
        "vip_elector_groups_without_successor",
        "Groups in which this host is the leader and there is no standby.",
        |group, now| group.leads(now) && !has_successor(group),
    ),
    (
        "vip_elector_groups_with_missing_hosts",
        "Groups in which another host is missing.",
        |group, _| !group.roster.missing.is_empty(),
    ),
    (
        "vip_elector_groups_on_voters",
        "Groups in which this leader is relying on its voters because the store is unreachable.",
        |group, _| group.relies_on_voters(),
    ),
    (
        "vip_elector_groups_unanswered",
        "Groups in which the VIP on the leader does not respond to this host's probes.",
        |group, _| group.status.address_answers == Some(false),
    ),
    (
        "vip_elector_groups_lease_runs_out",
        "Groups in which this host is the leader with less than half of its lease left.",
        |group, now| has_short_lease(group, now),
    ),
];

pub(super) fn write(page: &mut Page, seen: &View, now: Timestamp) {
    let groups = seen.groups.as_slice();
    election(page, groups, now);
    let counted = groups.iter().map(Snapshot::counted);
    let totals = Totals::of(counted.chain([seen.gone.counted()]));
    let row = [totals.counted()];
    counters::transitions(page, &row);
    if groups.iter().any(|group| !group.about.vips.is_empty()) {
        addresses(page, groups, now);
        counters::addresses(page, &row, &counters::ADDRESSES);
        counters::addresses(page, &row, &counters::CLIENTS);
    }
    counters::consul(page, &row);
    counters::hooks(page, &row);
}

fn election(page: &mut Page, groups: &[Snapshot], now: Timestamp) {
    page.gauge(
        "vip_elector_groups",
        "Number of groups, by this host's role.",
    );
    for role in Role::ALL {
        let count = groups.iter().filter(|group| group.role == role).count();
        page.sample([("role", role.name())], count);
    }
    for (name, help, is) in GROUP_GAUGES {
        page.gauge(name, help);
        let count = groups.iter().filter(|group| is(group, now)).count();
        page.sample([], count);
    }
    page.gauge(
        "vip_elector_shortest_lease_left_seconds",
        "Shortest remaining lease among the groups in which this host is the leader.",
    );
    let leases = groups.iter().filter_map(Snapshot::lease);
    // Emit no sample if this host leads no group, because an alert would mistake zero for a short
    // lease.
    if let Some(left) = leases.map(|lease| lease.left(now)).min() {
        page.sample([], left.as_secs_f64());
    }
}

fn addresses(page: &mut Page, groups: &[Snapshot], now: Timestamp) {
    page.gauge(
        "vip_elector_groups_without_address",
        "Groups in which this host is the leader but the VIP is not up.",
    );
    let without = groups
        .iter()
        .filter(|group| group.leads(now) && !group.held);
    page.sample([], without.count());
    page.gauge(
        "vip_elector_groups_blocked",
        "Groups in which this host cannot hold the VIP, by reason; foreign means that another \
         program added it.",
    );
    for reason in BLOCKERS {
        let blockers = groups
            .iter()
            .filter_map(|group| group.status.blocker.as_ref());
        let count = blockers
            .filter(|blocker| blocker_name(blocker) == reason)
            .count();
        page.sample([("reason", reason)], count);
    }
    page.gauge(
        "vip_elector_clients_listed",
        "Connections to the VIPs in the latest lists that this host sent to the other hosts.",
    );
    let listed: u64 = groups.iter().map(Snapshot::clients_listed).sum();
    page.sample([], listed);
}

/// Returns whether another host is a candidate. Also returns true if the candidates have not been
/// read yet.
fn has_successor(group: &Snapshot) -> bool {
    let own = usize::from(group.status.candidate);
    group.candidates.is_none_or(|candidates| candidates > own)
}

fn has_short_lease(group: &Snapshot, now: Timestamp) -> bool {
    let whole = group.whole_lease();
    group
        .lease()
        .is_some_and(|lease| 2 * lease.left(now) < whole)
}
