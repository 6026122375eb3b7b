//! Tests of the probe that checks, before a takeover, whether another host still has the VIP.

use std::net::Ipv4Addr;

use super::takeover::{confirmed_for, options, others};
use super::vouching::{NUMBER, guarded, left};
use super::*;
use crate::election::candidate::Request;
use crate::election::lock::FORCED;
use crate::election::status::Occupant;

fn probing(mut bench: Bench) -> Bench {
    bench.machine.core.params.options.probes_before_adding = true;
    bench
}

fn voter() -> Bench {
    probing(direct_takeover::voter(true))
}

fn new_process() -> Bench {
    probing(Bench::standby(LeaseParams::managed(D, T)))
}

/// Completes the probe in flight after `HOLDER_ANSWER_TIME`. With `is_held`, another host replies
/// for the VIP.
fn answer(bench: &mut Bench, is_held: bool) {
    bench.probe.take().expect("a question");
    let (address, mac) = ([10, 0, 0, 9].into(), [2; 6]);
    let (sent_at, found) = (bench.now, is_held.then_some(Occupant { address, mac }));
    bench.advance(HOLDER_ANSWER_TIME);
    bench.step(Event::HolderAnswer {
        requested_at: sent_at,
        found,
    });
}

/// Returns after how many milliseconds this host tries to take the lock, or `None` if it does not
/// within 10 s. `is_held` decides, by the elapsed milliseconds, whether another host replies for
/// the VIP.
fn takes_after(bench: &mut Bench, lock: &LockRead, is_held: impl Fn(u128) -> bool) -> Option<u128> {
    let start = bench.now;
    while let passed @ ..10_000 = bench.now.since(start).as_millis() {
        if bench.has_request(Kind::TakeOver) || bench.has_request(Kind::Acquire) {
            return Some(passed);
        } else if bench.has_request(Kind::Read) {
            bench.answer_read(lock.clone());
        } else if bench.probe.is_some() {
            answer(bench, is_held(passed));
        } else {
            bench.advance(ms(1));
        }
    }
    None
}

#[test]
fn takeover_is_not_delayed_if_old_leader_releases_vip_on_time() {
    let mut bench = voter();
    assert_eq!(
        takes_after(&mut bench, &guarded(7, "theirs", NUMBER), |at| at < 800),
        Some(860)
    );
    bench.answer(Kind::TakeOver, Ok(Answer::Done));
    assert!(bench.leads());
}

#[test]
fn standby_does_not_take_over_while_previous_leader_still_answers_probes() {
    let mut bench = voter();
    assert_eq!(
        takes_after(&mut bench, &guarded(7, "theirs", NUMBER), |_| true),
        None
    );
    assert!(bench.machine.status().old_holder.is_some());
    takes_after(&mut bench, &held(8, "theirs"), |_| true);
    assert_eq!(bench.machine.status().old_holder, None);
}

#[test]
fn standby_postpones_takeover_while_vip_still_answers_probes() {
    let is_held = |at| at < 2_000 || (2_700..4_000).contains(&at);
    for (rule, expected) in [
        (None, 4_860..5_200),
        (Some(Rule::SilenceFollowsAnswer), 2_000..2_100),
    ] {
        let mut bench = voter();
        bench.break_rule(rule);
        let after = takes_after(&mut bench, &guarded(7, "theirs", NUMBER), is_held).unwrap();
        assert!(expected.contains(&after), "{after}");
    }
}

#[test]
fn newly_started_daemon_keeps_probing_vip_while_it_waits_out_lock_delay() {
    assert_eq!(
        takes_after(&mut new_process(), &abandoned(6), |_| false),
        Some(3_040)
    );
    let in_failover = |at| !(2_500..3_500).contains(&at);
    assert_eq!(
        takes_after(&mut new_process(), &abandoned(6), in_failover),
        None
    );
}

#[test]
fn vip_probe_ignores_foreign_machines_only_if_all_group_hosts_are_known() {
    for (watched, value, knows) in [(1, "web2", false), (25, "web2", true), (1, FORCED, true)] {
        let mut bench = probing(Bench::with(options(), others()));
        bench.advance(Duration::from_secs(watched));
        bench.answer_group(7, Vec::new(), None);
        bench.answer(Kind::Watch, Ok(Answer::Lock(left(8, value, None))));
        bench.answer_read(left(8, value, None));
        bench.advance(D);
        let hosts = knows.then(|| vec![Ipv4Addr::LOCALHOST.into()]);
        assert_eq!(
            bench.probe,
            Some(Action::ProbeForHolder { hosts, last: None })
        );
    }
}

