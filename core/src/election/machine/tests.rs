//! Tests of the election state machine: edge cases, the transition table, and invariants under
//! arbitrary events.

mod adoption;
mod agreement;
mod alone;
mod answers;
mod bench;
mod cut_off;
mod direct;
mod direct_takeover;
mod drain;
mod first_leader;
pub(super) mod fixtures;
mod flap_damping;
mod group_watch;
mod hooks;
mod large;
mod lists;
mod lock_delay;
mod members;
mod new_addresses;
mod old_holder;
mod pause;
mod peers;
mod planned_move;
mod predecessor;
mod preference;
mod properties;
mod reachability;
mod removed;
mod restored;
mod rights;
mod roll_call;
mod selector;
mod slow;
mod step_down;
mod stopping_voter;
mod table;
mod takeover;
mod vacating;
mod vouching;

use std::sync::Arc;
use std::time::Duration;

use self::answers::{abandoned, failure, held, missing, not_a_lock, overwritten, released};
use self::bench::Bench;
use self::selector::{Kind, Selector};
use super::*;
use crate::election::call::{Call, Change, FailureKind};
use crate::election::candidate::Contact;
use crate::election::health::Health;
use crate::election::lease::{Lease, LeaseParams};
use crate::election::lock::{LockRead, LockState};
use crate::election::pacing::Pacing;
use crate::election::peer::{Datagram, GroupId};
use crate::election::session::SessionId;
use crate::election::session_record::SessionRecord;
use crate::election::status::{Feature, Phase, StepDownReason};
use crate::election::store_nouns::StoreNouns;
use crate::election::target::{Blocker, VipReport, VipTarget};

const D: Duration = Duration::from_secs(3);
const T: Duration = Duration::from_secs(10);

pub(super) fn params(terms: LeaseParams) -> Params {
    Params {
        lease_params: terms,
        value: "web1".into(),
        session_name: "vip-elector key".into(),
        group: GroupId(1),
        previous_session: PreviousSession::Nothing,
        confirmed_lock: None,
        options: Options::default(),
        pacing: Pacing::SINGLE.into(),
        nouns: &StoreNouns::CONSUL,
    }
}

pub(super) fn adoptable() -> PreviousSession {
    PreviousSession::Adoptable {
        name: "before-0".into(),
        session: SessionId::new("ours"),
    }
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[test]
fn no_store_request_is_sent_at_startup_until_vip_is_known_to_be_absent() {
    let mut bench = Bench::start(LeaseParams::managed(D, T));
    assert!(bench.in_flight.is_empty());
    bench.on();
    assert!(
        bench.in_flight.is_empty(),
        "a leftover of an earlier process is still up"
    );
    bench.off();
    assert!(bench.has_request(Kind::Read));
}

#[test]
fn election_stops_without_creating_session_if_key_is_not_a_lock() {
    let mut bench = Bench::start(LeaseParams::companion(D, T));
    bench.answer_read(not_a_lock(5));
    assert_eq!(
        bench.machine.status().phase,
        Phase::Stopped(Outcome::NotALock(Arc::default()))
    );
    assert!(bench.in_flight.is_empty());
}

#[test]
fn standby_treats_overwritten_lock_key_without_holder_as_leader_failure() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(6, "theirs"));
    bench.answer(Kind::Watch, Ok(Answer::Lock(not_a_lock(9))));
    assert!(bench.has_request(Kind::MarkAbandoned));
}

#[test]
fn lease_is_counted_from_when_the_request_was_sent() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(released(6));
    let requested_at = bench.now;
    bench.advance(ms(400));
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    assert_eq!(bench.lease().confirmed_at(), requested_at);

    bench.advance(ms(1));
    let requested_at = bench.now;
    assert!(bench.has_request(Kind::Read), "a confirm is overdue");
    bench.advance(ms(300));
    bench.answer_read(held(7, "ours"));
    assert!(bench.lease().confirmed_at() <= requested_at);
}

#[test]
fn host_does_not_lead_if_acquire_response_arrives_after_lease_would_have_ended() {
    let mut bench = Bench::standby(LeaseParams::managed(ms(1000), T));
    bench.answer_read(released(6));
    bench.advance(ms(941));
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    assert!(!bench.leads());
    bench.advance(ms(100));
    bench.answer_read(held(7, "ours"));
    assert!(bench.leads(), "a fresh proof makes it lead");
}

