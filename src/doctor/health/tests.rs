use std::time::Duration;

use super::*;
use crate::doctor::tests::{self, Bad, assert_alone};

fn facts(what: ProbeTarget, answer: Result<(), &str>, daemon: Option<bool>) -> HealthFacts {
    let probe = Probe {
        what,
        interval: Duration::from_secs(1),
        timeout: Duration::from_secs(1),
        fall: 3,
        rise: 2,
        only_prefers: false,
    };
    HealthFacts {
        probe: Some((
            probe,
            ProbeResult::Answered(answer.map_err(Explanation::from)),
        )),
        is_daemons_user: true,
        runs: daemon.is_some(),
        group: None,
        is_about_check: false,
        daemon: daemon.map(|healthy| (healthy, "what it says".to_owned())),
    }
}

fn url() -> ProbeTarget {
    ProbeTarget::Url("http://127.0.0.1/health".parse().unwrap())
}

fn command() -> ProbeTarget {
    ProbeTarget::Command("pg_isready".to_owned())
}

fn bad(facts: &HealthFacts) -> Vec<Bad> {
    tests::bad(|findings| evaluate(facts, findings))
}

#[test]
fn health_check_that_fails_for_doctor_is_only_a_warning_if_it_passes_for_the_daemon() {
    let (ok, failed) = (Ok(()), Err("answered 503"));
    let (problem, warning) = (Level::Problem, Level::Warning);
    for (answer, daemon, expected) in [
        (ok, None, None),
        (ok, Some(true), None),
        (ok, Some(false), Some((warning, "what it says"))),
        (failed, None, Some((problem, "answered 503"))),
        (failed, Some(false), Some((problem, "answered 503"))),
        (
            failed,
            Some(true),
            Some((warning, "still reports this host as healthy")),
        ),
    ] {
        for what in [url(), command()] {
            let found = bad(&facts(what, answer, daemon));
            match expected {
                None => assert_eq!(found, [], "{answer:?} {daemon:?}"),
                Some((level, words)) => assert_alone(&found, level, "health", words),
            }
        }
    }
}

#[test]
fn missing_unit_is_problem_even_while_daemon_reports_healthy() {
    let mut facts = facts(
        ProbeTarget::Unit("haproxi.service".to_owned()),
        Ok(()),
        Some(true),
    );
    let missing = Explanation::from("does not exist").with(Cause::UnitMissing);
    facts.probe.as_mut().unwrap().1 = ProbeResult::Answered(Err(missing));
    assert_alone(&bad(&facts), Level::Problem, "health", "does not exist");
}

#[test]
fn health_command_failing_as_other_user_is_reported_as_unknown() {
    let as_nobody_user = |what| HealthFacts {
        is_daemons_user: false,
        ..facts(what, Err("failed"), None)
    };
    assert_alone(
        &bad(&as_nobody_user(command())),
        Level::Unknown,
        "health",
        "failed",
    );
    assert_alone(
        &bad(&as_nobody_user(url())),
        Level::Problem,
        "health",
        "failed",
    );
}

#[test]
fn daemon_health_is_unknown_when_daemon_provides_no_report() {
    let unheard = HealthFacts {
        runs: true,
        ..facts(url(), Err("failed"), None)
    };
    assert_alone(
        &bad(&unheard),
        Level::Problem,
        "health",
        "result is unknown",
    );
}

#[test]
fn unresponsive_daemon_is_reported_as_problem() {
    assert_alone(
        &tests::bad(report_unresponsive),
        Level::Problem,
        "daemon",
        "does not respond",
    );
}

#[test]
fn unhealthy_daemon_is_reported_even_if_doctor_ran_no_health_check() {
    let ill = HealthFacts {
        probe: None,
        ..facts(url(), Ok(()), Some(false))
    };
    assert_alone(&bad(&ill), Level::Problem, "health", "what it says");
}

#[test]
fn remedy_omits_systemctl_start_if_unit_is_starting() {
    let unit = ProbeTarget::Unit("db.service".to_owned());
    let stopped = Explanation::from("does not run");
    assert!(remedy(&unit, &stopped).contains("systemctl start"));
    assert!(!remedy(&unit, &stopped.with(Cause::UnitStarting)).contains("systemctl start"));
}

#[test]
fn health_check_on_wrapper_unit_gets_advice_to_use_real_service() {
    let evaluated = |shown: &str| {
        let mut findings = Findings::default();
        evaluate_unit("postgresql.service", &Unit(shown.to_owned()), &mut findings);
        let found = findings.done().pop()?;
        Some((found.level, found.remedy?))
    };
    let (level, remedy) =
        evaluated("SubState=exited\nConsistsOf=postgresql@15-main.service").unwrap();
    assert_eq!(level, Level::Warning);
    assert!(remedy.contains("to postgresql@15-main.service"), "{remedy}");
    assert_eq!(evaluated("LoadState=not-found").unwrap().0, Level::Problem);
    assert_eq!(
        evaluated("SubState=running\nConsistsOf=other.service"),
        None
    );
    assert_eq!(evaluated("SubState=dead"), None);
}
