//! Tests of a group that is one of hundreds in its process, and needs a permit to hand over.

use super::peers::FROM;
use super::takeover::{candidate, options, others, ours};
use super::*;
use crate::election::candidate::Candidate;
use crate::election::lock::VACANT;
use crate::election::pacing::Pacing;
use crate::election::peer::Message;

const GIVEN: Message = Message::HandedOver { group: GroupId(1) };

fn large() -> Options {
    Options {
        peer_interval: Some(ms(100)),
        ..options()
    }
}

fn standby(candidates: Vec<Candidate>) -> Bench {
    Bench::paced_with(Pacing::LARGE, large(), candidates)
}

fn registered(mut bench: Bench) -> Bench {
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench
}

fn receive_handover(bench: &mut Bench, from: &str, to: &str) {
    let datagram = Datagram {
        from: SessionId::new(from),
        leader: SessionId::new(to),
        sequence: 9,
        message: GIVEN,
    };
    let (at, from) = (bench.now, FROM);
    bench.step(Event::Received {
        at,
        from,
        received: datagram,
    });
}

/// Returns the new lock holders that this host has named in its handover notifications and
/// acknowledgements.
fn notified_holders(bench: &Bench) -> Vec<&str> {
    let given = bench
        .sent
        .iter()
        .filter(|datagram| datagram.message == GIVEN);
    given.map(|datagram| datagram.leader.as_str()).collect()
}

fn handed_over() -> Bench {
    let mut bench = standby(others()).elected();
    bench.step(Event::Stop);
    bench.step(Event::Permit);
    bench.off();
    bench.answer(Kind::HandOver, Ok(Answer::Done));
    bench
}

#[test]
fn leader_keeps_its_candidate_entry_while_waiting_for_its_turn_to_hand_over() {
    for reason in [Event::Stop, Event::Health(Health::Drained)] {
        let mut bench = registered(standby(others()).elected());
        bench.step(reason);
        bench.advance(ms(300));
        assert!(bench.leads() && !bench.has_request(Kind::UnregisterCandidate));
        bench.step(Event::Permit);
        bench.off();
        let deletes_entry = |(_, call): &(OpId, Call)| {
            matches!(
                call,
                Call::Change(
                    Change::HandOver {
                        registered: true,
                        ..
                    } | Change::Release {
                        registered: true,
                        ..
                    }
                )
            )
        };
        assert!(bench.in_flight.iter().any(deletes_entry));
    }
}

#[test]
fn handover_counts_against_concurrency_limit_until_successor_acknowledges_it() {
    let mut bench = handed_over();
    receive_handover(&mut bench, "of web2", "of web2");
    bench.advance(ms(100));
    assert!(bench.machine.uses_permit());
    receive_handover(&mut bench, "of web3", "of web3");
    assert!(!bench.machine.uses_permit() && bench.has_request(Kind::DestroySession));
}

#[test]
fn unacknowledged_handover_notification_is_sent_three_times() {
    let mut bench = handed_over();
    bench.advance(ms(600));
    assert_eq!(notified_holders(&bench), ["of web3"; 3]);
    assert!(!bench.machine.uses_permit() && bench.has_request(Kind::DestroySession));
}

#[test]
fn new_leader_sends_one_handover_acknowledgement_after_adding_vip() {
    let mut bench = standby(others());
    receive_handover(&mut bench, "of a stranger", "ours");
    assert!(!bench.has_request(Kind::Read));
    receive_handover(&mut bench, "of web2", "ours");
    assert!(!bench.leads() && notified_holders(&bench).is_empty());
    bench.answer_read(held(9, "ours"));
    assert!(bench.leads() && notified_holders(&bench).is_empty());
    bench.on();
    bench.advance(ms(1_000));
    assert_eq!(notified_holders(&bench), ["ours"]);
}

