//! Tests of which commands are refused.

use super::*;

#[test]
fn impossible_switchover_or_drain_is_refused_with_reason() {
    let view = seen("desk", usual());
    let none_fit = seen(
        "desk",
        GroupData {
            entries: GroupRead {
                candidates: vec![candidate("web1", 0)],
                ..usual().entries
            },
            ..usual()
        },
    );
    let foreign = seen(
        "desk",
        GroupData {
            lock: lock(Some("of the go tool"), "old1", LOCK_FLAG),
            ..usual()
        },
    );
    let no_leader = seen(
        "desk",
        GroupData {
            lock: lock(None, "", LOCK_FLAG),
            ..usual()
        },
    );
    let switchover = |view, to| refuse::switchover(view, KEY, to).map_err(|why| why.to_string());
    let mut text = String::new();
    let mut line = |what: &str, refused: Result<(), String>| {
        let refused = refused.err().unwrap_or_else(|| "(done)".to_owned());
        text += &format!("{what}: {refused}\n");
    };
    for to in ["web1", "web2", "web3", "web4", "web9"] {
        line(&format!("switchover {to}"), switchover(&view, Some(to)));
    }
    line("switchover", switchover(&view, None));
    line("switchover, nobody fit", switchover(&none_fit, None));
    line("switchover, foreign", switchover(&foreign, Some("web2")));
    line("switchover, nobody", switchover(&no_leader, Some("web2")));
    line(
        "drain web4",
        refuse::drain(std::slice::from_ref(&view), "web4"),
    );
    line(
        "drain web9",
        refuse::drain(std::slice::from_ref(&view), "web9"),
    );
    insta::assert_snapshot!("refused", text);
    assert!(refuse::leaves_no_leader(&none_fit, "web1"));
    assert!(!refuse::leaves_no_leader(&view, "web1"));
    assert!(!refuse::leaves_no_leader(&none_fit, "web2"));
}

#[test]
fn switchover_refusal_is_temporary_if_target_is_not_yet_candidate() {
    let mut early = usual();
    early.entries.candidates.retain(|one| one.value != "web2");
    let view = seen("desk", early);
    assert!(refuse::switchover(&view, KEY, Some("web2")).is_err());
    assert!(refuse::is_temporary(&view, Some("web2")));
    assert!(!refuse::is_temporary(&view, Some("web1")), "it leads");
    assert!(!refuse::is_temporary(&view, Some("web9")), "no such host");
}

#[test]
fn draining_unknown_host_lists_known_hosts() {
    let views = [seen("desk", usual()), seen("desk", usual())];
    refuse::drain(&views, "web1").unwrap();
    let why = refuse::drain(&views, "web9").unwrap_err();
    let expected = "no host named web9 in any of these 2 groups; known hosts: web1, web2, web3, web4; to drain a \
                    host that is down or has not joined yet: consul kv put vip-elector/drain/web9";
    assert_eq!(why, expected);
}

#[test]
fn readiness_check_passes_healthy_hosts_and_explains_why_drained_or_unknown_hosts_fail() {
    let view = seen("desk", usual());
    let why = |host| refuse::why_not_ready(&view, host);
    assert_eq!((why("web1"), why("web2")), (None, None));
    assert!(why("web3").unwrap().starts_with("drained by"));
    assert_eq!(why("web9").as_deref(), Some(group::remarks::NOT_IN_GROUP));
}

#[test]
fn drain_needs_confirmation_if_only_unhealthy_hosts_remain() {
    const FAILING: i32 = -vip_core::election::candidate::DEMOTION;
    let group = |priorities: &[i32], drained: &[&str]| {
        let hosts = ["web1", "web2", "web5"].into_iter().zip(priorities);
        let mut group = usual();
        group.entries.candidates = hosts.map(|(name, rank)| candidate(name, *rank)).collect();
        group.entries.drained = drained.iter().map(|name| (*name).to_owned()).collect();
        seen("desk", group)
    };
    for (priorities, drained, host, needs_consent) in [
        (&[0, FAILING][..], &[][..], "web1", true),
        (&[0, FAILING], &[], "web2", false),
        (&[0, 0], &[], "web1", false),
        (&[FAILING, FAILING], &[], "web1", false),
        (&[0, FAILING, 0], &[], "web1", false),
        (&[0, FAILING, 0], &[], "web5", false),
        (&[0, FAILING, 0], &["web5"], "web1", true),
        (&[0, FAILING, 0], &["web1"], "web5", true),
        // With no other host at all, a different check applies (`leaves_no_leader`).
        (&[0], &[], "web1", false),
    ] {
        let view = group(priorities, drained);
        let case = format!("{priorities:?}, {drained:?} drained, drain {host}");
        assert_eq!(
            refuse::leaves_only_failing(&view, host),
            needs_consent,
            "{case}"
        );
    }
    // The healthy host must be chosen as the replacement. Concurrent drains of web1 and web5 then
    // depend on each other, and one is refused.
    assert_eq!(
        refuse::expected_successor(&group(&[0, FAILING, 0], &[]), "web1"),
        Some("web5")
    );
}
