use std::num::NonZero;
use std::time::Duration;

use vip_core::election::call::Failure;
use vip_core::election::candidate::{AddressesId, Candidate, Contact, Member, Secret};
use vip_core::election::voters::{ListNumber, MachineId};
use vip_store::admin::GroupEntries;
use vip_store::consul::kv::Entry;
use vip_store::consul::lock::{LOCK_FLAG, guard_flags};
use vip_store::consul::trigger_key;

use super::*;
use crate::doctor::report::{Finding, Level};
use crate::doctor::tests::{self, Bad};

/// A test fixture: the group `k`, as seen by the host web1 on the Consul node n1.
struct Case {
    read: Examined,
    own: ElectionFacts,
}

impl Case {
    fn with_daemon(mut self, daemon: Option<GroupReport>) -> Self {
        self.read.daemon = daemon;
        self
    }

    fn entries(&mut self) -> &mut GroupRead {
        &mut self.read.entries.as_mut().unwrap().read
    }

    fn evaluate(&self, findings: &mut Findings) {
        evaluate("k", "web1", &self.read, &self.own, findings);
    }
}

/// Returns the ID of the session on `node`. For `None`, returns an ID that is missing from the
/// store's session list.
fn session_on(node: Option<&str>) -> SessionId {
    SessionId::new(node.unwrap_or("hidden"))
}

fn contact() -> Contact {
    Contact {
        address: "192.0.2.1:8547".parse().unwrap(),
        secret: Secret([0; 32]),
    }
}

/// Builds a test case. `lock` is the trigger key's flags, value and the holder's Consul node.
/// `candidates` lists each host's name and node.
fn facts(lock: Option<(u64, &str, Option<&str>)>, candidates: &[(&str, Option<&str>)]) -> Case {
    let entry = lock.map(|(flags, value, node)| Entry {
        value: Some(value.as_bytes().to_vec()),
        flags,
        session: (!value.is_empty()).then(|| session_on(node)),
        create_index: 1,
        modify_index: 7,
    });
    let (mut read, _) = vip_store::entries::read("k", 1, []);
    read.candidates = Vec::from_iter(candidates.iter().map(|(value, node)| Candidate {
        value: (*value).to_owned(),
        session: session_on(*node),
        priority: 0,
        lock_delay: Duration::from_secs(3),
        contact: Some(contact()),
        machine: Some(MachineId(1)),
        addresses: Some(AddressesId(1)),
    }));
    let sessions = ["n1", "n2"].map(|node| Session {
        id: session_on(Some(node)),
        name: String::new(),
        node: node.to_owned(),
        lock_delay: Duration::ZERO,
        checks: Vec::new(),
    });
    Case {
        read: Examined {
            key: Ok(trigger_key("k", entry.as_ref())),
            entries: Ok(GroupEntries {
                read,
                registered: Vec::new(),
                since: Default::default(),
                led_since: None,
                attributions: Default::default(),
                last_move: None,
            }),
            daemon: None,
            view: None,
        },
        own: ElectionFacts {
            store: &crate::wording::CONSUL,
            endpoints: String::new(),
            host_name: "web1.example.com".to_owned(),
            node: Some("n1".to_owned()),
            sessions: Arc::new(sessions.into()),
            lacks_daemons_token: false,
            vouching: Vouching::On,
        },
    }
}

fn bad(case: &Case) -> Vec<Bad> {
    tests::bad(|findings| case.evaluate(findings))
}

#[test]
fn doctor_reports_invalid_lock_key_and_conflicting_host_names() {
    let lock = LOCK_FLAG;
    let (problem, warning) = (Level::Problem, Level::Warning);
    type Row = (Case, Option<(Level, &'static str, &'static str)>);
    let rows: Vec<Row> = vec![
        (facts(None, &[]), None),
        (facts(Some((lock, "", None)), &[]), None),
        (
            facts(Some((lock, "web2", Some("n2"))), &[("web1", Some("n1"))]),
            None,
        ),
        (
            facts(Some((lock, "web1", Some("n1"))), &[("web2", Some("n2"))]),
            None,
        ),
        // The token may not read sessions.
        (
            facts(Some((lock, "web1", None)), &[("web1", None)]),
            Some((Level::Unknown, "name", "cannot check whether")),
        ),
        (
            facts(Some((lock, "web1", None)), &[]),
            Some((Level::Unknown, "name", "cannot check whether")),
        ),
        (
            facts(Some((0, "x", None)), &[]),
            Some((problem, "lock", "is a regular key (flags 0), not a lock")),
        ),
        (
            facts(Some((lock, "web1", Some("n2"))), &[]),
            Some((problem, "name", "n2 also uses the name web1")),
        ),
        (
            facts(None, &[("web1", Some("n2"))]),
            Some((problem, "name", "n2 also uses the name web1")),
        ),
        (
            facts(None, &[("web1.example.com", Some("n1"))]),
            Some((warning, "name", "one host with two names")),
        ),
        (
            facts(None, &[("web2.example.com", Some("n2"))]),
            Some((warning, "name", "mix short and fully qualified")),
        ),
        (facts(None, &[("10.0.0.1", Some("n2"))]), None),
    ];
    for (facts, expected) in rows {
        let found = bad(&facts);
        let shown = found.first().map(|(level, about, _)| (*level, *about));
        let wanted = expected.map(|(level, about, _)| (level, about));
        assert_eq!(shown, wanted, "{found:?}");
        if let (Some((_, _, fragments)), Some((_, _, what))) = (expected, found.first()) {
            assert!(what.contains(fragments), "{fragments}: {what}");
        }
        assert!(found.len() <= 1, "{found:?}");
    }
}

