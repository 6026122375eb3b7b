use vip_core::election::call::FailureKind;

use super::*;
use crate::doctor::report::Level;
use crate::doctor::tests::{self, Bad, assert_alone};

fn failure(kind: FailureKind, message: &str) -> Failure {
    Failure::new(kind, message)
}

/// A cluster without any problem.
fn good() -> ConsulFacts {
    ConsulFacts {
        endpoints: vec![Endpoint {
            label: "http://127.0.0.1:8500".to_owned(),
            local: Some(true),
            answer: Ok(Some("10.0.0.1:8300".to_owned())),
            took: Duration::from_millis(2),
        }],
        peers: Some(3),
        token: Ok(None),
        token_from_file: false,
        lacks_daemons_token: false,
        rights: Vec::new(),
        agent: Ok(AgentSettings {
            node: "n1".to_owned(),
            version: "1.8.7".to_owned(),
            server: false,
            leaves_on_terminate: Some(false),
            checks: vec![definition("2s", "1s", "passing")],
        }),
        ttl_bounds: Some(("10s".to_owned(), "24h0m0s".to_owned())),
        checks: checked(Ok(Some(check(CheckState::Passing)))),
        maintenance: Ok(Health::Good),
        scripts: BTreeSet::new(),
        agent_startup: None,
        omits_token: false,
    }
}

fn definition(interval: &str, timeout: &str, status: &str) -> CheckSettings {
    CheckSettings {
        id: "web".to_owned(),
        interval: interval.to_owned(),
        timeout: timeout.to_owned(),
        status: status.to_owned(),
        ..CheckSettings::default()
    }
}

fn check(state: CheckState) -> Check {
    Check {
        id: "web".to_owned(),
        node: "n1".to_owned(),
        service: None,
        state,
        output: "it broke\n".to_owned(),
        notes: String::new(),
    }
}

fn right(verdict: Verdict, vital: bool) -> RuleCheck {
    RuleCheck {
        rule: "key \"k\" { policy = \"write\" }".to_owned(),
        without: "Without this rule it is bad.".to_owned(),
        verdict,
        vital,
    }
}

type Checked = Result<Option<Check>, Failure>;

fn checked(check: Checked) -> Vec<(String, Checked)> {
    vec![("web".to_owned(), check)]
}

fn bad(facts: &ConsulFacts) -> Vec<Bad> {
    let wanted = Requirements {
        ttls: [Duration::from_secs(10)].into(),
        max_response_time: Duration::from_millis(600),
    };
    tests::bad(|findings| evaluate(facts, &wanted, findings))
}

#[test]
fn healthy_consul_produces_no_warnings() {
    assert_eq!(bad(&good()), []);
}

