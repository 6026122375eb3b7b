//! Tests of the verdict for hosts whose configurations differ.

use serde_json::{Value, json};

use super::{after, assert_only};
use crate::status::verdict::State::{AtRisk, Ready};
use crate::status::verdict::{Kind, Verdict, check_line};

/// Returns the verdict if `a`, `b` and `c` publish these settings.
fn with(settings: [Value; 3]) -> Verdict {
    after(|site| {
        for (host, settings) in ["a", "b", "c"].into_iter().zip(settings) {
            site.set_reported(host, "settings", settings);
        }
    })
}

#[test]
fn different_lock_delays_put_group_at_risk_when_configured_explicitly() {
    let set = |millis: u64| json!({"lock-delay-ms": millis, "sets-lock-delay": true});
    let default = |millis: u64| json!({"lock-delay-ms": millis});
    let differing = with([set(2000), default(850), set(2000)]);
    assert_only(&differing, AtRisk, Kind::OtherLockDelay, None);
    assert_eq!(
        differing.summary(),
        "lock-delay is 850ms on b, but 2s on a, c"
    );
    assert!(differing.replaces_leader);
    for alike in [
        [set(850), default(850), set(850)],
        [default(850), default(2000), default(850)],
        [set(2000), Value::Null, json!({})],
    ] {
        assert_eq!(with(alike).state, Ready);
    }
}

#[test]
fn health_check_missing_on_one_host_is_reported_without_raising_an_alert() {
    let has = |checks: &[&str]| json!({"checks": checks});
    let (port, both) = (has(&["health-port"]), has(&["health-port", "check-id"]));
    let lacking = with([both.clone(), port.clone(), both.clone()]);
    let sound = with([port.clone(), both.clone(), port]);
    let (line, status) = check_line(&[("x".to_owned(), sound.clone()), ("y".to_owned(), lacking)]);
    assert!(
        status == 0 && line.contains("; note on y: b lacks check-id, which a has"),
        "{line}"
    );
    let (witness, released) = (json!({"checks": null}), Value::Null);
    for quiet in [sound, with([both, witness, released])] {
        assert_eq!((quiet.state, quiet.notes), (Ready, Vec::new()));
    }
}

#[test]
fn differing_shared_files_are_noted_with_hosts_and_options() {
    let file = |port: u32| json!({"file": {"ip": 1, "health-port": port}, "entry": {"ip": 2}});
    let with_hook = json!({"file": {"ip": 1, "health-port": 80, "on-leader": 0}});
    let verdict = with([file(53), with_hook, file(53)]);
    let notes = Vec::from_iter(verdict.notes.iter().map(|note| note.what.as_str()));
    let expected =
        "the shared config file on a, c differs from that on b in health-port, on-leader";
    assert_eq!((verdict.state, notes), (Ready, vec![expected]));
    // Version 0.9 publishes no values.
    assert_eq!(with([file(53), json!({}), file(53)]).notes, []);
}