#[test]
fn vip_is_removed_exactly_at_lease_end() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    let end = bench.lease().end();
    assert_eq!(end, bench.now + (D - ms(80)), "margin: 50 ms and 1 %");
    bench.advance(end.since(bench.now) - ms(1));
    assert!(bench.leads());
    bench.advance(ms(1));
    assert!(!bench.leads());
    assert_eq!(
        bench.machine.desired_vip_state().unwrap().target,
        VipTarget::Absent
    );
    assert_eq!(
        bench.machine.status().step_down_reason,
        Some(StepDownReason::LeaseExpired)
    );
    assert!(
        bench.machine.status().session.is_some(),
        "the session may still hold the lock"
    );
}

#[test]
fn leader_with_expired_lease_leads_again_after_store_confirms_its_lock() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    while bench.leads() {
        bench.advance(ms(100));
        if let Some(op) = bench.remove(Kind::Read) {
            let result = Err(failure(FailureKind::Unavailable));
            bench.step(Event::Completed { op, result });
        }
    }
    bench.advance(ms(5000));
    bench.answer_read(held(7, "ours"));
    assert!(
        !bench.leads(),
        "an answer to a question from before the lease's end"
    );
    bench.advance(ms(200));
    bench.answer_read(held(7, "ours"));
    assert!(bench.leads());
}

#[test]
fn leader_rechecks_its_lock_three_times_per_vip_lifetime() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    let mut confirms = 0;
    for _ in 0..1000 {
        bench.advance(ms(1));
        if bench.has_request(Kind::Read) {
            confirms += 1;
            bench.answer_read(held(7, "ours"));
        }
    }
    assert_eq!(confirms, 3);
}

#[test]
fn lock_is_released_only_after_vip_removal_is_confirmed() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    let stale = bench.machine.desired_vip_state().unwrap().version;
    bench.step(Event::Stop);
    assert!(!bench.has_request(Kind::Release));
    let report = VipReport {
        version: stale,
        held: false,
        is_fenced: false,
        is_bypassed: false,
        blocker: None,
    };
    bench.step(Event::Vip(report));
    assert!(
        !bench.has_request(Kind::Release),
        "an old report says nothing about the new order"
    );
    bench.on();
    assert!(!bench.has_request(Kind::Release));
    bench.off();
    assert!(bench.has_request(Kind::Release));
    bench.answer(Kind::Release, Ok(Answer::Done));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    assert_eq!(
        bench.machine.status().phase,
        Phase::Stopped(Outcome::Stopped)
    );
}

#[test]
fn standby_acquires_lock_as_soon_as_watch_shows_it_released() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(6, "theirs"));
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(released(7))));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn lock_delay_starts_only_once_a_read_confirms_leaders_session_has_ended() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(6, "theirs"));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(abandoned(7))));
    assert!(!bench.has_request(Kind::Acquire), "a hint is no proof");
    bench.advance(ms(500));
    bench.answer_read(abandoned(7));
    bench.advance(D + ms(9));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(1));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn lock_delay_wait_restarts_when_key_changes() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(abandoned(6));
    bench.advance(D - ms(100));
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(abandoned(8))));
    bench.answer_read(abandoned(8));
    bench.advance(D);
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(10));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn writes_to_other_keys_do_not_restart_consistent_read() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(6, "theirs"));
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(missing(7))));
    for index in 8..20 {
        bench.advance(ms(200));
        bench.answer(Kind::AnyWatch, Ok(Answer::Lock(missing(index))));
    }
    let reads = bench
        .in_flight
        .iter()
        .filter(|(_, call)| *call == Call::Read)
        .count();
    assert_eq!(
        reads, 1,
        "one proof is under way, and is not given up for another"
    );
    bench.answer_read(missing(7));
    bench.answer_read(missing(20));
    assert!(bench.has_request(Kind::MarkAbandoned));
}

#[test]
fn failed_lock_delay_query_is_retried() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(6, "theirs"));
    bench.answer(
        Kind::SessionLockDelay,
        Err(failure(FailureKind::Unavailable)),
    );
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(missing(7))));
    bench.advance(ms(1000));
    bench.answer(
        Kind::SessionLockDelay,
        Ok(Answer::LockDelay(Some(ms(8000)))),
    );
    bench.answer_read(missing(7));
    bench.answer(Kind::MarkAbandoned, Ok(Answer::Done));
    bench.answer_read(abandoned(8));
    bench.advance(ms(8000));
    assert!(!bench.has_request(Kind::Acquire));
}

