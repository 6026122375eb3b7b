//! Tests of edge cases of a host that an operator has drained.

use super::takeover::{candidate, options, others, ours, successor};
use super::*;
use crate::election::candidate::Request;

/// Returns a healthy host that sees a released lock, but has not read yet whether it is drained.
fn before_first_read() -> Bench {
    let mut bench = Bench::of(Params {
        options: options(),
        ..params(LeaseParams::managed(D, T))
    });
    bench.off();
    bench.answer_read(released(5));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    bench.answer_read(released(5));
    bench
}

#[test]
fn drained_leader_hands_over_and_reports_reason() {
    let mut bench = Bench::leading(options(), others());
    bench.advance(ms(200));
    bench.answer_drained(8, others(), &["web1"]);
    assert!(!bench.leads());
    let status = bench.machine.status();
    assert_eq!(status.step_down_reason, Some(StepDownReason::Drained));
    assert_eq!(status.step_down_reason.unwrap().to_string(), "drained");
    assert!(status.drained);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
}

/// Returns the only candidate of a group, after it has released the lock because of a drain and has
/// created a new session.
fn drained_alone() -> Bench {
    let mut bench = Bench::leading(options(), vec![ours()]);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench.advance(ms(200));
    bench.answer_drained(8, vec![ours()], &["web1"]);
    bench.off();
    bench.answer(Kind::Release, Ok(Answer::Done));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(released(20));
    bench
}

#[test]
fn drained_leader_releases_lock_even_without_standby() {
    let mut bench = drained_alone();
    bench.answer_drained(21, vec![], &["web1"]);
    bench.advance(Duration::from_secs(60));
    assert!(!bench.has_request(Kind::Acquire) && !bench.has_request(Kind::RegisterCandidate));
    bench.answer_drained(22, vec![], &[]);
    assert!(
        bench.has_request(Kind::Acquire) && bench.has_request(Kind::RegisterCandidate),
        "resumed"
    );
    assert!(!bench.machine.status().drained);
}

#[test]
fn host_without_competitors_acquires_lock_as_soon_as_it_is_no_longer_drained() {
    let mut bench = drained_alone();
    bench.answer_drained(21, vec![], &[]);
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn drained_standby_withdraws_candidacy_until_resumed() {
    let mut bench = Bench::with(options(), vec![]);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench.advance(ms(200));
    bench.answer_drained(7, others(), &["web1"]);
    bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
    let status = bench.machine.status();
    assert_eq!(status.health, Health::Bad("drained".into()));
    assert!(status.drained && !status.candidate);
    bench.advance(ms(200));
    bench.answer_drained(9, others(), &[]);
    assert!(bench.has_request(Kind::RegisterCandidate));
}

#[test]
fn host_checks_whether_it_is_drained_before_acquiring_free_lock() {
    let mut bench = before_first_read();
    assert!(bench.has_request(Call::WatchGroup { index: 0 }));
    bench.advance(ms(500));
    assert!(!bench.has_request(Kind::Acquire) && !bench.has_request(Kind::RegisterCandidate));
    assert_eq!(bench.machine.status().health, Health::Unknown);
    let mut drained = before_first_read();
    drained.answer_drained(6, vec![], &["web1"]);
    drained.advance(Duration::from_secs(60));
    assert!(!drained.has_request(Kind::Acquire) && !drained.has_request(Kind::RegisterCandidate));
    bench.answer_drained(6, vec![], &["web2"]);
    assert!(bench.has_request(Kind::Acquire) && bench.has_request(Kind::RegisterCandidate));
}

#[test]
fn host_rechecks_whether_it_is_drained_after_creating_new_session() {
    let mut bench = Bench::leading(options(), others());
    bench.step(Event::Health(Health::Bad("no answer".into())));
    bench.off();
    bench.answer(Kind::HandOver, Ok(Answer::Done));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.step(Event::Health(Health::Good));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(released(20));
    bench.advance(Duration::from_secs(5));
    assert!(
        !bench.has_request(Kind::Acquire),
        "drained meanwhile, for all it knows"
    );
    bench.answer_drained(21, vec![], &[]);
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn host_acquires_lock_after_three_failed_attempts_to_check_whether_it_is_drained() {
    let mut bench = before_first_read();
    for tries in 1..=3 {
        assert!(!bench.has_request(Kind::Acquire), "before try {tries}");
        while !bench.has_request(Kind::WatchGroup) {
            bench.advance(ms(100));
        }
        bench.answer(Kind::WatchGroup, Err(failure(FailureKind::Unavailable)));
    }
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn host_assumes_it_is_not_drained_if_store_denies_reading_the_drain_state() {
    let mut bench = before_first_read();
    bench.answer(Kind::WatchGroup, Err(failure(FailureKind::Denied)));
    assert!(bench.has_request(Kind::Acquire));
    assert!(!bench.machine.status().drained);
}

#[test]
fn restarted_leader_keeps_leading_until_it_learns_that_it_is_drained() {
    let mut bench = Bench::of(Params {
        options: options(),
        previous_session: adoptable(),
        ..params(LeaseParams::managed(D, T))
    });
    bench.on();
    bench.answer(
        Kind::FindSession,
        Ok(Answer::Found(Some(SessionId::new("ours")))),
    );
    bench.answer_read(held(9, "ours"));
    assert!(bench.leads());
    bench.answer_drained(10, others(), &["web1"]);
    assert_eq!(
        bench.machine.status().step_down_reason,
        Some(StepDownReason::Drained)
    );
}

#[test]
fn drained_candidate_gets_no_handover_and_does_not_preempt() {
    let drained = ["web3"];
    let mut bench = Bench::leading(options(), others());
    bench.advance(ms(200));
    bench.answer_drained(8, others(), &drained);
    bench.step(Event::Stop);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web2"));

    let preempting = Options {
        preempt_after: Some(ms(300)),
        ..options()
    };
    let mut bench = Bench::leading(preempting, others());
    bench.advance(ms(200));
    bench.answer_drained(8, others(), &drained);
    super::takeover::confirmed_for(&mut bench, 2000);
    assert!(bench.leads(), "the better one is drained");
}

#[test]
fn switchover_to_drained_host_is_refused_with_reason() {
    let mut bench = Bench::leading(options(), others());
    bench.advance(ms(1200));
    bench.answer_read(held(30, "ours"));
    let request = Request {
        index: 33,
        to: Some("web3".to_owned()),
    };
    let read = crate::election::candidate::GroupRead {
        index: 34,
        candidates: vec![ours(), candidate("web2", 0)],
        request: Some(request),
        drained: vec!["web3".to_owned()],
        witnesses: Vec::new(),
        versions: Vec::new(),
        reports: Vec::new(),
        vip_keys: Default::default(),
        pause: Default::default(),
        known: Vec::new(),
        members: Vec::new(),
        vips: Default::default(),
        voters: None,
    };
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    assert!(bench.leads());
    let refused = bench.machine.status().refused_request;
    assert_eq!(refused.as_deref(), Some("web3 is drained"));
}