#[test]
fn doctor_accepts_lock_key_with_daemons_own_metadata_in_consul_flags() {
    let flags = guard_flags(ListNumber(NonZero::new(7).expect("not zero")));
    let found = bad(&facts(Some((flags, "web2", Some("n2"))), &[]));
    assert_eq!(found, [], "{flags:x}");
}

/// Returns the leadership after the session of the leader web2 has ended, while the lock still
/// refers to its voter list.
fn lost(daemon: Option<GroupReport>) -> Leadership {
    let flags = guard_flags(ListNumber(NonZero::new(7).expect("not zero")));
    let entry = Entry {
        value: Some(b"web2".to_vec()),
        flags,
        session: None,
        create_index: 1,
        modify_index: 7,
    };
    let mut case = facts(None, &[]).with_daemon(daemon);
    case.read.key = Ok(trigger_key("k", Some(&entry)));
    leadership("k", "web1", &case.read)
}

/// Returns the only finding that is not "ok", with its remedy.
fn only(case: &Case) -> (Level, String) {
    let mut findings = Findings::default();
    case.evaluate(&mut findings);
    for reason in case
        .read
        .daemon
        .iter()
        .flat_map(|daemon| crate::status::verdict::of_host(&crate::wording::CONSUL, daemon))
    {
        crate::doctor::verdict::add(&reason, vip_store::access::StoreKind::Consul, &mut findings);
    }
    let mut found = findings.done();
    found.retain(|finding| finding.level != Level::Ok);
    let [finding] = <[Finding; 1]>::try_from(found).expect("one finding");
    let remedy = finding.remedy.expect("a remedy");
    (finding.level, format!("{} -> {remedy}", finding.what))
}

/// Returns the report of a daemon on web1 that is a standby.
fn standby() -> GroupReport {
    let daemon = serde_json::json!({
        "group": "k", "value": "web1", "role": "standby", "since": "", "candidate": true, "priority": 0,
        "health": "healthy", "addresses": [], "transitions": [], "lost": {},
    });
    serde_json::from_value(daemon).expect("a report")
}

#[test]
fn drained_host_gets_advice_to_run_resume() {
    let drained = GroupReport {
        drained: true,
        healthy: Some(false),
        health: "drained".to_owned(),
        ..standby()
    };
    let (level, message) = only(&facts(None, &[]).with_daemon(Some(drained)));
    assert_eq!(level, Level::Warning);
    assert!(message.contains("vip-elector resume"), "{message}");
}

#[test]
fn doctor_gets_leader_name_from_local_daemon_when_lock_has_no_holder() {
    let vouching = GroupReport {
        leader: Some("web2".to_owned()),
        ..standby()
    };
    let vouching = lost(Some(vouching));
    assert_eq!(vouching.leader.as_deref(), Some("web2"));
    let elsewhere = lost(None);
    assert_eq!(elsewhere.leader, None);
    assert_eq!(elsewhere.lost_leader.as_deref(), Some("web2"));
}

#[test]
fn doctor_reports_missing_machine_id_only_if_configuration_needs_one() {
    let two = || facts(None, &[("web1", Some("n1")), ("web2", Some("n2"))]);
    assert_eq!(bad(&two()), []);
    let mut earlier = two();
    for candidate in &mut earlier.entries().candidates {
        candidate.machine = None;
    }
    let found = bad(&earlier);
    assert!(found[0].2.starts_with("web2 cannot vouch"), "{found:?}");
    let mut without_id = two();
    without_id.own.vouching = Vouching::NoMachineId;
    let found = bad(&without_id);
    assert!(
        found[0].2.starts_with("/etc/machine-id has no valid ID"),
        "{found:?}"
    );
    for vouching in [Vouching::Off, Vouching::NotNeeded] {
        let mut wanted = two();
        wanted.own.vouching = vouching;
        assert_eq!(bad(&wanted), []);
    }
}