#[test]
fn each_consul_fault_is_reported_with_expected_severity() {
    let agent = || good().agent.unwrap();
    let with_agent = |agent| ConsulFacts {
        agent: Ok(agent),
        ..good()
    };
    let with_check = |definition| {
        with_agent(AgentSettings {
            checks: vec![definition],
            ..agent()
        })
    };
    let with_endpoint = |change: fn(&mut Endpoint)| {
        let mut facts = good();
        change(&mut facts.endpoints[0]);
        facts
    };
    let token = |expiration_time: Option<&str>, from_file, rights| ConsulFacts {
        token: Ok(Some(Token {
            expiration_time: expiration_time.map(str::to_owned),
        })),
        token_from_file: from_file,
        rights,
        ..good()
    };
    let denied = || Verdict::Denied("no".to_owned());
    let unknown = || Verdict::Unknown("no answer".to_owned());
    let (problem, warning) = (Level::Problem, Level::Warning);
    let rows: Vec<(ConsulFacts, Level, &str, &str)> = vec![
        (
            with_endpoint(|one| {
                one.answer = Err(failure(FailureKind::Unavailable, "Connection refused"))
            }),
            problem,
            "consul",
            "Connection refused",
        ),
        (
            with_endpoint(|one| one.answer = Ok(None)),
            problem,
            "consul",
            "reports no raft leader",
        ),
        (
            with_endpoint(|one| one.took = Duration::from_millis(334)),
            warning,
            "consul",
            "took 334 ms to respond, and at 600 ms the leader loses the VIP",
        ),
        (
            with_endpoint(|one| one.local = Some(false)),
            warning,
            "consul",
            "not on this host",
        ),
        (
            ConsulFacts {
                token: Err(failure(FailureKind::Denied, "ACL not found")),
                ..good()
            },
            problem,
            "token",
            "ACL not found",
        ),
        (
            token(Some("2027-01-01T00:00:00Z"), false, vec![]),
            warning,
            "token",
            "expires at 2027-01-01",
        ),
        (
            token(None, false, vec![right(denied(), true)]),
            problem,
            "acl",
            "lacks key \"k\" { policy = \"write\" }. Without this rule it is bad.",
        ),
        (
            token(None, false, vec![right(denied(), false)]),
            warning,
            "acl",
            "lacks key",
        ),
        (
            token(None, false, vec![right(unknown(), true)]),
            Level::Unknown,
            "acl",
            "no answer",
        ),
        (
            ConsulFacts {
                ttl_bounds: Some(("15s".to_owned(), "24h".to_owned())),
                ..good()
            },
            problem,
            "ttl",
            "rejects --ttl=10s; the allowed range is 15s to 24h",
        ),
        (
            ConsulFacts {
                ttl_bounds: None,
                ..good()
            },
            Level::Unknown,
            "ttl",
            "cannot determine",
        ),
        (
            with_agent(AgentSettings {
                leaves_on_terminate: Some(true),
                ..agent()
            }),
            warning,
            "agent",
            "leaves the cluster when it is stopped",
        ),
        (
            ConsulFacts {
                checks: checked(Ok(None)),
                ..good()
            },
            problem,
            "check",
            "no check with the id 'web'",
        ),
        (
            ConsulFacts {
                checks: checked(Ok(Some(check(CheckState::Critical)))),
                ..good()
            },
            problem,
            "check",
            "critical: it broke",
        ),
        (
            with_check(definition("30s", "1s", "passing")),
            warning,
            "check",
            "detected within 31s",
        ),
        (
            with_check(definition("10s", "0s", "passing")),
            warning,
            "check",
            "detected within 20s",
        ),
        (
            with_check(CheckSettings {
                is_script: true,
                ..definition("2s", "0s", "passing")
            }),
            warning,
            "check",
            "detected within 32s",
        ),
        (
            with_check(CheckSettings {
                failures_before_critical: 12,
                ..definition("2s", "1s", "passing")
            }),
            warning,
            "check",
            "must fail 12 times, so a failure is detected within 36s",
        ),
        (
            with_check(definition("2s", "1s", "")),
            warning,
            "check",
            "starts as critical",
        ),
    ];
    for (facts, level, about, fragments) in rows {
        let found = bad(&facts);
        assert_alone(&found, level, about, fragments);
    }
}

#[test]
fn doctor_accepts_expiring_token_file_and_health_check_in_warning_state() {
    let silent = ConsulFacts {
        token: Ok(Some(Token {
            expiration_time: Some("2027-01-01T00:00:00Z".to_owned()),
        })),
        token_from_file: true,
        checks: checked(Ok(Some(check(CheckState::Warning)))),
        ..good()
    };
    assert_eq!(bad(&silent), []);
}

#[test]
fn unreadable_agent_settings_are_reported_as_unknown() {
    let silent = ConsulFacts {
        agent: Err(failure(FailureKind::Denied, "Permission denied")),
        ..good()
    };
    let found = bad(&silent);
    let levels: Vec<_> = found
        .iter()
        .map(|(level, about, _)| (*level, *about))
        .collect();
    assert_eq!(
        levels,
        [(Level::Unknown, "agent"), (Level::Unknown, "check")]
    );
}

#[test]
fn one_unreachable_endpoint_of_two_is_only_warning() {
    let mut facts = good();
    facts.endpoints.push(Endpoint {
        label: "http://10.0.0.9:8500".to_owned(),
        local: None,
        answer: Err(failure(FailureKind::Unavailable, "Connection refused")),
        took: Duration::ZERO,
    });
    let found = bad(&facts);
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!((found[0].0, found[0].1), (Level::Warning, "consul"));
}