#[test]
fn standby_deregistration_on_shutdown_is_subject_to_concurrency_limit() {
    for has_permit in [true, false] {
        let mut bench = registered(standby(others()));
        bench.step(Event::Stop);
        bench.answer(Kind::Watch, Ok(Answer::Lock(released(7))));
        assert!(!bench.has_request(Kind::UnregisterCandidate) && !bench.has_request(Kind::Acquire));
        match has_permit {
            true => bench.step(Event::Permit),
            false => bench.advance(T),
        }
        assert!(bench.has_request(Kind::UnregisterCandidate));
    }
}

#[test]
fn stopping_standby_waits_for_slow_store_in_case_lock_was_just_handed_to_it() {
    let mut bench = registered(Bench::paced_with(Pacing::SEVERAL, large(), others()));
    // The longest response time of the store at which a leader can still hold the VIP.
    let slowest = bench.machine.core.params.lease_params.longest_answer();
    let newest_timeout = |bench: &Bench| *bench.timeouts.values().last().unwrap();
    bench.step(Event::Stop);
    assert!(newest_timeout(&bench) >= slowest);
    bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
    assert!(newest_timeout(&bench) >= slowest);
    bench.answer_read(held(9, "ours"));
    bench.off();
    assert!(bench.has_request(Kind::HandOver));
}

fn vacant() -> LockRead {
    let state = LockState::Abandoned {
        index: 7,
        value: VACANT.to_owned(),
        list: None,
    };
    LockRead {
        state,
        ..abandoned(7)
    }
}

/// Returns how much longer than the lock-delay a host waits before it acquires a lock that it has
/// just found vacant.
fn acquire_delay(mut bench: Bench) -> Duration {
    let free_at = bench.now + D;
    for _ in 0..1_000 {
        if !bench.has_request(Kind::Acquire) {
            bench.advance(ms(10));
        }
    }
    bench.now.since(free_at)
}

fn initial_acquire_delay(candidates: Vec<Candidate>) -> Duration {
    let mut bench = Bench::of(Params {
        pacing: Pacing::LARGE.into(),
        options: large(),
        ..params(LeaseParams::managed(D, T))
    });
    bench.off();
    bench.answer_read(vacant());
    if bench.has_request(Kind::RegisterLivenessCheck) {
        bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));
    }
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    if bench.has_request(Kind::Read) {
        bench.answer_read(vacant());
    }
    bench.answer_group(8, candidates, None);
    acquire_delay(registered(bench))
}

/// Without staggering, three hosts that start together would all try to acquire all locks, and two
/// in three requests would fail.
#[test]
fn hosts_of_equal_priority_try_to_acquire_a_new_lock_at_different_times() {
    let with_peer = |number| vec![ours(), candidate(&format!("web{number}"), 0)];
    let delays: Vec<Duration> = (2..10).map(with_peer).map(initial_acquire_delay).collect();
    let (first, second) = (delays.iter().min(), delays.iter().max());
    assert_eq!((first, second), (Some(&ms(10)), Some(&(D / 2 + ms(10)))));
    assert_eq!(initial_acquire_delay(Vec::new()), D + ms(10));
}

#[test]
fn standby_acquires_free_lock_without_waiting_for_list_of_candidates() {
    let mut bench = registered(standby(Vec::new()));
    bench.answer(Kind::Watch, Ok(Answer::Lock(vacant())));
    bench.answer_read(vacant());
    assert_eq!(acquire_delay(bench), ms(10));
}

#[test]
fn groups_started_at_different_times_renew_their_sessions_at_the_same_instant() {
    let second_renewal = |late| {
        let mut bench = registered(standby(others()));
        // Delay the first renewal, as if the group had started later.
        bench.now = bench.now + T / 3 + ms(late);
        for _ in 0..2 {
            for _ in 0..1000 {
                if !bench.has_request(Kind::RenewSession) {
                    bench.advance(ms(10));
                }
            }
            bench.answer(Kind::RenewSession, Ok(Answer::Done));
        }
        bench.now
    };
    assert_eq!(second_renewal(0), second_renewal(300));
}
