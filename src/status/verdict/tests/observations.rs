//! Tests of how the verdict uses this host's probes, and how it handles checks that failed to run.

use super::*;
use crate::status::GroupReport;
use crate::status::reported::Statement;

/// Returns the report of the standby `b`, with these fields replaced.
fn daemon(fields: &Value) -> GroupReport {
    let mut sample: Value = include_str!("../../../../tests/released/3cdee8f6/status-standby.json")
        .parse()
        .unwrap();
    let daemon = sample["groups"][0].as_object_mut().unwrap();
    daemon.insert("value".to_owned(), json!("b"));
    daemon.extend(fields.as_object().unwrap().clone());
    serde_json::from_value(json!(daemon)).unwrap()
}

/// Returns the verdict on host `b` after the session of the leader `a` has ended, while the lock
/// still refers to `a`'s voter list.
fn without_leader(fields: &Value, unfit: &BTreeMap<String, Statement>) -> Verdict {
    let site = Site::sound();
    evaluate(&VerdictFacts {
        leader: None,
        election: Some(Election {
            lock: &LockState::Abandoned {
                value: "a".to_owned(),
                index: 1,
                list: Some(ListNumber(NonZero::<u32>::MIN)),
            },
            entries: &site.entries(),
            unfit,
            ttl: Duration::from_secs(10),
            at: 1000,
        }),
        servers: Some(&Ok(site.servers.into())),
        ..VerdictFacts::of(Some(&daemon(fields)))
    })
}

#[test]
fn status_is_down_if_leader_is_lost_and_no_host_answers_on_the_vip() {
    let silent = json!({"address": "192.0.2.10", "is-one-of-several": false, "since": ""});
    let (new, lasting) = (json!([]), json!(["no-standby"]));
    for (answered_by, unanswered, lasting, state) in [
        ("host", Value::Null, &lasting, AtRisk),
        ("anybody", Value::Null, &lasting, Unknown),
        ("nobody", Value::Null, &new, Unknown),
        ("nobody", Value::Null, &lasting, Down),
        ("nobody", silent, &new, Down),
    ] {
        let report = json!({
            "address-answers": answered_by == "host",
            "network": {"answered-by": answered_by},
            "lasting": lasting,
        });
        // Test with and without the remaining wait, which a drained or unhealthy host does not
        // report.
        for wait in [json!(500_000), Value::Null] {
            let fields = json!({
                "unlisted-wait-left-ms": wait, "unanswered": unanswered, "host-report": report,
            });
            let verdict = without_leader(&fields, &BTreeMap::new());
            assert_eq!(verdict.state, state, "{fields}");
            let advises_force = verdict.reasons[0].remedy.contains("--force");
            assert_eq!(advises_force, state != AtRisk, "{verdict:?}");
        }
    }
}

#[test]
fn status_is_unknown_rather_than_down_if_there_is_no_leader_but_a_machine_has_the_vip() {
    let risk = AtRisk.because(Kind::Certificate, "it expires", "renew it");
    let with = |field: &str| json!({field: "a machine", "lock-delay-left-ms": 900, "host-report": {"reasons": [risk]}});
    let state = |field, codes: &[&str]| {
        let codes = Vec::from_iter(codes.iter().map(ToString::to_string));
        let unfit = [("b".to_owned(), Statement::read("", &codes))];
        without_leader(&with(field), &unfit.into()).state
    };
    assert_eq!(state("occupied", &[]), Unknown);
    assert_eq!(state("old-holder", &[]), Unknown);
    assert_eq!(state("why", &["foreign-address"]), Unknown);
    assert_eq!(state("why", &["foreign-address", "hold-down"]), Down);
    assert_eq!(state("why", &[]), Down);
}

#[test]
fn group_status_is_unknown_if_leader_cannot_confirm_that_it_has_the_vip() {
    let unseen = Unknown.because(Kind::NoAddress, "it is not seen there", "see vip-manager");
    let verdict = after(|site| {
        (
            site.stop("c"),
            site.set_reported("a", "reasons", json!([unseen])),
        )
    });
    assert_eq!((verdict.state, &verdict.reasons[0]), (Unknown, &unseen));
}

#[test]
fn status_suggests_fix_immediately_for_missing_permission_but_postpones_it_for_timeout() {
    let daemon = daemon(&json!({"host-report": {"lasting": []}}));
    let reason = |servers: Result<StoreHealth, String>| {
        let facts = VerdictFacts {
            servers: Some(&servers),
            store: &CONSUL,
            ..VerdictFacts::of(Some(&daemon))
        };
        let mut verdict = Verdict::default();
        crate::status::verdict::store::evaluate(&facts, &BTreeMap::new(), &mut verdict);
        verdict.reasons.remove(0)
    };
    let mut servers = Site::sound().servers;
    for server in &mut servers.voters {
        server.is_up = None;
    }
    assert!(reason(Ok(servers.into())).remedy.contains("node_prefix"));
    let timeout = reason(Err("no answer".to_owned()));
    assert_eq!(
        timeout.postponed.unwrap(),
        "check that this host can reach Consul"
    );
}

#[test]
fn command_refused_by_store_gets_credentials_advice() {
    let daemon = daemon(&json!({"host-report": {"lasting": []}}));
    let mut verdict = evaluate(&VerdictFacts {
        store_error: Some("permission denied"),
        ..VerdictFacts::of(Some(&daemon))
    });
    assert!(verdict.reasons[0].remedy.contains("may be temporary"));
    verdict.explain_refusal();
    assert!(verdict.reasons[0].remedy.contains("credentials"));
}

#[test]
fn host_without_carrier_reports_its_link_instead_of_store_outage() {
    let reasons = |report: Value| {
        let daemon = daemon(&json!({"cut-off": true, "host-report": report}));
        let facts = VerdictFacts {
            store_error: Some("no response"),
            ..VerdictFacts::of(Some(&daemon))
        };
        evaluate(&facts).reasons
    };
    let found = reasons(json!({"dead-link": "eth0"}));
    let [only] = &found[..] else {
        panic!("{found:?}")
    };
    assert_eq!((only.state, &*only.code), (Unknown, "cut-off"));
    assert!(only.what.contains("no carrier on eth0"), "{only}");
    assert_eq!(reasons(json!({}))[0].code, "store-silent");
}
