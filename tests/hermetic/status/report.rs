//! Tests the JSON report that `/status` returns.

use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_core::election::health::Health;
use vip_core::election::session::SessionId;
use vip_core::election::status::{
    Holder, LockDelay, Phase, Status, StepDownReason, StoreOperation, StoreProblem,
};
use vip_core::election::target::Blocker;
use vip_elector::status::snapshot::{EventSummary, Snapshot};
use vip_elector::status::{Report, Role, TRANSITIONS};

use super::{NOW, begin, group, leader, respond_to, standby, then, view};

#[test]
fn status_json_round_trips_and_matches_golden_file() {
    let view = view(vec![leader("service/pg/leader"), standby("odd \"key\"")]);
    let answer = respond_to(&view, NOW + Duration::from_secs(1), "/status");
    assert_eq!(answer.content_type, "application/json");
    let report: Report = serde_json::from_str(&answer.body).unwrap();
    assert_eq!(report, view.report(NOW + Duration::from_secs(1)));
    let pretty = serde_json::to_string_pretty(&report).unwrap();
    insta::assert_snapshot!(pretty);
}

#[test]
fn standby_reports_reason_for_not_leading() {
    let mut group = group("key", true);
    then(&mut group, |status| {
        status.phase = Phase::Standby;
        status.health = Health::Good;
    });
    let mut why = |change: fn(&mut Status)| {
        then(&mut group, change);
        group.why().unwrap()
    };
    assert_eq!(why(|_| ()), "no leader; trying to acquire the lock");
    assert_eq!(
        why(|status| status.step_down_reason = Some(StepDownReason::Unlocked)),
        "stepped down because the trigger key was unlocked, either manually or when Consul ended \
         the session; no host has taken over yet"
    );
    assert_eq!(
        why(|status| status.blocker = Some(Blocker::InterfaceDown)),
        "cannot hold the VIP: the interface is down or has no carrier"
    );
    assert_eq!(
        why(|status| status.phase = Phase::Joining),
        "creating a session in the store"
    );
}

#[test]
fn drained_host_reports_the_code_drained_until_it_is_resumed() {
    let mut group = group("key", true);
    then(&mut group, |status| {
        status.phase = Phase::Standby;
        status.health = Health::Bad("drained".into());
        status.drained = true;
    });
    assert_eq!(group.report(NOW).why_codes, ["drained"]);
    then(&mut group, |status| {
        status.health = Health::Good;
        status.drained = false;
    });
    assert_eq!(group.report(NOW).why_codes, [""; 0]);
}

#[test]
fn report_keeps_only_most_recent_transitions() {
    let mut group = group("key", true);
    for number in 0..100 {
        then(&mut group, |status| {
            status.phase = if number % 2 == 0 {
                Phase::Standby
            } else {
                Phase::Joining
            };
        });
    }
    let report = group.report(NOW);
    assert_eq!(report.transitions.len(), TRANSITIONS);
    let last = report.transitions.last().unwrap();
    assert_eq!(
        (last.to, last.at.as_str()),
        (Role::Joining, "2026-01-02T03:05:45.678Z")
    );
    assert_eq!(group.counters.transitions.values().sum::<u64>(), 100);
}

/// Applies `change` to a group's status, timestamped `second` seconds after `begin()`.
fn at(group: &mut Snapshot, second: u64, change: impl FnOnce(&mut Status)) {
    let mut status = group.status.clone();
    change(&mut status);
    group.update_status(
        begin() + Duration::from_secs(second),
        EventSummary::default(),
        status,
    );
}

/// Returns the reason why the host is not leading, the seconds field of that reason's timestamp,
/// and the reason published to other hosts.
fn state_and_reasons(group: &Snapshot) -> (String, Option<String>, Option<String>) {
    let report = group.report(NOW);
    let reason = group.public_reason();
    if let Some(reason) = &reason {
        assert_eq!(Some(&reason.since), report.why_since.as_ref());
    }
    let second = |since: String| since[17..19].to_owned();
    (
        report.why.unwrap(),
        report.why_since.map(second),
        reason.map(|reason| reason.why),
    )
}

