//! Tests of the reason `unsupported-version`.

use super::*;
use crate::status::{GroupReport, Role};

impl Site {
    fn set_version(&mut self, host: &str, version: Value) {
        self.keys.get_mut(&format!("candidates/{host}")).unwrap()["version"] = version;
    }
}

/// Returns the report of host `b`'s daemon. `version` is set if a command has read the report, and
/// `None` inside the daemon.
fn daemon(session: &str, version: Option<&str>) -> GroupReport {
    let report = json!({
        "group": "k", "value": "b", "role": Role::Standby, "since": "", "candidate": true,
        "priority": 0, "health": "healthy", "addresses": [], "transitions": [], "lost": {},
        "session": session,
    });
    GroupReport {
        version: version.map(str::to_owned),
        ..serde_json::from_value(report).unwrap()
    }
}

/// Returns the `unsupported-version` messages in the verdict of a group that `a` leads.
fn messages(entries: &GroupRead, daemon: Option<&GroupReport>) -> Vec<String> {
    let lock = &LockState::Held {
        by: SessionId::new("a"),
        value: "a".to_owned(),
        index: 1,
        is_marked: true,
        is_leaving: false,
        list: None,
    };
    let verdict = evaluate(&VerdictFacts {
        leader: Some("a"),
        election: Some(Election {
            lock,
            entries,
            unfit: &BTreeMap::new(),
            ttl: Duration::from_secs(10),
            at: 1000,
        }),
        ..VerdictFacts::of(daemon)
    });
    let reasons = verdict.reasons.iter();
    let reasons = reasons.filter(|reason| reason.code == "unsupported-version");
    reasons.map(ToString::to_string).collect()
}

const B_IS_OLD: &str = "b runs vip-elector 0.7.0, which is too old to run alongside this version; \
                        upgrade b to 0.9 first";

#[test]
fn unsupported_version_on_any_host_puts_group_at_risk() {
    for (host, prefix) in [("a", "candidates"), ("b", "candidates"), ("c", "witnesses")] {
        for version in ["0.1.0", "0.8.12", "0.8.0-rc.1"] {
            let verdict = after(|site| {
                site.set_version(host, json!(version));
                let entry = site.stop(host);
                site.keys.insert(format!("{prefix}/{host}"), entry);
            });
            assert_only(&verdict, AtRisk, Kind::UnsupportedVersion, None);
            assert!(verdict.summary().starts_with(&format!("{host} runs")));
            assert!(verdict.replaces_leader);
        }
    }
}

#[test]
fn status_is_unaffected_if_peer_reports_supported_or_unparsable_software_version() {
    let versions = json!([
        "0.9.0",
        "0.10.0",
        "1.0.0",
        "",
        "0.7",
        "0.7.x",
        0.7,
        null,
        [0, 7, 0]
    ]);
    let mut site = Site::sound();
    let (verdict, candidates) = (site.verdict(), site.entries().candidates);
    for version in versions.as_array().unwrap() {
        site.set_version("b", version.clone());
        assert_eq!(site.verdict(), verdict, "{version}");
        assert_eq!(site.entries().candidates, candidates, "{version}");
    }
}

#[test]
fn offline_host_is_not_reported_as_running_an_outdated_version() {
    for (session, expected) in [(Some("b"), &[B_IS_OLD][..]), (None, &[])] {
        let entry = Entry {
            value: br#"{"priority":0,"lock_delay_ms":3000,"version":"0.7.0"}"#.into(),
            session: session.map(SessionId::new),
            index: 1,
        };
        let (entries, _) = entries::read("k", 1, [("k/candidates/b".to_owned(), entry)]);
        assert_eq!(messages(&entries, None), expected);
    }
}

#[test]
fn freshly_upgraded_daemon_does_not_report_itself_as_outdated() {
    let mut site = Site::sound();
    site.set_version("b", json!("0.7.0"));
    let with = |daemon| messages(&site.entries(), Some(&daemon));
    assert_eq!(with(daemon("b", None)), [""; 0]);
    assert_eq!(with(daemon("b", Some("0.9.0"))), [""; 0]);
    assert_eq!(with(daemon("b", Some("0.7.0"))), [B_IS_OLD]);
    assert_eq!(with(daemon("twin", None)), [B_IS_OLD]);
}

#[test]
fn outdated_local_daemon_is_reported_even_if_it_is_not_registered_in_store() {
    let (mut site, old) = (Site::sound(), daemon("b", Some("0.7.0")));
    site.stop("b");
    assert_eq!(messages(&site.entries(), Some(&old)), [B_IS_OLD]);

    let follower = evaluate(&VerdictFacts {
        leader: Some("a"),
        patroni: Some(&Patroni {
            name: "b".to_owned(),
            has_leader: Some(true),
            members: ["a", "b"].map(|name| (name.to_owned(), Ok(true))).into(),
            ..Patroni::default()
        }),
        ..VerdictFacts::of(Some(&old))
    });
    let mut reasons = follower.reasons.iter();
    assert!(
        reasons.any(|reason| reason.to_string() == B_IS_OLD),
        "{follower:?}"
    );
}
