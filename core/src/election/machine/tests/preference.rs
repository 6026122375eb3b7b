//! Tests of a health check in `prefer` mode, whose failure only lowers a host's priority.

use super::takeover::{candidate, confirmed_for, options, ours, successor};
use super::*;
use crate::election::candidate::{Candidate, DEMOTION, Request};

fn fail(bench: &mut Bench) {
    bench.step(Event::Health(Health::Failing {
        reason: "disk full".into(),
        interval: None,
    }));
}

fn with_peer(priority: i32) -> Vec<Candidate> {
    vec![ours(), candidate("web2", priority)]
}

fn preempting() -> Options {
    Options {
        preempt_after: Some(ms(2_000)),
        ..options()
    }
}

#[test]
fn unhealthy_host_lowers_its_priority_again_if_a_late_write_restores_the_old_value() {
    let mut bench = Bench::with(options(), vec![]);
    fail(&mut bench);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench.answer(Kind::RegisterDemoted, Ok(Answer::Done));
    assert!(bench.machine.status().candidate && !bench.has_request(Kind::RegisterDemoted));
    bench.advance(ms(500));
    bench.answer_group(20, vec![ours()], None);
    bench.answer(Kind::RegisterDemoted, Ok(Answer::Done));
    bench.step(Event::Health(Health::Good));
    assert!(bench.has_request(Kind::RegisterCandidate));
}

#[test]
fn leader_with_failing_check_hands_over_only_to_standby_whose_check_passes() {
    for options in [options(), preempting()] {
        let mut bench = Bench::leading(options, with_peer(1000 - DEMOTION));
        fail(&mut bench);
        confirmed_for(&mut bench, 3_000);
        assert!(bench.leads());
        bench.answer_group(20, with_peer(-1000), None);
        confirmed_for(&mut bench, 1_900);
        assert!(bench.leads(), "its own check may be about to pass, too");
        confirmed_for(&mut bench, 500);
        bench.off();
        assert_eq!(successor(&bench).as_deref(), Some("web2"));
        assert_eq!(
            bench.machine.status().step_down_reason,
            Some(StepDownReason::Unhealthy("disk full".into()))
        );
    }
}

#[test]
fn preempt_delay_starts_when_check_passes_again() {
    let mut bench = Bench::leading(preempting(), with_peer(5 - DEMOTION));
    confirmed_for(&mut bench, 3_000);
    bench.answer_group(20, with_peer(5), None);
    confirmed_for(&mut bench, 1_900);
    assert!(bench.leads());
    confirmed_for(&mut bench, 200);
    assert!(!bench.leads());
}

#[test]
fn healthy_leader_refuses_switchover_to_host_with_failing_check() {
    for fails in [false, true] {
        let mut bench = Bench::leading(options(), with_peer(-DEMOTION));
        confirmed_for(&mut bench, 1_000);
        if fails {
            fail(&mut bench);
        }
        bench.answer_group(
            20,
            with_peer(-DEMOTION),
            Some(Request {
                index: 20,
                to: None,
            }),
        );
        assert_eq!(
            (bench.leads(), bench.has_request(Kind::DropSwitchover)),
            (!fails, !fails)
        );
    }
}

#[test]
fn host_with_failing_check_lets_healthy_hosts_acquire_free_lock_first() {
    let mut bench = Bench::with(options(), with_peer(-1000));
    fail(&mut bench);
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(7))));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(30));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn check_failing_slightly_later_on_standby_does_not_move_vip() {
    let mut bench = Bench::leading(options(), with_peer(0));
    confirmed_for(&mut bench, 3_000);
    fail(&mut bench);
    confirmed_for(&mut bench, 1_500);
    assert!(bench.leads());
    bench.answer_group(20, with_peer(-DEMOTION), None);
    confirmed_for(&mut bench, 3_000);
    assert!(bench.leads());
}

#[test]
fn past_outage_does_not_delay_handover_if_check_interval_is_unknown() {
    let mut bench = Bench::leading(options(), with_peer(-DEMOTION));
    let previous = candidate("web2", -DEMOTION);
    let group = &mut bench.machine.core.group;
    group.record_leader_health(&previous.session, "web1");
    let failing = Candidate {
        priority: -DEMOTION,
        ..ours()
    };
    bench.answer_group(20, vec![failing, previous], None);
    confirmed_for(&mut bench, 500);
    bench.answer_group(21, with_peer(0), None);
    fail(&mut bench);
    confirmed_for(&mut bench, 2_500);
    assert!(!bench.leads());
}
