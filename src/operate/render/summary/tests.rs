use std::sync::Arc;

use super::*;
use crate::cli::style::Style;
use crate::operate::group::view::GroupView;
use crate::operate::tests::daemon;
use crate::status::verdict::{Kind, Verdict};
use crate::status::{RefusedReload, Role};

fn host(name: &str, role: HostRole, health: &str) -> HostView {
    let drained = health.starts_with("drained");
    HostView {
        host: name.to_owned(),
        role,
        since: None,
        node: None,
        priority: Some(0),
        fit: health == "healthy",
        health: health.to_owned(),
        states: Vec::new(),
        drained,
        here: name == "web1",
    }
}

/// Returns a group led by web1 or web2, depending on `number`. The other of the two and web3 are
/// standbys.
fn group(number: usize) -> GroupView {
    let (leader, other) = [("web1", "web2"), ("web2", "web1")][number % 2];
    GroupView {
        group: format!("vip/{number:03}"),
        entry: None,
        addresses: Vec::new(),
        leader: Some(leader.to_owned()),
        lock: Lock::Held,
        pause: None,
        switchover: None,
        hooks: Default::default(),
        last_move: None,
        voters: Vec::new(),
        members: Vec::new(),
        lock_delay_ms: None,
        is_direct: false,
        hosts: vec![
            host(leader, HostRole::Leader, "healthy"),
            host(other, HostRole::Candidate, "healthy"),
            host("web3", HostRole::Candidate, "healthy"),
        ],
        remarks: Vec::new(),
        faults: Vec::new(),
        verdict: Verdict::default().conclude(Some(std::time::Duration::from_secs(1))),
        unseen: Vec::new(),
        daemon: None,
        session: None,
        host_drains: Arc::default(),
        lacks_health_check: false,
        without_vip_manager: Vec::new(),
        leader_vip: None,
    }
}

fn groups() -> Vec<GroupView> {
    (0..200).map(group).collect()
}

fn shown(groups: &[GroupView]) -> String {
    summarize(groups, &BTreeMap::new(), Style::Plain)
}

#[test]
fn summary_of_healthy_groups_is_short() {
    insta::assert_snapshot!("well", shown(&groups()));
}

#[test]
fn host_unavailable_in_all_groups_is_reported_once() {
    let mut groups = groups();
    let drained = "drained by ada@desk since 2026-11-22T12:00:00Z";
    for group in &mut groups {
        group.hosts[2] = host("web3", HostRole::Standby, drained);
        let gone = "its daemon does not answer";
        group.hosts.push(host("web4", HostRole::Absent, gone));
    }
    let attribution = Attribution {
        by: "ada@desk".to_owned(),
        since: "2026-11-22T12:00:00Z".to_owned(),
    };
    let drains = ["web3", "web5"].map(|host| (host.to_owned(), attribution.clone()));
    insta::assert_snapshot!("out", summarize(&groups, &drains.into(), Style::Plain));
}

#[test]
fn each_problem_is_listed_once_with_affected_groups() {
    let mut groups = groups();
    for group in &mut groups[10..17] {
        group.leader = None;
        group.hosts[0].role = HostRole::Candidate;
        group.verdict = down("nobody leads: the last leader was lost");
    }
    for (second, group) in groups[20..22].iter_mut().enumerate() {
        let why = format!("check vip-http is critical, since 2026-11-22T12:00:0{second}Z");
        group.hosts[2] = host("web3", HostRole::Standby, &why);
    }
    groups[25].hosts[2] = host("web3", HostRole::Standby, "drained by ada@desk");
    // web3 has no entry in this group and its session is shared with others, so the store does not
    // show it here.
    groups[30].hosts.pop();
    groups[31].unseen = vec!["cannot list sessions".to_owned()];
    insta::assert_snapshot!("problems", shown(&groups));

    for (number, group) in groups.iter_mut().enumerate().take(100) {
        group.verdict = down(&format!("fault {}", "x".repeat(number)));
    }
    let many = shown(&groups);
    assert!(many.lines().count() < 60, "{many}");
    assert!(many.contains("and other reasons in 8"), "{many}");
}

#[test]
fn summary_reports_remote_leaders_as_unknown_during_store_outage() {
    let mut groups = groups();
    for group in &mut groups {
        group.lock = Lock::Unknown;
        group.leader = group.leader.take().filter(|leader| leader == "web1");
    }
    let text = shown(&groups);
    let expected = "this host leads 100; the leaders of the others are unknown";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn refused_reload_is_reported_once_for_all_groups() {
    let mut groups = groups();
    for group in &mut groups {
        let mut daemon = daemon("web1", Role::Standby, None);
        daemon.refused_reload = Some(RefusedReload {
            at: "2026-11-22T12:00:00Z".to_owned(),
            why: "a.yml has a mistake".to_owned(),
        });
        group.daemon = Some(daemon);
    }
    let text = shown(&groups);
    assert_eq!(text.matches("a.yml has a mistake").count(), 1, "{text}");
}

/// After a rolling restart, the host that was restarted last (web3) leads no group.
#[test]
fn rebalance_is_recommended_after_rolling_restart() {
    let mut groups = groups();
    let text = shown(&groups);
    let advice = "`vip-elector rebalance` to move 66 groups";
    assert!(text.contains(advice), "{text}");
    for group in &mut groups {
        group.hosts.pop();
    }
    assert!(!shown(&groups).contains("rebalance"));
}

fn down(what: &str) -> Verdict {
    let reasons = vec![State::Down.because(Kind::NoLeader, what, "wait")];
    Verdict {
        reasons,
        ..Verdict::default()
    }
    .conclude(None)
}

#[test]
fn different_check_failures_of_one_host_are_listed_with_their_groups() {
    let mut groups = groups();
    groups.truncate(3);
    let reasons = [
        "port 53 is closed",
        "port 80 is closed",
        "port 53 is closed",
    ];
    for (group, why) in groups.iter_mut().zip(reasons) {
        group.hosts[2] = host("web3", HostRole::Standby, why);
    }
    groups[0].hosts[1].health = "too slow".to_owned();
    groups[0].hosts[1].priority = Some(-10_000);
    let text = shown(&groups);
    for expected in [
        "web3: port 53 is closed\n    vip/000, vip/002\n",
        "web3: port 80 is closed\n    vip/001\n",
        "web2: too slow\n    vip/000\n",
    ] {
        assert!(text.contains(expected), "{text}");
    }
    assert_eq!(text.matches("too slow").count(), 1, "{text}");
}

#[test]
fn witness_of_one_group_is_no_problem() {
    let mut groups = groups();
    groups[7].hosts[2].role = HostRole::Witness;
    let text = shown(&groups);
    assert!(text.contains("witness in 1 group"), "{text}");
    assert!(!text.contains("vip/007"), "{text}");
}
