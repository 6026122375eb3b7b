//! Pure: formats the status line that `systemctl status` shows.

use crate::status::verdict::State;
use crate::status::{GroupReport, Role};

/// The length, in characters, at which the status line is truncated, because long wrapped lines are
/// hard to read.
const MAX_CHARS: usize = 240;

/// The maximum number of groups that are listed by name. With more, only counts are shown.
const MAX_NAMED: usize = 8;

/// Describes the role of this host in its groups, and the worst verdict, in one line.
pub(super) fn line(groups: &[GroupReport]) -> String {
    let line = match groups {
        [] => "no group yet".to_owned(),
        [group] => one(group),
        groups => many(groups),
    };
    let verdicts = || groups.iter().filter_map(|group| group.verdict.as_ref());
    let Some(worst) = verdicts().rev().max_by_key(|verdict| verdict.state) else {
        return cut(line);
    };
    let count = match groups.len() {
        1 => String::new(),
        _ => format!(
            "{} ",
            verdicts()
                .filter(|verdict| verdict.state == worst.state)
                .count()
        ),
    };
    match worst.state {
        State::Ready => format!("{}; {count}ready", cut(line)),
        state @ (State::Unknown | State::AtRisk | State::Down) => format!(
            "{}; {count}{}: {}",
            cut(line),
            state.name(),
            cut(worst.summary())
        ),
    }
}

fn cut(line: String) -> String {
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}

fn one(report: &GroupReport) -> String {
    let GroupReport {
        group, role, since, ..
    } = report;
    let since = time(since);
    let why = report.why.as_deref().unwrap_or_default();
    match role {
        Role::Leader => {
            let addresses = report.addresses.iter().map(|held| {
                let placement = if held.held { "on" } else { "not yet on" };
                format!(", {} {placement} {}", held.address, held.interface)
            });
            format!(
                "leader of {group} since {since}{}",
                addresses.collect::<String>()
            )
        }
        Role::Standby => format!("standby of {group} since {since}: {why}"),
        Role::Joining => format!("joining {group}: {why}"),
        Role::Resigning => format!("stepping down from {group}: {why}"),
        Role::Stopped => format!("out of {group}: {why}"),
    }
}

/// Formats the status of several groups: for each role, the groups' names or their count, and then
/// those of the groups whose health check fails on this host.
fn many(groups: &[GroupReport]) -> String {
    let order = [
        (Role::Leader, "leader of"),
        (Role::Standby, "standby of"),
        (Role::Joining, "joining"),
        (Role::Resigning, "stepping down from"),
        (Role::Stopped, "out of"),
    ];
    let part = |label: &str, is_in: &dyn Fn(&GroupReport) -> bool| {
        let named = groups.iter().filter(|group| is_in(group));
        let names: Vec<&str> = named.map(|group| group.group.as_str()).collect();
        let listed = match groups.len() {
            0..=MAX_NAMED => names.join(", "),
            _ => names.len().to_string(),
        };
        (!names.is_empty()).then(|| format!("{label} {listed}"))
    };
    let unhealthy = part("unhealthy in", &|group| {
        group.healthy == Some(false) && !group.drained
    });
    let roles = order.iter();
    let roles = roles.filter_map(|(role, label)| part(label, &|group| group.role == *role));
    let parts = roles.chain(unhealthy);
    parts.collect::<Vec<_>>().join("; ")
}

/// Reformats an RFC 3339 UTC timestamp as `YYYY-MM-DD hh:mm:ss UTC`.
fn time(since: &str) -> String {
    match since.get(..19) {
        Some(seconds) => format!("{} UTC", seconds.replace('T', " ")),
        None => since.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::Address;

    fn report(group: &str, role: Role, why: Option<&str>) -> GroupReport {
        GroupReport {
            group: group.to_owned(),
            value: "web1".to_owned(),
            role,
            since: "2026-11-22T12:03:11.000Z".to_owned(),
            why: why.map(str::to_owned),
            why_codes: Vec::new(),
            why_since: None,
            lock_delay_left_ms: None,
            unlisted_wait_left_ms: None,
            twin: None,
            occupied: None,
            old_holder: None,
            verdict: None,
            host_report: None,
            version: None,
            cut_off: false,
            mismatch: None,
            voters: None,
            no_voters: None,
            on_voters_since: None,
            lock_delay_ms: None,
            not_quick: None,
            silent_hosts: Vec::new(),
            beside_raft_leader: false,
            leader: None,
            hosts: Vec::new(),
            session: None,
            lease_left_ms: None,
            term: None,
            candidate: false,
            priority: 0,
            healthy: None,
            health: String::new(),
            drained: false,
            pause: None,
            addresses: Vec::new(),
            conflict: None,
            unanswered: None,
            unrouted: None,
            moves: Vec::new(),
            transitions: Vec::new(),
            trouble: None,
            lost: std::collections::BTreeMap::new(),
            refused_reload: None,
        }
    }

    #[test]
    fn status_line_of_single_group_shows_role_and_reason() {
        let mut leader = report("service/db", Role::Leader, None);
        assert_eq!(
            line(&[leader.clone()]),
            "leader of service/db since 2026-11-22 12:03:11 UTC"
        );
        let mut address = Address {
            address: "10.0.0.200".parse().unwrap(),
            prefix: 24,
            interface: "eth0".to_owned(),
            held: true,
        };
        leader.addresses = vec![address.clone()];
        assert_eq!(
            line(&[leader.clone()]),
            "leader of service/db since 2026-11-22 12:03:11 UTC, 10.0.0.200 on eth0"
        );
        address.held = false;
        leader.addresses = vec![address];
        assert!(line(&[leader]).ends_with(", 10.0.0.200 not yet on eth0"));
        for (role, label) in [
            (
                Role::Standby,
                "standby of service/db since 2026-11-22 12:03:11 UTC: web2 leads",
            ),
            (Role::Joining, "joining service/db: web2 leads"),
            (Role::Resigning, "stepping down from service/db: web2 leads"),
            (Role::Stopped, "out of service/db: web2 leads"),
        ] {
            assert_eq!(
                line(&[report("service/db", role, Some("web2 leads"))]),
                label
            );
        }
    }

    #[test]
    fn status_line_lists_or_counts_groups_by_role() {
        let mut groups = [
            report("a", Role::Standby, Some("web2 leads")),
            report("b", Role::Leader, None),
            report("c", Role::Leader, None),
        ];
        assert_eq!(line(&groups), "leader of b, c; standby of a");
        groups[0].healthy = Some(false);
        assert_eq!(
            line(&groups),
            "leader of b, c; standby of a; unhealthy in a"
        );
        assert_eq!(line(&[]), "no group yet");
        let mut many = vec![report("a", Role::Standby, Some("web2 leads")); 100];
        many.push(report("b", Role::Leader, None));
        assert_eq!(line(&many), "leader of 1; standby of 100");
    }

    #[test]
    fn long_status_line_is_truncated() {
        let long = report("a", Role::Joining, Some(&"ä".repeat(1000)));
        assert_eq!(line(&[long]).chars().count(), MAX_CHARS + 1);
    }
}