#[test]
fn probe_result_from_before_process_pause_is_discarded() {
    let mut bench = new_process();
    bench.answer_read(released(6));
    bench.probe.take().expect("a question");
    let sent_at = bench.now;
    bench.now = sent_at + ms(1_000);
    bench.step(Event::HolderAnswer {
        requested_at: sent_at,
        found: None,
    });
    assert!(!bench.has_request(Kind::Acquire));
    answer(&mut bench, false);
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn host_that_receives_handover_leads_without_probing_the_vip() {
    let mut bench = voter();
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(8, "ours"))));
    bench.answer_read(held(8, "ours"));
    assert!(bench.leads() && bench.probe.is_none());
}

/// Returns a former leader whose lease has expired, and that has read that its session still holds
/// the lock.
fn lapsed() -> Bench {
    let mut bench = probing(Bench::leading(options(), others()));
    bench.advance(D);
    bench.off();
    while bench.has_request(Kind::Read) {
        bench.answer_read(held(8, "ours"));
    }
    assert!(!bench.leads());
    bench
}

#[test]
fn leader_whose_lease_expired_probes_vip_before_leading_again() {
    let mut bench = lapsed();
    answer(&mut bench, false);
    bench.answer_read(held(8, "ours"));
    assert!(bench.leads());
}

/// A slow store responds to several reads at once, in any order.
#[test]
fn responses_arriving_out_of_order_do_not_force_a_second_vip_probe() {
    for (is_first_lost, pause, leads) in
        [(false, 100, true), (true, 100, false), (false, 2100, false)]
    {
        let mut bench = probing(direct::direct_leader().0);
        bench.advance(bench.lease().left(bench.now));
        bench.off();
        while bench.has_request(Kind::Read) {
            bench.answer_read(held(10, "ours"));
        }
        answer(&mut bench, false);
        let first = bench.remove(Kind::Read).unwrap();
        bench.now = bench.now + ms(pause);
        bench.advance(ms(1));
        if is_first_lost {
            let result = Err(failure(FailureKind::Unavailable));
            bench.step(Event::Completed { op: first, result });
        }
        bench.answer_read(held(10, "ours"));
        assert_eq!(bench.leads(), leads);
    }
}

#[test]
fn lock_is_released_without_successor_on_shutdown_if_another_machine_has_the_vip() {
    let mut bench = lapsed();
    answer(&mut bench, true);
    assert!(!bench.has_request(Kind::Read));
    bench.step(Event::Stop);
    assert!(bench.has_request(Kind::Release));
}

#[test]
fn leader_releases_lock_without_choosing_successor_if_another_machine_has_the_vip() {
    let mut bench = Bench::leading(options(), others());
    bench.report(
        false,
        Some(Blocker::Refused("another machine answers".into())),
    );
    bench.off();
    assert!(bench.has_request(Kind::Release));
}

#[test]
fn leader_releases_lock_without_handover_if_another_program_added_the_vip() {
    type Reason = fn(&mut Bench);
    let reasons: [(&str, Reason); 7] = [
        ("stop", |bench| bench.step(Event::Stop)),
        ("illness", |bench| {
            bench.step(Event::Health(Health::Bad("dead".into())));
        }),
        ("drain", |bench| {
            bench.answer_drained(12, others(), &["web1"])
        }),
        ("switchover", |bench| {
            let (index, to) = (12, Some("web2".into()));
            bench.answer_group(12, others(), Some(Request { index, to }));
        }),
        ("preemption", |bench| confirmed_for(bench, 610)),
        ("no carrier", Bench::blocked),
        ("the address itself", |bench| {
            bench.report(false, Some(Blocker::Foreign));
        }),
    ];
    for (name, resign) in reasons {
        for (is_bypassed, request) in [(false, Kind::HandOver), (true, Kind::Release)] {
            let preempt_after = Some(ms(300));
            let mut bench = Bench::leading(
                Options {
                    preempt_after,
                    ..options()
                },
                others(),
            );
            confirmed_for(&mut bench, 400);
            resign(&mut bench);
            bench.step(Event::Vip(VipReport {
                version: bench.machine.desired_vip_state().unwrap().version,
                held: false,
                is_fenced: false,
                is_bypassed,
                blocker: None,
            }));
            assert!(bench.has_request(request), "{name}: no {request:?}");
        }
    }
}

#[test]
fn status_stops_naming_conflicting_machine_once_probing_has_stopped() {
    let mut bench = new_process();
    takes_after(&mut bench, &abandoned(6), |_| true);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    bench.advance(T);
    assert_eq!(bench.machine.status().old_holder, None);
}