#[test]
fn status_reports_why_and_since_when_a_host_cannot_be_leader() {
    let mut group = group("key", true);
    let mut second = 5;
    let mut when =
        |change: fn(&mut Status), why: &str, since: Option<u64>, reason: Option<&str>| {
            second += 1;
            at(&mut group, second - 5, change);
            let since = since.map(|since| format!("{since:02}"));
            assert_eq!(
                state_and_reasons(&group),
                (why.into(), since, reason.map(str::to_owned))
            );
        };
    let bad = |status: &mut Status| status.health = Health::Bad("it answers 500".into());
    when(
        |status| status.phase = Phase::Standby,
        "waiting for a health check result",
        Some(6),
        None,
    );
    when(
        bad,
        "unhealthy: it answers 500",
        Some(7),
        Some("it answers 500"),
    );
    when(
        |status| status.health = Health::Bad("no answer".into()),
        "unhealthy: no answer",
        Some(7),
        Some("no answer"),
    );
    when(
        |status| status.drained = true,
        "the host is drained until you run `vip-elector resume`",
        Some(9),
        None,
    );
    when(
        |status| status.drained = false,
        "unhealthy: no answer",
        Some(10),
        Some("no answer"),
    );
    let led = |status: &mut Status| {
        status.health = Health::Good;
        let (session, value) = (SessionId::new("6a5c"), "web2".into());
        status.holder = Some(Holder { session, value });
    };
    when(led, "web2 is the leader", None, None);
    let blocked = |status: &mut Status| status.blocker = Some(Blocker::InterfaceDown);
    let down = "cannot hold the VIP: the interface is down or has no carrier";
    when(blocked, down, Some(12), Some(down));
    fn set_problem(status: &mut Status, kind: FailureKind, message: &str) {
        status.phase = Phase::Joining;
        status.problem = Some(StoreProblem {
            operation: StoreOperation::Joining,
            kind,
            message: message.into(),
            causes: Vec::new(),
        });
    }
    when(
        |status| set_problem(status, FailureKind::Unavailable, "no answer"),
        "no answer",
        Some(13),
        None,
    );
    when(
        |status| set_problem(status, FailureKind::CheckCritical, "check: 500"),
        "check: 500",
        Some(14),
        Some("check: 500"),
    );
    when(
        |status| set_problem(status, FailureKind::CheckCritical, "check: 501"),
        "check: 501",
        Some(14),
        Some("check: 501"),
    );
}

#[test]
fn report_shows_remaining_lock_delay() {
    let mut group = group("key", true);
    let until = NOW + Duration::from_millis(2_600);
    at(&mut group, 1, |status| {
        status.phase = Phase::Standby;
        status.health = Health::Good;
        status.lock_delay = Some(LockDelay::Until(until));
    });
    for (passed, left) in [(0, 2_600), (2_000, 600), (2_600, 0), (3_000, 0)] {
        let report = group.report(NOW + Duration::from_millis(passed));
        assert_eq!(report.lock_delay_left_ms, Some(left));
        // The text contains no countdown, because it is also sent to systemd.
        assert_eq!(
            report.why.unwrap(),
            "waiting in case another host still has the VIP"
        );
    }
    at(&mut group, 2, |status| {
        status.lock_delay = Some(LockDelay::Refused)
    });
    let report = group.report(NOW);
    assert_eq!(report.lock_delay_left_ms, None);
    assert!(
        report
            .why
            .unwrap()
            .contains("waiting for Consul's lock-delay")
    );
    // An unhealthy host reports no lock-delay countdown, because its health is what keeps it from
    // leading.
    at(&mut group, 3, |status| {
        status.health = Health::Bad("it answers 500".into());
        status.lock_delay = Some(LockDelay::Until(until));
    });
    assert_eq!(group.report(NOW).lock_delay_left_ms, None);
}

#[test]
fn status_shows_remaining_wait_and_suggests_forced_failover_after_leader_is_lost() {
    let mut group = super::group("k", true);
    then(&mut group, |status| {
        status.phase = Phase::Standby;
        status.health = Health::Good;
        status.lock_delay = Some(LockDelay::Unlisted(NOW + Duration::from_secs(600)));
    });
    let report = group.report(NOW + Duration::from_secs(20));
    assert_eq!(report.unlisted_wait_left_ms, Some(580_000));
    assert_eq!(report.lock_delay_left_ms, Some(580_000));
    assert!(report.why.unwrap().contains("vip-elector failover --force"));
}
