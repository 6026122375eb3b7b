//! Tests of `before-leader` and `before-standby`.

use super::pause::{paused, show};
use super::takeover::{confirmed_for, options, others, successor};
use super::*;
use crate::election::candidate::Request;
use crate::election::hook::{ConfiguredHooks, Hook};
use crate::election::peer::Reachability;

fn with_hooks() -> Options {
    Options {
        hooks: ConfiguredHooks {
            before_leader: true,
            before_standby: true,
        },
        ..options()
    }
}

/// Returns a new leader whose `before-leader` is running.
fn promoting() -> Bench {
    let mut bench = Bench::with(with_hooks(), others());
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(7))));
    assert!(bench.hooks.is_empty());
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    bench
}

fn serving() -> Bench {
    let mut bench = promoting();
    end(&mut bench, Hook::BeforeLeader, true);
    bench.on();
    confirmed_for(&mut bench, 500);
    bench
}

/// Ends the hook that was started last, which must be `expected` and the only one.
fn end(bench: &mut Bench, expected: Hook, succeeds: bool) {
    let started = core::mem::take(&mut bench.hooks);
    let ([Action::RunHook { op, hook }] | [Action::RunHook { op, hook }, Action::KillHook]) =
        started[..]
    else {
        panic!("{started:?}");
    };
    assert_eq!(
        (hook, bench.machine.status().hook),
        (expected, Some(expected))
    );
    let result = succeeds.then_some(()).ok_or_else(|| "exit status 1".into());
    bench.step(Event::HookEnded { op, result });
}

fn wants_vip(bench: &Bench) -> bool {
    let target = bench.machine.desired_vip_state().unwrap().target;
    matches!(target, VipTarget::HeldUntil(_))
}

fn request_switchover(bench: &mut Bench) {
    let to = Some("web2".into());
    bench.answer_group(20, others(), Some(Request { index: 20, to }));
}

#[test]
fn leader_extends_lease_without_vip_until_before_leader_succeeds() {
    let mut bench = promoting();
    confirmed_for(&mut bench, 10_000);
    assert!(bench.leads() && !wants_vip(&bench));
    end(&mut bench, Hook::BeforeLeader, true);
    assert!(wants_vip(&bench));
    bench.on();
    bench.off();
    assert!(wants_vip(&bench) && bench.hooks.is_empty());
}

#[test]
fn hook_is_killed_at_lease_end_and_its_late_success_does_not_count() {
    let mut bench = promoting();
    bench.advance(D);
    assert_eq!(bench.hooks.last(), Some(&Action::KillHook));
    while !bench.leads() {
        bench.answer_read(held(9, "ours"));
    }
    end(&mut bench, Hook::BeforeLeader, true);
    assert!(!wants_vip(&bench));
    end(&mut bench, Hook::BeforeLeader, true);
    assert!(wants_vip(&bench));
}

#[test]
fn failed_before_leader_is_undone_and_lock_is_released() {
    let mut bench = promoting();
    end(&mut bench, Hook::BeforeLeader, false);
    end(&mut bench, Hook::BeforeStandby, false);
    assert!(bench.has_request(Kind::Release));
    let blocker = Blocker::HookFailed("exit status 1".into());
    let reason = bench.machine.status().step_down_reason;
    assert_eq!(reason, Some(StepDownReason::Blocked(blocker)));
}

