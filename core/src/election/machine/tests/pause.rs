//! Tests of a group that an operator has paused.

use super::takeover::{confirmed_for, options, others, successor};
use super::*;
use crate::election::candidate::{GroupRead, Request};
use crate::election::cause::Cause;
use crate::election::explanation::Explanation;
use crate::election::pause::{Pause, PausedLeader};

/// Returns a read of a paused group whose pause's key names `leader`.
pub(super) fn paused(index: u64, leader: Option<&str>) -> GroupRead {
    let mut read = fixtures::group_read(others());
    read.index = index;
    read.pause.current = Some(Pause {
        index,
        leader: leader.map(|value| PausedLeader {
            value: value.into(),
            is_drained: false,
        }),
        content: Arc::default(),
    });
    read
}

pub(super) fn show(bench: &mut Bench, read: GroupRead) {
    if !bench.has_request(Kind::WatchGroup) {
        bench.advance(ms(200));
    }
    // A restarted watch leaves its abandoned request in flight, so answer all of them.
    while let Some(op) = bench.remove(Kind::WatchGroup) {
        let result = Ok(Answer::Group(read.clone()));
        bench.step(Event::Completed { op, result });
    }
}

fn ill() -> Event {
    Event::Health(Health::Bad("down".into()))
}

fn paused_leader(recorded: Option<&str>) -> Bench {
    let mut bench = Bench::leading(options(), others());
    confirmed_for(&mut bench, 500);
    show(&mut bench, paused(20, recorded));
    bench
}

/// Returns a standby of a paused group that has just seen the lock released.
fn sees_release(recorded: &str) -> Bench {
    let mut bench = Bench::with(options(), others());
    show(&mut bench, paused(7, Some(recorded)));
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(8))));
    bench
}

#[test]
fn leader_records_itself_in_pause_until_key_names_it() {
    let mut bench = paused_leader(Some("web2"));
    bench.answer(
        Kind::RecordPausedLeader,
        Err(failure(FailureKind::Unavailable)),
    );
    confirmed_for(&mut bench, 1100);
    bench.answer(Kind::RecordPausedLeader, Ok(Answer::Done));
    show(&mut bench, paused(21, Some("web1")));
    confirmed_for(&mut bench, 2000);
    assert!(!bench.has_request(Kind::RecordPausedLeader));
}

#[test]
fn unhealthy_leader_keeps_vip_until_pause_ends() {
    let mut bench = paused_leader(Some("web1"));
    bench.step(ill());
    confirmed_for(&mut bench, 2000);
    assert!(bench.leads());
    bench.answer_group(21, others(), None);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
}

#[test]
fn paused_leader_is_not_preempted() {
    let options = Options {
        preempt_after: Some(ms(1000)),
        ..options()
    };
    let mut bench = Bench::leading(options, others());
    show(&mut bench, paused(20, Some("web1")));
    confirmed_for(&mut bench, 5000);
    assert!(bench.leads());
    bench.answer_group(21, others(), None);
    assert!(!bench.leads());
}

#[test]
fn unhealthy_paused_leader_hands_over_for_switchover_or_drain() {
    let request = Some(Request {
        index: 21,
        to: Some("web2".into()),
    });
    let base = || paused(21, Some("web1"));
    let drained = vec!["web1".into()];
    for (read, to) in [
        (GroupRead { request, ..base() }, "web2"),
        (GroupRead { drained, ..base() }, "web3"),
    ] {
        let mut bench = paused_leader(Some("web1"));
        bench.step(ill());
        show(&mut bench, read);
        bench.off();
        assert_eq!(successor(&bench).as_deref(), Some(to));
    }
}

#[test]
fn stopping_paused_leader_releases_lock_only_if_pause_names_it() {
    for (recorded, next) in [(Some("web1"), Kind::Release), (None, Kind::DestroySession)] {
        let mut bench = paused_leader(recorded);
        bench.step(Event::Stop);
        bench.off();
        assert!(bench.has_request(next), "{:?}", bench.in_flight);
        assert_eq!(successor(&bench), None);
    }
}

