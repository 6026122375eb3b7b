//! Tests of the tracking of hosts' roles in a group.

use vip_core::election::candidate::Candidate;
use vip_core::election::session::SessionId;

use super::*;

fn at(second: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(second)
}

fn entries(ready: &[&str], drained: &[&str]) -> GroupRead {
    let candidate = |host: &&str| Candidate {
        value: (*host).to_owned(),
        session: SessionId::new("6a5c"),
        priority: 0,
        lock_delay: Duration::ZERO,
        contact: None,
        machine: None,
        addresses: None,
    };
    GroupRead {
        index: 1,
        candidates: ready.iter().map(candidate).collect(),
        witnesses: Vec::new(),
        versions: Vec::new(),
        reports: Vec::new(),
        vip_keys: Default::default(),
        pause: Default::default(),
        known: Vec::new(),
        members: Vec::new(),
        vips: Default::default(),
        request: None,
        drained: drained.iter().map(|host| (*host).to_owned()).collect(),
        voters: None,
    }
}

fn unknown(_: &str) -> Option<String> {
    None
}

fn shown(hosts: &Hosts) -> Vec<String> {
    let changes = hosts.changes().map(|one| {
        let already = if one.already { " already" } else { "" };
        let why = one.why.as_deref().unwrap_or_default();
        format!("{} {:?}{already} {why}", one.name, one.part)
            .trim_end()
            .to_owned()
    });
    changes.collect()
}

#[test]
fn host_role_changes_are_recorded_in_order() {
    let mut hosts = Hosts::default();
    hosts.lead(at(1), Some("a"), true, unknown);
    hosts.read(at(1), &entries(&["a", "b"], &[]), unknown);
    hosts.lead(at(2), None, true, |_| Some("it died".to_owned()));
    hosts.read(at(3), &entries(&["b", "c"], &["c"]), unknown);
    hosts.lead(at(4), Some("b"), true, unknown);
    hosts.read(at(5), &entries(&["b"], &[]), |host| {
        Some(format!("{host} is ill"))
    });
    assert_eq!(
        shown(&hosts),
        [
            "a Leads already",
            "b Ready already",
            "a Ready it died",
            "a Out",
            "c Drained",
            "b Leads",
            "c Out c is ill",
        ]
    );
    let host = hosts.host("b").unwrap();
    assert_eq!(
        (host.part, host.since, host.already),
        (HostState::Leads, at(4), false)
    );
}

#[test]
fn transient_role_changes_are_omitted_from_history() {
    let moment = |ms: u64| at(10) + Duration::from_millis(ms);
    let died = |_: &str| Some("it died".to_owned());
    let mut hosts = Hosts::default();
    hosts.lead(at(1), Some("a"), false, unknown);
    hosts.read(at(1), &entries(&["a", "b"], &[]), unknown);
    // The session of `a` ends, but `a` keeps leading with the support of its peers.
    hosts.lead(moment(0), None, false, died);
    hosts.read(moment(1), &entries(&["b"], &[]), unknown);
    hosts.lead(moment(2), Some("a"), false, unknown);
    assert_eq!(shown(&hosts), ["a Leads", "b Ready already"]);
    assert_eq!(hosts.host("a").unwrap().since, at(1));
    // The peers stop supporting `a`, and `b` takes over.
    hosts.lead(moment(3), None, false, died);
    hosts.lead(moment(4), Some("b"), false, unknown);
    assert_eq!(
        shown(&hosts),
        ["a Leads", "b Ready already", "a Out it died", "b Leads"]
    );
}

#[test]
fn unchanged_entries_and_leader_are_not_reported_as_changes() {
    let mut hosts = Hosts::default();
    assert!(hosts.has_changed(&entries(&[], &[])), "the first read");
    hosts.read(at(1), &entries(&["b", "a"], &["c"]), unknown);
    assert!(!hosts.has_changed(&entries(&["a", "b"], &["c"])));
    assert!(hosts.has_changed(&entries(&["a"], &["c"])));
    assert!(hosts.has_changed(&entries(&["a", "b"], &["b", "c"])));
    assert!(
        hosts.is_new_leader(None),
        "nobody leads, which was not known"
    );
    hosts.lead(at(1), None, false, unknown);
    assert!(!hosts.is_new_leader(None));
    assert_eq!(hosts.leader, Some(None));
}

#[test]
fn host_history_stays_bounded_under_constant_changes() {
    let mut hosts = Hosts::default();
    let long = "ü".repeat(100_000);
    for second in 0..10_000 {
        let name = format!("host{second}");
        hosts.read(at(second), &entries(&[&name], &[]), |_| Some(long.clone()));
        hosts.lead(at(second), Some(&long), false, unknown);
        assert!(!hosts.is_new_leader(Some(&long)));
        hosts.lead(at(second), None, false, |_| Some(long.clone()));
    }
    assert_eq!(hosts.changes().count(), MAX_CHANGES);
    assert!(hosts.all().len() <= MAX_HOSTS);
    let whys: Vec<_> = hosts.changes().filter_map(|one| one.why.as_ref()).collect();
    assert!(whys.iter().all(|why| why.len() == MAX_REASON));
    assert!(
        whys.iter().all(|why| Arc::ptr_eq(why, whys[0])),
        "they share it"
    );
    hosts.read(at(10_000), &entries(&[], &[]), unknown);
    hosts.read(at(10_000) + FORGET_AFTER, &entries(&["new"], &[]), unknown);
    assert_eq!(hosts.all().len(), 1, "who left a day ago is forgotten");
}