#[test]
fn standby_waits_for_leaders_longer_lock_delay() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(6, "theirs"));
    bench.answer(
        Kind::SessionLockDelay,
        Ok(Answer::LockDelay(Some(ms(8000)))),
    );
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(missing(7))));
    bench.answer_read(missing(7));
    bench.answer(Kind::MarkAbandoned, Ok(Answer::Done));
    bench.answer_read(abandoned(8));
    bench.advance(ms(8009));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(1));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn standby_recreates_deleted_lock_key_and_acquires_it_after_lock_delay() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(missing(6));
    assert!(bench.has_request(Kind::MarkAbandoned));
    bench.answer(Kind::MarkAbandoned, Err(failure(FailureKind::Changed)));
    bench.answer_read(abandoned(7));
    bench.advance(D + ms(10));
    assert!(
        bench
            .in_flight
            .iter()
            .any(|(_, call)| { matches!(call, Call::Change(Change::Acquire { index: 7, .. })) })
    );
}

#[test]
fn stopping_host_releases_lock_if_its_acquire_got_no_response() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(released(6));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Unavailable)));
    bench.advance(ms(100));
    bench.answer_read(released(6));
    bench.remove(Kind::Acquire).expect("it is free still");
    bench.step(Event::Stop);
    assert!(
        bench.has_request(Kind::Release),
        "either acquire may be carried out yet"
    );
}

#[test]
fn host_leads_after_timed_out_acquire_once_a_read_shows_it_holds_the_lock() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(released(6));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Unavailable)));
    bench.advance(ms(100));
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(held(8, "ours"))));
    assert!(!bench.leads(), "a hint is no proof");
    bench.answer_read(held(8, "ours"));
    assert!(bench.leads());
}

#[test]
fn late_response_to_request_that_already_failed_does_not_extend_lease() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    bench.advance(ms(334));
    let confirm = bench.remove(Kind::Read).unwrap();
    bench.step(Event::Completed {
        op: confirm,
        result: Err(failure(FailureKind::Unavailable)),
    });
    bench.advance(ms(1000));
    let lease = bench.lease();
    let late = Ok(Answer::Lock(held(9, "ours")));
    bench.step(Event::Completed {
        op: confirm,
        result: late,
    });
    assert_eq!(
        bench.lease(),
        lease,
        "the late answer must not prolong the lease"
    );
}

#[test]
fn session_renewal_does_not_extend_lease() {
    let mut bench = Bench::leader(LeaseParams::managed(ms(9000), T));
    bench.advance(ms(3400));
    let lease = bench.lease();
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    assert_eq!(bench.lease(), lease);
}

#[test]
fn leader_without_peer_support_steps_down_when_its_session_ends() {
    let mut bench = Bench::leader(LeaseParams::managed(ms(9000), T));
    bench.advance(ms(3400));
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    assert_eq!(bench.machine.status().phase, Phase::Resigning);
    assert!(
        bench.has_request(Kind::DestroySession),
        "should the news be false, it must not keep the lock"
    );
    assert_eq!(
        bench.machine.status().step_down_reason,
        Some(StepDownReason::SessionGone)
    );
    assert_eq!(
        bench.machine.desired_vip_state().unwrap().target,
        VipTarget::Absent
    );
}

#[test]
fn host_looks_for_its_session_before_retrying_timed_out_creation() {
    let mut bench = Bench::start(LeaseParams::companion(D, T));
    bench.answer_read(missing(5));
    bench.answer(Kind::CreateSession, Err(failure(FailureKind::Unavailable)));
    bench.advance(ms(100));
    assert!(bench.has_request(Kind::FindSession) && !bench.has_request(Kind::CreateSession));
    bench.answer(
        Kind::FindSession,
        Ok(Answer::Found(Some(SessionId::new("ours")))),
    );
    assert_eq!(bench.machine.status().session, Some(SessionId::new("ours")));
    assert!(
        bench.has_request(Kind::RenewSession),
        "nobody knows how old it is"
    );
}

#[test]
fn session_creation_is_retried_while_check_is_missing_or_critical() {
    let mut bench = Bench::start(LeaseParams::companion(D, T));
    bench.answer_read(missing(5));
    for kind in [FailureKind::CheckMissing, FailureKind::CheckCritical] {
        bench.answer(Kind::CreateSession, Err(failure(kind)));
        assert_eq!(bench.machine.status().problem.unwrap().kind, kind);
        bench.advance(ms(1000));
    }
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    assert_eq!(bench.machine.status().phase, Phase::Standby);
    assert_eq!(bench.machine.status().problem, None);
}

