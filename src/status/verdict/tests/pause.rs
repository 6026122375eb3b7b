//! Tests of the reason `paused`.

use super::*;
use crate::status::GroupReport;

fn paused_site() -> Site {
    let mut site = Site::sound();
    let note =
        json!({"by": "ada@a", "since": "2026-11-22T12:00:00Z", "reason": "upgrade", "leader": "a"});
    site.keys.insert("pause".to_owned(), note);
    for host in ["a", "b", "c"] {
        site.keys.get_mut(&format!("candidates/{host}")).unwrap()["pause"] = json!(true);
    }
    site
}

fn standby(fields: &Value) -> GroupReport {
    let mut report = json!({
        "group": "k", "value": "b", "role": "standby", "since": "", "candidate": true,
        "priority": 0, "health": "healthy", "addresses": [], "transitions": [], "lost": {},
    });
    let more = fields.as_object().unwrap().clone();
    report.as_object_mut().unwrap().extend(more);
    serde_json::from_value(report).unwrap()
}

fn without_leader(site: &Site, lock: &LockState, daemon: Option<&GroupReport>) -> Verdict {
    evaluate(&VerdictFacts {
        election: Some(Election {
            lock,
            entries: &site.entries(),
            unfit: &BTreeMap::new(),
            ttl: Duration::from_secs(10),
            at: 1000,
        }),
        servers: Some(&Ok(site.servers.clone().into())),
        ..VerdictFacts::of(daemon)
    })
}

#[test]
fn paused_group_is_at_risk_and_names_operator_time_and_reason() {
    let verdict = paused_site().verdict();
    assert_only(&verdict, AtRisk, Kind::Paused, Some("a"));
    assert!(!verdict.replaces_leader);
    assert!(
        verdict
            .summary()
            .ends_with("paused by ada@a since 2026-11-22T12:00:00Z: “upgrade”")
    );
}

#[test]
fn old_host_that_joins_paused_group_is_reported() {
    let mut site = paused_site();
    site.keys.get_mut("candidates/c").unwrap()["pause"] = json!(false);
    assert!(
        site.verdict().reasons[1]
            .what
            .starts_with("c ignores the pause")
    );
}

#[test]
fn pause_is_named_as_cause_only_while_group_waits_for_its_leader() {
    let mut site = paused_site();
    site.stop("a");
    let lost = LockState::Abandoned {
        value: "a".to_owned(),
        index: 1,
        list: Some(ListNumber(NonZero::<u32>::MIN)),
    };
    let released = LockState::Released { index: 1 };
    let (waiting, answered) = (json!({}), json!({"host-report": {"address-answers": true}}));
    for (lock, daemon, state, kind) in [
        (&released, None, Down, Kind::Paused),
        (&lost, Some(standby(&waiting)), Down, Kind::Paused),
        (&lost, None, Unknown, Kind::Paused),
        (&lost, Some(standby(&answered)), AtRisk, Kind::StoreSilent),
    ] {
        let verdict = without_leader(&site, lock, daemon.as_ref());
        assert_eq!(
            (verdict.state, verdict.reasons[0].kind()),
            (state, Some(kind)),
            "{verdict:?}"
        );
        assert!(
            verdict
                .find(Kind::Paused)
                .unwrap()
                .remedy
                .contains("unpause")
        );
    }
    site.keys.insert("drain/a".to_owned(), json!(""));
    let verdict = without_leader(&site, &released, None);
    assert!(verdict.reasons[0].is(Kind::NoLeader) && verdict.has(Kind::Paused));
}

#[test]
fn pause_is_still_reported_while_store_is_unreachable() {
    let daemon = standby(&json!({"pause": {"by": "ada@a", "leader": "a"}}));
    let verdict = evaluate(&VerdictFacts {
        store_error: Some("no response"),
        ..VerdictFacts::of(Some(&daemon))
    });
    assert!(verdict.has(Kind::Paused), "{verdict:?}");
}
