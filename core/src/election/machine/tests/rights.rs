//! Tests of a token that loses its rights and gets them back.

use super::takeover::{options, others};
use super::*;

fn denied() -> Result<Answer, Failure> {
    Err(failure(FailureKind::Denied))
}

fn created() -> Result<Answer, Failure> {
    Ok(Answer::Created(SessionId::new("next")))
}

/// Returns a standby to which the store has denied both its candidate entry and a session renewal.
fn standby_without_rights() -> Bench {
    let mut bench = Bench::with(options(), others());
    bench.answer(Kind::RegisterCandidate, denied());
    bench.advance(T / 3);
    bench.answer(Kind::RenewSession, denied());
    bench.advance(ms(100));
    let status = bench.machine.status();
    assert!(status.lost.contains_key(&Feature::Candidates));
    assert_eq!(status.problem.unwrap().kind, FailureKind::Denied);
    bench
}

#[test]
fn permission_errors_are_cleared_from_status_when_new_session_starts() {
    let mut bench = standby_without_rights();
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.answer(Kind::CreateSession, created());
    let status = bench.machine.status();
    assert_eq!((status.lost.len(), status.problem), (0, None));
}

#[test]
fn host_registers_as_candidate_without_a_new_session_once_store_access_is_restored() {
    let mut bench = standby_without_rights();
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    assert!(bench.machine.status().lost.is_empty());
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    assert!(bench.machine.status().candidate);
}

#[test]
fn denied_group_watch_resumes_when_rights_return() {
    let mut bench = Bench::with(options(), others());
    bench.advance(T / 3);
    bench.answer(Kind::WatchGroup, denied());
    bench.answer(Kind::RenewSession, denied());
    bench.advance(ms(100));
    assert!(!bench.has_request(Kind::WatchGroup));
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    assert!(bench.has_request(Kind::WatchGroup));
}

#[test]
fn host_reports_missing_permission_and_stops_retrying_if_registration_is_denied_again() {
    let mut bench = standby_without_rights();
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    bench.answer(Kind::RegisterCandidate, denied());
    bench.advance(T / 3);
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    assert!(!bench.has_request(Kind::RegisterCandidate));
    let lost = bench.machine.status().lost;
    assert!(lost.contains_key(&Feature::Candidates));
}

#[test]
fn status_stops_showing_permission_error_once_store_accepts_requests_again() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(released(6));
    bench.answer(Kind::Acquire, denied());
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(7, "theirs"))));
    bench.advance(T / 3);
    bench.answer(Kind::RenewSession, denied());
    bench.advance(ms(100));
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    assert_eq!(bench.machine.status().problem, None);
}

#[test]
fn status_shows_failing_health_check_instead_of_an_outdated_permission_error() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(released(6));
    bench.answer(Kind::Acquire, denied());
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(7, "theirs"))));
    bench.advance(T / 3);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    let kind = FailureKind::CheckCritical;
    bench.answer(Kind::CreateSession, Err(failure(kind)));
    assert_eq!(bench.machine.status().problem.unwrap().kind, kind);
}

/// Returns a host without a session whose liveness check has been denied.
fn joining_without_liveness_check() -> Bench {
    let mut params = params(LeaseParams::companion(D, T));
    params.options.liveness_ttl = Some(D);
    let mut bench = Bench::of(params);
    bench.answer_read(missing(5));
    bench.answer(Kind::RegisterLivenessCheck, denied());
    bench
}

#[test]
fn liveness_check_is_registered_again_after_session_creation_is_denied() {
    let mut bench = joining_without_liveness_check();
    bench.answer(Kind::CreateSession, denied());
    bench.advance(ms(100));
    bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));
    bench.answer(Kind::CreateSession, created());
    assert!(bench.machine.status().lost.is_empty());
}

#[test]
fn missing_liveness_check_stays_in_status_after_a_successful_lock_read() {
    let mut bench = joining_without_liveness_check();
    bench.answer(Kind::CreateSession, created());
    bench.answer(Kind::Read, denied());
    bench.advance(ms(100));
    bench.answer_read(held(6, "theirs"));
    assert!(bench.machine.status().lost.contains_key(&Feature::Liveness));
}

/// Returns a standby that has adopted its session, and is about to register its liveness check.
fn restarted_standby() -> Bench {
    let mut params = params(LeaseParams::companion(D, T));
    params.options.liveness_ttl = Some(D);
    params.previous_session = adoptable();
    let mut bench = Bench::of(params);
    let found = Answer::Found(Some(SessionId::new("ours")));
    bench.answer(Kind::FindSession, Ok(found));
    bench.answer_read(held(6, "theirs"));
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    bench
}

#[test]
fn restarted_daemon_goes_without_liveness_check_if_its_first_registration_is_denied() {
    let mut bench = restarted_standby();
    bench.answer(Kind::RegisterLivenessCheck, denied());
    let status = bench.machine.status();
    assert!(status.lost.contains_key(&Feature::Liveness));
    assert_eq!(status.problem, None);
}

#[test]
fn denied_refresh_of_registered_liveness_check_is_reported_and_not_given_up() {
    let mut bench = restarted_standby();
    bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));
    bench.advance(D / 2);
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    bench.answer(Kind::PassLivenessCheck, denied());
    let status = bench.machine.status();
    assert!(status.lost.is_empty());
    assert_eq!(status.problem.unwrap().kind, FailureKind::Denied);
}
