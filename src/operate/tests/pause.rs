//! Tests of what `pause` and `unpause` check, and of other commands during a pause.

use serde_json::{Value, json};
use vip_core::election::candidate::{DEMOTION, KnownHost};
use vip_core::election::pause::{Pause, PausedLeader};

use super::*;
use crate::operate::group::balance;
use crate::operate::pause::checks::{Support, after_unpause, doubtful_hosts};
use crate::status::verdict::drift::Settings;

/// Returns a group that is paused on its leader web1, and has the standby web2.
fn paused() -> GroupData {
    let mut data = usual();
    edit(&mut data.services).pop();
    data.entries.pause.current = Some(Pause {
        index: 45,
        leader: Some(PausedLeader {
            value: "web1".to_owned(),
            is_drained: false,
        }),
        content: Arc::default(),
    });
    data
}

fn report(data: &mut GroupData, host: &str, report: &Value) {
    let content = report.to_string().into_bytes();
    data.entries.reports.push((host.to_owned(), content.into()));
}

fn without_leader() -> GroupData {
    let mut data = paused();
    data.lock = lock(None, "", LOCK_FLAG);
    data.entries.candidates.remove(0);
    data
}

#[test]
fn hosts_without_proof_that_they_respect_a_pause_are_found() {
    let doubts = |change: &dyn Fn(&mut GroupData)| {
        let mut data = paused();
        change(&mut data);
        let doubts = doubtful_hosts(&seen("desk", data.clone()), &data.entries, 0);
        Vec::from_iter(doubts.into_iter().map(|(_, support)| support))
    };
    assert_eq!(doubts(&|_| ()), []);
    let old = |data: &mut GroupData| data.entries.pause.ignored_by.push("web2".to_owned());
    assert_eq!(doubts(&old), [Support::TooOld]);
    assert_eq!(
        doubts(&|data| drop(data.entries.candidates.pop())),
        [Support::Unregistered]
    );
    let unfit = |data: &mut GroupData| {
        data.entries.candidates.pop();
        report(
            data,
            "web2",
            &json!({"at": 0, "not-leading": {"why": "ill"}}),
        );
    };
    assert_eq!(doubts(&unfit), []);
    for (settings, expected) in [
        (json!({"respects-pause": true}), &[][..]),
        (json!({}), &[Support::WasTooOld]),
        (json!(null), &[Support::Unknown]),
    ] {
        let off = |data: &mut GroupData| {
            let (value, index) = ("web5".to_owned(), 1);
            data.entries.known.push(KnownHost { value, index });
            report(data, "web5", &json!({ "settings": settings }));
        };
        assert_eq!(doubts(&off), expected);
    }
}

#[test]
fn unpause_predicts_whether_vip_would_move_or_go_down() {
    let effect = |data: GroupData| {
        let view = seen("desk", data.clone());
        after_unpause(&view, &data.entries, &Settings::default()).unwrap_or_default()
    };
    assert_eq!(effect(paused()), "");
    assert!(effect(without_leader()).contains("move to web2, because web1 does not lead"));
    for (host, option, moves) in [
        ("web1", "preempts", true),
        ("web2", "preempts", false),
        ("web2", "reclaims", true),
    ] {
        let mut data = paused();
        report(&mut data, host, &json!({"settings": {option: true}}));
        assert_eq!(
            effect(data).contains("higher priority"),
            moves,
            "{host} {option}"
        );
    }
    let mut ill = paused();
    ill.entries.candidates[0].priority -= DEMOTION;
    assert!(effect(ill.clone()).contains("move to web2, because web1 is not healthy"));
    ill.entries.candidates.pop();
    assert!(effect(ill.clone()).contains("go down"));
    report(
        &mut ill,
        "web1",
        &json!({"settings": {"only-prefers": true}}),
    );
    assert_eq!(effect(ill), "");
}

#[test]
fn switchover_without_leader_is_possible_only_in_a_pause() {
    let check = |data, to| refuse::switchover(&seen("desk", data), KEY, to).is_ok();
    assert!(check(without_leader(), Some("web2")) && check(without_leader(), None));
    assert!(!check(without_leader(), Some("web1")));
    let mut unpaused = without_leader();
    unpaused.entries.pause.current = None;
    assert!(!check(unpaused, Some("web2")));
}

#[test]
fn rebalance_moves_no_paused_group() {
    let moves = |data: fn() -> GroupData| {
        let views = ["a", "b"].map(|group| GroupView {
            group: group.to_owned(),
            ..seen("desk", data())
        });
        balance::moves(&views).len()
    };
    assert_eq!((moves(usual), moves(paused)), (1, 0));
}

#[test]
fn paused_leader_that_has_left_no_other_key_can_be_drained() {
    let mut data = without_leader();
    edit(&mut data.sessions).remove(0);
    edit(&mut data.services).remove(0);
    let view = seen("desk", data);
    assert_eq!(view.host("web1").unwrap().role, HostRole::Missing);
    assert_eq!(refuse::drain(&[view], "web1"), Ok(()));
}

#[test]
fn drain_is_risky_only_if_before_leader_is_broken_on_every_standby() {
    for (is_broken, host, is_risky) in [
        (true, "web1", true),
        (false, "web1", false),
        (true, "web2", false),
    ] {
        let mut view = seen("desk", paused());
        view.hooks
            .entry("web2".to_owned())
            .or_default()
            .cannot_take_over = is_broken;
        assert_eq!(refuse::leaves_only_broken_hooks(&view, host), is_risky);
    }
}