#[test]
fn doctor_detects_unanswered_heartbeats_on_both_leader_and_standby() {
    let both = [("web1", Some("n1")), ("web2", Some("n2"))];
    let guarded = guard_flags(ListNumber(NonZero::new(7).expect("not zero")));
    let leader = |no_voters: Option<&str>| GroupReport {
        role: Role::Leader,
        why_codes: Vec::from_iter(
            no_voters
                .filter(|why| *why == "no other host answers")
                .map(|_| "no-host-answers".to_owned()),
        ),
        no_voters: no_voters.map(str::to_owned),
        ..standby()
    };
    let unheard = Some("no other host answers");
    for (name, flags, daemon, is_unheard) in [
        ("web1", LOCK_FLAG, Some(leader(unheard)), true),
        ("web1", guarded, Some(leader(None)), false),
        (
            "web1",
            LOCK_FLAG,
            Some(leader(Some("this host has just become the leader"))),
            false,
        ),
        ("web2", LOCK_FLAG, Some(standby()), true),
        ("web2", LOCK_FLAG, None, true),
        ("web2", guarded, Some(standby()), false),
    ] {
        let node = if name == "web1" { "n1" } else { "n2" };
        let mut led = facts(Some((flags, name, Some(node))), &both).with_daemon(daemon);
        assert_eq!(are_heartbeats_unanswered(&led.read), is_unheard);
        led.entries().candidates.truncate(1);
        assert!(
            !are_heartbeats_unanswered(&led.read),
            "there is nobody to hear it"
        );
    }
}

#[test]
fn doctor_warning_about_unresponsive_peer_includes_host_name_and_port() {
    let both = [("web1", Some("n1")), ("web2", Some("n2"))];
    let daemon = Some(GroupReport {
        role: Role::Leader,
        silent_hosts: vec!["web2".to_owned()],
        ..standby()
    });
    let (level, message) =
        only(&facts(Some((LOCK_FLAG, "web1", Some("n1"))), &both).with_daemon(daemon));
    assert_eq!(level, Level::Warning);
    assert!(
        message.contains("from web2") && message.contains("8547"),
        "{message}"
    );
}

#[test]
fn doctor_reports_an_error_if_daemons_token_cannot_read_the_lock() {
    let denied = Failure::new(FailureKind::Denied, "Permission denied");
    let mut hidden = facts(None, &[]);
    (hidden.read.key, hidden.read.entries) = (Err(denied.clone()), Err(denied));
    let levels: Vec<_> = bad(&hidden)
        .iter()
        .map(|(level, about, _)| (*level, *about))
        .collect();
    assert_eq!(
        levels,
        [(Level::Problem, "lock"), (Level::Unknown, "candidates")]
    );
    hidden.own.lacks_daemons_token = true;
    let found = bad(&hidden);
    assert!(found.iter().all(|(level, _, _)| *level == Level::Unknown));
}

#[test]
fn duplicate_host_name_is_reported_as_problem() {
    let daemon = Some(GroupReport {
        twin: "192.0.2.9:8547".parse().ok(),
        ..standby()
    });
    let (level, message) = only(&facts(None, &[]).with_daemon(daemon));
    assert_eq!(level, Level::Problem);
    assert!(
        message.contains("the host at 192.0.2.9:8547 -> stop"),
        "{message}"
    );
}

#[test]
fn doctor_detects_unanswered_heartbeats_even_if_peer_is_ineligible_to_lead() {
    let mut led = facts(
        Some((LOCK_FLAG, "web1", Some("n1"))),
        &[("web1", Some("n1"))],
    );
    assert!(!are_heartbeats_unanswered(&led.read));
    led.entries().members.push(Member {
        value: "web2".to_owned(),
        index: 1,
        contact: contact(),
        machine: Some(MachineId(2)),
    });
    assert!(are_heartbeats_unanswered(&led.read));
}

#[test]
fn doctor_suggests_checking_credentials_only_after_a_permission_error() {
    for store in [&crate::wording::CONSUL, &crate::wording::ETCD] {
        for kind in [FailureKind::Denied, FailureKind::Unavailable] {
            let (mut case, failure) = (facts(None, &[]), Failure::new(kind, "failed"));
            case.own.store = store;
            (case.read.key, case.read.entries) = (Err(failure.clone()), Err(failure));
            let mut findings = Findings::default();
            case.evaluate(&mut findings);
            let remedies = findings.done().into_iter().flat_map(|found| found.remedy);
            let blames = Vec::from_iter(remedies.map(|remedy| remedy.contains(store.account)));
            assert_eq!(blames, [kind == FailureKind::Denied; 2], "{kind:?}");
        }
    }
}

#[test]
fn group_is_not_considered_new_if_store_read_fails() {
    let mut case = facts(None, &[]);
    assert!(is_new(&case.read));
    case.read.entries = Err(Failure::new(FailureKind::Unavailable, "no answer"));
    assert!(!is_new(&case.read));
}

#[test]
fn doctor_says_which_option_prevents_a_host_from_extending_the_leaders_lease() {
    let advice = |change: fn(&mut Candidate)| {
        let mut case = facts(None, &[("web1", Some("n1")), ("web2", Some("n2"))]);
        change(&mut case.entries().candidates[1]);
        let (_, message) = only(&case);
        ["--manage-vip", "--vouch=off", "--peer-listen", "upgrade"]
            .map(|word| message.contains(word))
    };
    let companion = advice(|host| (host.machine, host.addresses) = (None, None));
    assert_eq!(companion, [true, false, false, false]);
    assert_eq!(
        advice(|host| host.machine = None),
        [false, true, false, false]
    );
    assert_eq!(
        advice(|host| host.contact = None),
        [false, false, true, false]
    );
}