#[test]
fn standby_takes_free_lock_in_pause_only_if_operator_moves_vip() {
    let request = |index, to: &str| {
        Some(Request {
            index,
            to: Some(to.into()),
        })
    };
    let base = || paused(9, Some("web2"));
    let mut says_drained = base();
    let recorded = says_drained.pause.current.as_mut().unwrap().leader.as_mut();
    recorded.unwrap().is_drained = true;
    for (read, takes) in [
        (base(), false),
        (
            GroupRead {
                request: request(10, "web1"),
                ..base()
            },
            true,
        ),
        (
            GroupRead {
                request: request(10, "web3"),
                ..base()
            },
            false,
        ),
        (
            GroupRead {
                request: request(8, "web1"),
                ..base()
            },
            false,
        ),
        (
            GroupRead {
                drained: vec!["web2".into()],
                ..base()
            },
            true,
        ),
        (says_drained, true),
        (paused(9, None), true),
    ] {
        let mut bench = sees_release("web2");
        show(&mut bench, read.clone());
        bench.advance(ms(3000));
        assert_eq!(bench.has_request(Kind::Acquire), takes, "{read:?}");
    }
}

#[test]
fn paused_leader_rereads_pause_before_it_takes_released_lock() {
    for (recorded, takes) in [("web1", true), ("web2", false)] {
        let mut bench = sees_release("web1");
        bench.step(ill());
        assert!(!bench.has_request(Kind::Acquire));
        show(&mut bench, paused(9, Some(recorded)));
        assert_eq!(bench.has_request(Kind::Acquire), takes);
    }
}

#[test]
fn paused_leader_takes_lock_that_it_abandoned_while_leaving() {
    let mut bench = Bench::with(options(), others());
    show(&mut bench, paused(7, Some("web1")));
    let mut read = released(8);
    read.state = LockState::Abandoned {
        index: 8,
        value: "web1 (leaving)".into(),
        list: None,
    };
    bench.answer(Kind::Watch, Ok(Answer::Lock(read.clone())));
    bench.answer_read(read);
    let pause = bench.machine.status().pause.unwrap();
    assert_eq!(pause.reserved_for.as_deref(), Some("web1"));
}

#[test]
fn pause_outlasts_denied_read_and_ends_with_next_successful_one() {
    let mut bench = paused_leader(Some("web1"));
    confirmed_for(&mut bench, 200);
    bench.answer(Kind::WatchGroup, Err(failure(FailureKind::Denied)));
    bench.step(ill());
    confirmed_for(&mut bench, 1000);
    assert!(bench.leads());
    bench.answer_group(21, others(), None);
    assert!(!bench.leads());
}

#[test]
fn unhealthy_paused_leader_hands_over_for_drain_of_all_groups() {
    let mut bench = paused_leader(Some("web1"));
    let reason = Explanation::from("down").with(Cause::HostDrained);
    bench.step(Event::Health(Health::Bad(reason)));
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
}

#[test]
fn host_drained_in_all_groups_says_so_in_pause() {
    let mut bench = sees_release("web1");
    bench.step(Event::Health(Health::Drained));
    assert!(bench.in_flight.iter().any(|(_, call)| matches!(
        call,
        Call::Change(Change::RecordPausedLeader { leader, session: None, .. }) if leader.is_drained
    )));
}

#[test]
fn unhealthy_paused_leader_lowers_its_priority() {
    let is_demoting = |bench: &Bench| {
        let mut calls = bench.in_flight.iter();
        calls.any(|(_, call)| matches!(call, Call::Change(Change::RegisterDemoted(..))))
    };
    let mut bench = paused_leader(Some("web1"));
    while let Some(op) = bench.remove(Kind::RegisterCandidate) {
        let result = Ok(Answer::Done);
        bench.step(Event::Completed { op, result });
    }
    assert!(!is_demoting(&bench));
    bench.step(ill());
    assert!(is_demoting(&bench), "{:?}", bench.in_flight);
}

#[test]
fn restarted_unhealthy_leader_keeps_vip_until_it_has_read_whether_group_is_paused() {
    for (read, stays) in [
        (paused(20, Some("web1")), true),
        (fixtures::group_read(others()), false),
    ] {
        let mut bench = Bench::of(Params {
            previous_session: adoptable(),
            options: Options {
                may_be_paused: true,
                health: Health::Bad("down".into()),
                ..options()
            },
            ..params(LeaseParams::managed(D, T))
        });
        bench.on();
        let found = Answer::Found(Some(SessionId::new("ours")));
        bench.answer(Kind::FindSession, Ok(found));
        bench.answer_read(held(9, "ours"));
        assert!(bench.leads());
        show(&mut bench, read);
        assert_eq!(bench.leads(), stays);
    }
}
