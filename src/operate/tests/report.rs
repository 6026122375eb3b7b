//! Tests that `status` without `--verbose` prints the verdict first, and repeats nothing.

use vip_store::history::Move;

use super::*;
use crate::status::verdict::{Kind, State};

/// Returns a group in which web2 lost the leadership because its health check failed with a long
/// HTML output. There is no standby.
fn after_failed_check() -> GroupData {
    let page = format!("<html>{}</html>", "<p>Service Unavailable</p>".repeat(7));
    let health = format!("check 'vip-http' is critical: {page}");
    let mut group = usual();
    group.entries.candidates.truncate(1);
    group.checks.insert(
        "n2".to_owned(),
        critical("n2").map(|check| Check {
            output: page,
            ..check
        }),
    );
    group.checks.remove("n4");
    group.last_move = Some(Move {
        at: "2026-11-22T12:03:11Z".to_owned(),
        from: Some("web2".to_owned()),
        to: "web1".to_owned(),
        cause: Some(format!("web2 was not healthy: {health}")),
    });
    let why = format!("this host is not healthy: {health}");
    group.daemon = Some(GroupReport {
        healthy: Some(false),
        health,
        ..daemon("web2", Own::Standby, Some(&why))
    });
    group
}

#[test]
fn health_check_output_is_printed_once_and_truncated() {
    let text = shown("web2", after_failed_check());
    assert_eq!(text.matches("<html>").count(), 1, "{text}");
    assert_eq!(text.matches("<p>").count(), 3, "{text}");
    assert!(
        text.contains("web2 cannot lead: check vip-http is critical"),
        "{text}"
    );
}

#[test]
fn status_still_shows_health_check_output_that_caused_last_failover_after_host_recovers() {
    let last_move = after_failed_check().last_move;
    let text = shown(
        "web1",
        GroupData {
            last_move,
            ..usual()
        },
    );
    assert!(
        text.contains("is critical: <html>") && !text.contains("</html>"),
        "{text}"
    );
}

#[test]
fn status_details_are_shown_only_with_verbose() {
    let groups = vec![seen("web2", after_failed_check())];
    let groups_report = GroupsReport { groups };
    let (plain, verbose) = (
        show(&groups_report, PLAIN),
        show(&groups_report, Style::Plain),
    );
    for detail in [
        "recent role changes on this host",
        "not checked:",
        "is not the leader",
        "</html>",
    ] {
        assert!(!plain.contains(detail), "{plain}");
        assert!(verbose.contains(detail), "{verbose}");
    }
}

#[test]
fn remedy_shared_by_several_problems_is_printed_once() {
    let mut first = seen("desk", usual());
    let reason = |what, fix| State::AtRisk.because(Kind::Route, what, fix);
    first.verdict.state = State::AtRisk;
    first.verdict.reasons = vec![
        reason("one", "plug it in"),
        reason("two", "reboot"),
        reason("three", "plug it in"),
    ];
    let mut second = first.clone();
    second.group = "vip/api".to_owned();
    second.verdict.reasons.truncate(1);
    let groups = vec![first, second];
    let text = show(&GroupsReport { groups }, PLAIN);
    assert!(text.starts_with("at risk (3 reasons below)\n"), "{text}");
    let together =
        "  at risk: one\n  at risk: three\n    -> plug it in\n  at risk: two\n    -> reboot\n";
    assert!(text.contains(together), "{text}");
    assert!(
        text.contains(&format!(
            "  at risk: one\n    -> as for {KEY} above\n\n2 groups\n"
        )),
        "{text}"
    );
}

#[test]
fn missing_health_check_is_reported_only_if_no_host_in_group_has_one() {
    let lacks = |checks: &[(&str, &str)]| {
        let mut group = usual();
        for (host, checks) in checks {
            let report = format!(r#"{{"settings": {{"checks": [{checks}]}}}}"#);
            group
                .entries
                .reports
                .push(((*host).to_owned(), report.into_bytes().into()));
        }
        seen("desk", group).lacks_health_check
    };
    assert!(lacks(&[("web1", ""), ("web2", "")]));
    assert!(!lacks(&[("web1", ""), ("web2", r#""health-port""#)]));
    let unfit = ("web4", r#""check-id""#);
    assert!(!lacks(&[("web1", ""), ("web2", ""), unfit]));
    assert!(!lacks(&[("web1", "")]), "nothing is known about web2");
}

#[test]
fn store_terminology_chosen_by_one_thread_does_not_affect_another_thread() {
    // Both entries use Consul's wording, because the choice also affects other tests in this
    // process.
    static STORES: [wording::Wording; 2] = [wording::CONSUL, wording::CONSUL];
    let both_have_chosen = std::sync::Barrier::new(2);
    let keeps_own = concurrently(&STORES, |own| {
        wording::choose(own);
        both_have_chosen.wait();
        std::ptr::eq(wording::store(), own)
    });
    assert_eq!(keeps_own.unwrap(), [true, true]);
}

#[test]
fn status_does_not_blame_health_check_when_host_has_not_said_why_it_cannot_lead() {
    let mut group = usual();
    group
        .entries
        .candidates
        .retain(|entry| entry.value != "web2");
    let known = ["web1", "web2"].map(|host| vip_core::election::candidate::KnownHost {
        value: host.to_owned(),
        index: 1,
    });
    group.entries.known = known.into();
    let health = |group: &GroupData| {
        let view = seen("desk", group.clone());
        view.host("web2").unwrap().health.clone()
    };
    // web2's daemon was killed, and its session has not expired yet.
    let with_session = health(&group);
    // The session has expired, but web2 still runs another daemon for another group.
    edit(&mut group.sessions).remove(1);
    edit(&mut group.services)[1].id = "vip-elector/service/mail/leader/web2".to_owned();
    for text in [with_session, health(&group)] {
        assert!(text.contains("has reported no reason"), "{text}");
        assert!(!text.contains("health"), "{text}");
    }

    edit(&mut group.services)[1].not_leading = Some(NotLeadingReason {
        why: "disk full".to_owned(),
        codes: Vec::new(),
        since: "2026-11-22T12:04:05Z".to_owned(),
    });
    assert!(health(&group).starts_with("disk full"));
}

#[test]
fn verbose_status_prints_each_check_output_once() {
    let failed = |output| format!("health-command failed, and said \"{output}\", 3 times in a row");
    let (current, earlier) = (failed("disk full"), failed("timeout"));
    let why = format!("unhealthy: {current}");
    let transition = |reason: &str| Transition {
        at: "2026-11-22T12:03:11Z".to_owned(),
        from: Own::Leader,
        to: Own::Resigning,
        reason: reason.to_owned(),
    };
    let mut group = after_failed_check();
    group.checks.clear();
    group.last_move.as_mut().unwrap().cause = Some(why.clone());
    group.daemon = Some(GroupReport {
        healthy: Some(false),
        health: current,
        transitions: vec![transition(&earlier), transition(&why)],
        ..daemon("web2", Own::Standby, Some(&why))
    });
    let groups = vec![seen("web2", group)];
    let text = show(&GroupsReport { groups }, Style::Plain);
    for output in ["disk full", "timeout"] {
        assert_eq!(text.matches(output).count(), 1, "{text}");
    }
    assert!(
        text.contains("unhealthy: health-command failed, 3 times in a row"),
        "{text}"
    );
}