#[test]
fn switchover_removes_vip_then_runs_before_standby_then_hands_over() {
    let mut bench = serving();
    request_switchover(&mut bench);
    assert!(!wants_vip(&bench) && bench.hooks.is_empty());
    bench.off();
    confirmed_for(&mut bench, 10_000);
    assert!(bench.leads() && !bench.has_request(Kind::DropSwitchover));
    end(&mut bench, Hook::BeforeStandby, true);
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn failed_before_standby_cancels_switchover_and_reruns_before_leader() {
    let mut bench = serving();
    request_switchover(&mut bench);
    bench.off();
    end(&mut bench, Hook::BeforeStandby, false);
    let refused = bench.machine.status().refused_move;
    assert_eq!(refused, Some(StepDownReason::Switchover("web2".into())));
    assert!(bench.has_request(Kind::DropSwitchover) && !wants_vip(&bench));
    end(&mut bench, Hook::BeforeLeader, true);
    assert!(wants_vip(&bench));
}

#[test]
fn switchover_is_cancelled_if_its_target_has_left_during_before_standby() {
    let mut bench = serving();
    request_switchover(&mut bench);
    bench.off();
    let mut rest = others();
    rest.retain(|candidate| candidate.value != "web2");
    let mut read = fixtures::group_read(rest);
    read.index = 21;
    show(&mut bench, read);
    end(&mut bench, Hook::BeforeStandby, true);
    end(&mut bench, Hook::BeforeLeader, true);
    assert!(wants_vip(&bench));
}

#[test]
fn cancelled_drain_is_retried_after_growing_delay() {
    let mut bench = serving();
    bench.answer_drained(20, others(), &["web1"]);
    for delay in [10_000, 20_000] {
        bench.off();
        end(&mut bench, Hook::BeforeStandby, false);
        end(&mut bench, Hook::BeforeLeader, true);
        bench.on();
        confirmed_for(&mut bench, delay - 100);
        assert!(wants_vip(&bench));
        confirmed_for(&mut bench, 200);
        assert!(!wants_vip(&bench));
    }
}

#[test]
fn stop_and_failed_check_run_before_standby_once_and_ignore_its_failure() {
    for is_switching_over in [false, true] {
        for event in [Event::Stop, Event::Health(Health::Bad("down".into()))] {
            let mut bench = serving();
            if is_switching_over {
                request_switchover(&mut bench);
            }
            bench.step(event);
            bench.off();
            assert_eq!(successor(&bench), None);
            end(&mut bench, Hook::BeforeStandby, false);
            assert!(successor(&bench).is_some() && bench.hooks.is_empty());
        }
    }
}

#[test]
fn stop_kills_before_leader_but_switchover_waits_for_it() {
    let mut bench = promoting();
    confirmed_for(&mut bench, 500);
    request_switchover(&mut bench);
    assert_eq!(bench.hooks.len(), 1);
    assert!(!bench.has_request(Kind::DropSwitchover));
    bench.step(Event::Stop);
    assert_eq!(bench.hooks.last(), Some(&Action::KillHook));
    end(&mut bench, Hook::BeforeLeader, false);
    end(&mut bench, Hook::BeforeStandby, true);
    assert!(!bench.leads());
}

#[test]
fn leader_whose_vip_cannot_be_removed_stops_waiting_for_hook() {
    let mut bench = serving();
    bench.step(Event::Stop);
    confirmed_for(&mut bench, 3_100);
    assert!(!bench.leads() && bench.hooks.is_empty());
    assert!(successor(&bench).is_none() && !bench.has_request(Kind::Release));
}

#[test]
fn restarted_leader_runs_before_leader_only_if_vip_is_gone() {
    for is_held in [true, false] {
        let mut bench = Bench::of(Params {
            options: with_hooks(),
            previous_session: adoptable(),
            ..params(LeaseParams::managed(D, T))
        });
        bench.answer(
            Kind::FindSession,
            Ok(Answer::Found(Some(SessionId::new("ours")))),
        );
        bench.answer_read(held(9, "ours"));
        assert_eq!(
            bench.machine.desired_vip_state().unwrap().target,
            VipTarget::Kept
        );
        bench.report(is_held, None);
        bench.report(is_held, None);
        assert_eq!(
            (wants_vip(&bench), bench.hooks.is_empty()),
            (is_held, is_held)
        );
    }
}

#[test]
fn hooks_added_by_reload_leave_vip_up_and_run_at_next_change_of_role() {
    let mut bench = Bench::with(options(), others()).elected();
    bench.on();
    let added = Observation::Hooks(with_hooks().hooks);
    bench.machine.observe(added);
    confirmed_for(&mut bench, 500);
    assert!(wants_vip(&bench) && bench.hooks.is_empty());
    request_switchover(&mut bench);
    bench.off();
    let reason = StepDownReason::Switchover("web2".into());
    assert_eq!(bench.machine.pending_step_down(), Some(&reason));
    end(&mut bench, Hook::BeforeStandby, true);
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn hook_removed_by_reload_no_longer_delays_switchover() {
    let mut bench = serving();
    let removed = Observation::Hooks(ConfiguredHooks::default());
    bench.machine.observe(removed);
    request_switchover(&mut bench);
    bench.off();
    assert!(successor(&bench).is_some() && bench.hooks.is_empty());
}

#[test]
fn switchover_is_cancelled_if_preferred_check_of_target_fails_during_before_standby() {
    let mut bench = serving();
    request_switchover(&mut bench);
    bench.off();
    let mut candidates = others();
    candidates[1].priority = -10_000;
    let to = Some("web2".into());
    bench.answer_group(21, candidates, Some(Request { index: 20, to }));
    end(&mut bench, Hook::BeforeStandby, true);
    assert!(bench.leads() && successor(&bench).is_none());
    end(&mut bench, Hook::BeforeLeader, true);
    assert!(wants_vip(&bench));
}

#[test]
fn pause_stays_with_old_leader_until_successors_before_leader_succeeds() {
    let mut bench = promoting();
    show(&mut bench, paused(20, Some("web2")));
    assert!(!bench.has_request(Kind::RecordPausedLeader));
    end(&mut bench, Hook::BeforeLeader, true);
    assert!(bench.has_request(Kind::RecordPausedLeader));
}

#[test]
fn first_paused_leader_records_itself_during_before_leader() {
    let mut bench = promoting();
    show(&mut bench, paused(20, None));
    assert!(bench.has_request(Kind::RecordPausedLeader));
}

#[test]
fn unhealthy_paused_leader_switches_over_although_before_standby_fails() {
    let mut bench = serving();
    let mut read = paused(20, Some("web1"));
    show(&mut bench, read.clone());
    bench.step(Event::Health(Health::Bad("down".into())));
    let to = Some("web2".into());
    (read.index, read.request) = (21, Some(Request { index: 21, to }));
    show(&mut bench, read);
    bench.off();
    end(&mut bench, Hook::BeforeStandby, false);
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn short_silence_during_before_standby_is_not_taken_for_unreachable_vip() {
    for (options, silence, came_unanswered) in [
        (with_hooks(), 5_000, false),
        (with_hooks(), 9_000, true),
        (options(), 5_000, true),
    ] {
        let mut bench = Bench::with(options, others());
        bench.step(Event::Reachability {
            leader: SessionId::new("theirs"),
            found: Some(Reachability::SilentSince(bench.now.before(ms(silence)))),
            is_isolated: false,
            is_missed: true,
            is_lost: false,
        });
        let status = bench.elected().machine.status();
        assert_eq!(status.came_unanswered, came_unanswered);
    }
}