#[test]
fn daemon_keeps_reporting_itself_alive_while_service_health_check_fails() {
    for (kind, is_alive) in [
        (FailureKind::CheckCritical, true),
        (FailureKind::CheckPending, true),
        (FailureKind::Denied, false),
        (FailureKind::Refused, false),
    ] {
        let mut params = params(LeaseParams::companion(D, T));
        params.options.liveness_ttl = Some(D);
        let mut bench = Bench::of(params);
        bench.answer_read(missing(5));
        bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));
        let mut passes = 0;
        for _ in 0..10 {
            if bench.has_request(Kind::CreateSession) {
                bench.answer(Kind::CreateSession, Err(failure(kind)));
            }
            if bench.has_request(Kind::PassLivenessCheck) {
                bench.answer(Kind::PassLivenessCheck, Ok(Answer::Done));
                passes += 1;
            }
            bench.advance(ms(1000));
        }
        assert_eq!(passes > 2, is_alive, "{kind:?}: {passes}");
        assert_eq!(passes > 0, is_alive, "{kind:?}: {passes}");
    }
}

#[test]
fn standby_does_not_acquire_lock_while_it_cannot_hold_the_vip() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.blocked();
    bench.answer_read(released(6));
    assert!(!bench.has_request(Kind::Acquire));
    bench.off();
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn leader_releases_lock_when_it_can_no_longer_hold_the_vip() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    bench.blocked();
    bench.off();
    bench.answer(Kind::Release, Ok(Answer::Done));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(released(9));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(2000));
    assert!(bench.has_request(Kind::Acquire));
}

/// This host started after the key was overwritten, and so has never seen the lock flag. It
/// recognises the key as a lock only if a candidate's session held it.
#[test]
fn new_standby_recognises_overwritten_lock_key_by_the_session_holding_it() {
    for (holder, is_lock) in [("of web2", true), ("of somebody", false)] {
        let mut bench = Bench::with(takeover::options(), takeover::others());
        let mut key = overwritten(9);
        if let LockState::Held { by, .. } = &mut key.state {
            *by = SessionId::new(holder);
        }
        bench.answer(Kind::Watch, Ok(Answer::Lock(key)));
        bench.answer(Kind::Watch, Ok(Answer::Lock(not_a_lock(10))));
        assert_eq!(bench.has_request(Kind::MarkAbandoned), is_lock);
    }
}

#[test]
fn leader_repairs_overwritten_lock_key_with_a_single_write() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(overwritten(9))));
    bench.answer_read(overwritten(9));
    assert!(bench.leads(), "the lock is still ours");
    assert!(bench.has_request(Kind::Restore));
    bench.answer(Kind::Restore, Ok(Answer::Done));
    bench.advance(ms(334));
    bench.answer_read(held(10, "ours"));
    bench.advance(ms(330));
    assert!(!bench.has_request(Kind::Restore));
    assert_eq!(bench.machine.status().overwritten, 1);
}

#[test]
fn leader_steps_down_when_key_is_deleted() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(missing(9))));
    bench.answer_read(missing(9));
    assert!(!bench.leads());
    assert_eq!(
        bench.machine.status().step_down_reason,
        Some(StepDownReason::KeyDeleted)
    );
    assert_eq!(
        bench.machine.desired_vip_state().unwrap().target,
        VipTarget::Absent
    );
}

#[test]
fn lease_lasts_for_ttl_if_vip_is_not_managed() {
    let mut bench = Bench::leader(LeaseParams::companion(Duration::ZERO, T));
    assert_eq!(bench.machine.desired_vip_state(), None);
    assert_eq!(bench.lease().end(), bench.now + (T - ms(150)));
    bench.step(Event::Stop);
    assert!(
        bench.has_request(Kind::Release),
        "there is no address to wait for"
    );
}

#[test]
fn stop_completes_even_if_store_is_unreachable() {
    let mut bench = Bench::standby(LeaseParams::companion(D, T));
    bench.step(Event::Stop);
    for _ in 0..2 {
        bench.answer(Kind::DestroySession, Err(failure(FailureKind::Unavailable)));
        bench.advance(ms(200));
    }
    assert_eq!(
        bench.machine.status().phase,
        Phase::Stopped(Outcome::SessionLeft)
    );
}
