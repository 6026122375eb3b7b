//! Tests the response of each HTTP status endpoint.

use std::time::Duration;

use vip_core::election::health::Health;
use vip_core::election::status::{Feature, Phase, StepDownReason};
use vip_core::election::time::Timestamp;
use vip_elector::status::Role;
use vip_elector::status::http::Status;
use vip_elector::status::registry::View;

use super::{NOW, begin, group, leader, respond_to, standby, then, view};

#[test]
fn leader_endpoint_returns_200_only_while_lease_is_valid() {
    let view = view(vec![leader("a"), standby("b")]);
    let late = NOW + Duration::from_millis(2_920);
    for (target, now, answer) in [
        ("/leader?group=a", NOW, "200"),
        ("/leader?group=a", NOW + Duration::from_millis(2_919), "200"),
        ("/leader?group=a", late, "503"),
        ("/leader?group=b", NOW, "503"),
        ("/leader?group=c", NOW, "404"),
        ("/leader", NOW, "400"),
        ("/leader/", NOW, "404"),
        ("/", NOW, "200"),
    ] {
        assert_eq!(code(&view, now, target), answer, "{target} at {now:?}");
    }
    assert_eq!(respond_to(&view, NOW, "/leader?group=a").body, "");
}

#[test]
fn group_that_is_turned_off_on_this_host_fails_only_its_own_readyz() {
    let mut off = group("off", true);
    off.about.is_witness = true;
    let both = view(vec![leader("on"), off.clone()]);
    let ready = respond_to(&both, NOW, "/readyz");
    assert_eq!(ready.status, Status::Ok);
    assert_eq!(ready.body, "on: leader\noff: turned off on this host\n");
    assert_eq!(code(&both, NOW, "/readyz?group=off"), "503");
    assert_eq!(code(&view(vec![off]), NOW, "/readyz"), "503");
}

#[test]
fn readyz_requires_candidacy_and_livez_requires_running_loop() {
    let mut candidate = leader("a");
    then(&mut candidate, |status| {
        status.phase = Phase::Standby;
        status.step_down_reason = Some(StepDownReason::LeaseExpired);
        status.candidate = true;
    });
    let mut barred = candidate.clone();
    then(&mut barred, |status| status.candidate = false);
    let mut unlisted = barred.clone();
    then(&mut unlisted, |status| {
        status
            .lost
            .insert(Feature::Candidates, "Permission denied".into());
    });
    for (group, answer) in [
        (leader("a"), "200"),
        (candidate.clone(), "200"),
        (barred, "503"),
        (unlisted, "200"),
        (standby("a"), "503"),
        (group("a", true), "503"),
    ] {
        let view = view(vec![candidate.clone(), group]);
        assert_eq!(
            code(&view, NOW, "/readyz"),
            answer,
            "{}",
            respond_to(&view, NOW, "/readyz").body
        );
    }
    let view = view(vec![leader("a"), standby("b")]);
    assert_eq!(
        respond_to(&view, NOW, "/readyz").body,
        "a: leader\nb: unhealthy: http://127.0.0.1/ answers 500\n"
    );
    assert_eq!(code(&view, NOW + Duration::from_secs(4), "/livez"), "200");
    let stuck = respond_to(&view, NOW + Duration::from_secs(60), "/livez");
    assert_eq!(
        (stuck.status.code(), stuck.body.as_str()),
        ("503", "a: stuck for 60 s\nb: stuck for 60 s\n")
    );
}

#[test]
fn readyz_body_lists_problems_that_do_not_affect_its_status_code() {
    let mut preferring = leader("a");
    then(&mut preferring, |status| {
        status.health = Health::Failing {
            reason: "health-port 81 is closed".into(),
            interval: None,
        }
    });
    let ready = respond_to(&view(vec![preferring]), NOW, "/readyz");
    assert_eq!(
        (ready.status, &*ready.body),
        (Status::Ok, "a: leader; health: health-port 81 is closed\n")
    );

    let mut unfit = standby("a");
    then(&mut unfit, |status| {
        (status.health, status.cut_off) = (Health::Stale, true)
    });
    let body = respond_to(&view(vec![unfit]), NOW, "/readyz").body;
    let reasons = "; health: not known any more; network: no machine on the VIP's network responds";
    assert!(body.contains(reasons), "{body}");
}

fn code(view: &View, now: Timestamp, target: &str) -> &'static str {
    respond_to(view, now, target).status.code()
}

#[test]
fn failed_group_passes_livez_endpoint_but_fails_readyz_and_leader_endpoints() {
    let mut failed = leader("bad");
    let counted = failed.counters.transitions.clone();
    failed.fail("its key is not a lock".to_owned(), begin());
    let both = view(vec![failed.clone(), leader("good")]);
    let later = NOW + Duration::from_secs(60);
    assert_eq!(
        respond_to(&both, later, "/leader?group=bad").status,
        Status::Unavailable
    );
    assert_eq!(
        respond_to(&both, later, "/livez?group=bad").status,
        Status::Ok
    );
    let ready = respond_to(&both, NOW, "/readyz");
    assert_eq!(ready.status, Status::Unavailable);
    assert_eq!(ready.body, "bad: its key is not a lock\ngood: leader\n");
    let report = failed.report(NOW);
    assert_eq!(report.role, Role::Stopped);
    assert_eq!(report.why.as_deref(), Some("its key is not a lock"));
    assert!(report.addresses.iter().all(|address| !address.held));

    let about = failed.about.clone();
    failed.restart(about, begin(), later);
    assert_eq!(failed.role, Role::Joining);
    assert_eq!(failed.failed(), None);
    assert_eq!(
        failed.counters.transitions, counted,
        "what was counted goes on"
    );
}

#[test]
fn daemon_without_groups_is_live_but_not_ready() {
    let none = view(Vec::new());
    assert_eq!(respond_to(&none, NOW, "/livez").status, Status::Ok);
    assert_eq!(
        respond_to(&none, NOW, "/readyz").status,
        Status::Unavailable
    );
    assert_eq!(respond_to(&none, NOW, "/leader").status, Status::NotFound);
    assert_eq!(
        respond_to(&none, NOW, "/status?group=a").status,
        Status::NotFound
    );
    assert!(
        respond_to(&none, NOW, "/status")
            .body
            .contains("\"groups\":[]")
    );
    assert_eq!(respond_to(&none, NOW, "/metrics").status, Status::Ok);
}