#[test]
fn doctor_reports_nonexistent_consul_health_check_as_problem_if_acls_are_disabled() {
    let facts = ConsulFacts {
        checks: checked(Ok(None)),
        lacks_daemons_token: true,
        ..good()
    };
    let fragments = "no check with the id 'web'";
    assert_alone(&bad(&facts), Level::Problem, "check", fragments);
}

#[test]
fn invisible_check_is_a_problem_only_if_running_daemon_misses_it_too() {
    let refusal = "cannot create session: Missing check 'web' registration";
    for (health, trouble, level) in [
        ("drained", None, Level::Unknown),
        ("node maintenance is on", None, Level::Unknown),
        ("healthy", Some(refusal), Level::Problem),
        ("check 'web' is not visible", None, Level::Problem),
    ] {
        let daemon = serde_json::json!({
            "group": "k", "value": "web1", "role": "standby", "since": "", "candidate": false,
            "priority": 0, "health": health, "trouble": trouble, "addresses": [],
            "transitions": [], "lost": {},
        });
        let mut facts = ConsulFacts {
            token: Ok(Some(Token {
                expiration_time: None,
            })),
            checks: checked(Ok(None)),
            ..good()
        };
        facts.infer_check_from_daemon("web", &serde_json::from_value(daemon).unwrap());
        assert_alone(&bad(&facts), level, "check", "the token may not");
    }
}

#[test]
fn token_permissions_are_unknown_if_doctor_has_no_token() {
    let denied = || failure(FailureKind::Denied, "ACL not found");
    let anonymous = Token {
        expiration_time: None,
    };
    for token in [Err(denied()), Ok(Some(anonymous))] {
        let facts = ConsulFacts {
            token,
            rights: vec![right(Verdict::Denied("no".to_owned()), true)],
            lacks_daemons_token: true,
            ..good()
        };
        assert_alone(&bad(&facts), Level::Unknown, "token", "doctor has none");
    }
}

#[test]
fn node_maintenance_is_reported_with_its_reason() {
    let node = ConsulFacts {
        maintenance: Ok(Health::Bad("node maintenance is on: new disks".into())),
        ..good()
    };
    assert_alone(&bad(&node), Level::Warning, "maintenance", "new disks");
}

/// Returns the subjects of all warnings and problems.
fn faults(facts: &ConsulFacts) -> Vec<&'static str> {
    let found = bad(facts).into_iter();
    let faults = found.filter(|(level, ..)| *level > Level::Unknown);
    faults.map(|(_, about, _)| about).collect()
}

#[test]
fn timeout_is_not_blamed_on_token() {
    for lacks_daemons_token in [false, true] {
        let facts = ConsulFacts {
            token: Err(failure(FailureKind::Unavailable, "no answer")),
            lacks_daemons_token,
            ..good()
        };
        assert_alone(&bad(&facts), Level::Unknown, "token", "no answer");
    }
}

#[test]
fn doctor_does_not_report_health_check_as_missing_when_consul_is_unavailable() {
    let with_token = |kind| ConsulFacts {
        token: Err(failure(kind, "failed")),
        checks: checked(Ok(None)),
        ..good()
    };
    assert_eq!(faults(&with_token(FailureKind::Unavailable)), [""; 0]);
    assert_eq!(faults(&with_token(FailureKind::Denied)), ["token", "check"]);
}

#[test]
fn denial_without_quorum_is_not_blamed_on_token() {
    let known = Token {
        expiration_time: None,
    };
    let denied = failure(FailureKind::Denied, "Permission denied");
    for (token, blamed) in [(Err(denied), "token"), (Ok(Some(known)), "acl")] {
        let mut facts = ConsulFacts {
            token,
            rights: vec![right(Verdict::Denied("no".to_owned()), true)],
            checks: checked(Ok(None)),
            ..good()
        };
        assert_eq!(faults(&facts), [blamed, "check"]);
        facts.endpoints[0].answer = Ok(None);
        assert_eq!(faults(&facts), ["consul"]);
    }
}
