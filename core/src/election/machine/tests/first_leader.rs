//! Tests of a key's first leader, which probes whether the VIP is in use before it takes the lock.

use std::net::{IpAddr, Ipv4Addr};

use super::vouching::left;
use super::*;
use crate::election::call::VotersChange;
use crate::election::candidate::Request;
use crate::election::lock::{FORCED, VACANT};
use crate::election::status::Occupant;

const CONFLICTING_HOST: Occupant = Occupant {
    address: IpAddr::V4(Ipv4Addr::new(10, 0, 0, 9)),
    mac: [2; 6],
};

fn seeing(lock: LockRead) -> Bench {
    seeing_with(lock, Some(D))
}

fn seeing_with(lock: LockRead, liveness_ttl: Option<Duration>) -> Bench {
    let mut params = params(LeaseParams::managed(D, T));
    params.options.probes = true;
    params.options.liveness_ttl = liveness_ttl;
    let mut bench = Bench::of(params);
    bench.off();
    bench.answer_read(lock.clone());
    if liveness_ttl.is_some() {
        bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));
    }
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    bench.answer_read(lock);
    bench
}

fn first() -> Bench {
    seeing(left(5, VACANT, None))
}

/// Advances time by `millis`. With `answers`, another machine replies to the probes for the VIP.
/// Returns whether this host has sent an acquire.
fn acquires_within(bench: &mut Bench, millis: u64, answers: bool) -> bool {
    for _ in 0..millis / 10 {
        let (sent_at, found) = (bench.now, answers.then_some(CONFLICTING_HOST));
        match bench.probe.take() {
            Some(Action::ProbeForHolder { hosts, .. }) => {
                let found = found.filter(|_| hosts.is_none());
                bench.step(Event::HolderAnswer {
                    requested_at: sent_at,
                    found,
                });
            }
            Some(_) => bench.step(Event::Probed(found)),
            None => {}
        }
        if bench.leads() && bench.has_request(Kind::Read) {
            bench.answer_read(held(7, "ours"));
        }
        bench.advance(ms(10));
    }
    bench.has_request(Kind::Acquire)
}

#[test]
fn first_election_waits_until_vip_probes_go_unanswered_for_one_failover_time() {
    for (liveness_ttl, failover) in [(Some(D), 7_000), (None, 24_000)] {
        let mut bench = seeing_with(left(5, VACANT, None), liveness_ttl);
        assert!(!acquires_within(&mut bench, failover - 100, false));
        assert!(acquires_within(&mut bench, 200, false));
    }
}

#[test]
fn wait_for_vip_to_prove_unused_starts_only_after_first_probe_completes() {
    let mut bench = first();
    assert!(bench.probe.is_some());
    bench.advance(T);
    assert!(!acquires_within(&mut bench, 6_900, false));
    assert!(acquires_within(&mut bench, 200, false));
}

#[test]
fn first_election_backs_off_while_another_machine_keeps_answering_for_vip() {
    for (answers, silent) in [(1, 24), (61, 84), (1_001, 624)] {
        let mut bench = first();
        assert!(!acquires_within(&mut bench, answers * 1_000, true));
        assert!(!acquires_within(&mut bench, silent * 1_000, false));
        assert!(bench.machine.status().occupant.is_some());
        assert!(acquires_within(&mut bench, 7_000, false));
        assert_eq!(bench.machine.status().occupant, None);
    }
}

#[test]
fn process_pause_restarts_wait_before_first_election() {
    let mut bench = first();
    assert!(!acquires_within(&mut bench, 3_000, false));
    bench.now = bench.now + T;
    assert!(!acquires_within(&mut bench, 6_900, false));
    assert!(acquires_within(&mut bench, 200, false));
}

#[test]
fn store_outage_does_not_count_towards_wait_before_first_election() {
    let mut bench = first();
    assert!(!acquires_within(&mut bench, 5_000, true));
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::Unavailable)));
    assert!(!acquires_within(&mut bench, 60_000, false));
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    assert!(!acquires_within(&mut bench, 25_000, false));
    assert!(acquires_within(&mut bench, 7_000, false));
}

#[test]
fn store_outage_restarts_countdown_to_first_election() {
    let mut bench = first();
    assert!(!acquires_within(&mut bench, 5_000, false));
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::Unavailable)));
    assert!(!acquires_within(&mut bench, 4_000, false));
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    assert!(!acquires_within(&mut bench, 6_900, false));
    assert!(acquires_within(&mut bench, 200, false));
}

#[test]
fn host_without_liveness_check_probes_vip_longer_before_first_election() {
    let mut params = params(LeaseParams::managed(D, T));
    (params.options.probes, params.options.liveness_ttl) = (true, Some(D));
    let mut bench = Bench::of(params);
    bench.off();
    bench.answer_read(left(5, VACANT, None));
    bench.answer(
        Kind::RegisterLivenessCheck,
        Err(failure(FailureKind::Denied)),
    );
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    bench.answer_read(left(5, VACANT, None));
    bench.advance(ms(10));
    while bench.has_request(Kind::Read) {
        bench.answer_read(left(5, VACANT, None));
    }
    assert!(!acquires_within(&mut bench, 23_900, false));
    assert!(acquires_within(&mut bench, 12_000, false));
}

#[test]
fn check_that_vip_is_unused_is_skipped_after_the_first_election() {
    let mut deleted = seeing(held(4, "theirs"));
    deleted.answer(Kind::Watch, Ok(Answer::Lock(left(5, VACANT, None))));
    deleted.answer_read(left(5, VACANT, None));
    let others = [released(5), left(5, "web2", None), left(5, FORCED, None)].map(seeing);
    for mut bench in others.into_iter().chain([deleted]) {
        bench.advance(D + ms(10));
        assert!(bench.has_request(Kind::Acquire) && bench.probe.is_none());
    }
}

/// Returns a host on which another program has the VIP, and that sees a switchover request for
/// `to`.
fn with_keepalived(to: Option<&str>) -> Bench {
    let mut params = params(LeaseParams::managed(D, T));
    (params.options.probes, params.options.candidates) = (true, true);
    let mut bench = Bench::of(params);
    bench.report(false, Some(Blocker::Foreign));
    bench.answer_read(left(5, VACANT, None));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    bench.answer_read(left(5, VACANT, None));
    let to = to.map(str::to_owned);
    bench.answer_group(6, vec![], Some(Request { index: 6, to }));
    bench
}

#[test]
fn host_prepared_for_switchover_acquires_lock_as_soon_as_keepalived_drops_vip() {
    for (to, millis, answers, is_prepared) in [
        (Some("web1"), 25_000, false, true),
        (Some("web1"), 23_000, false, false),
        (Some("web1"), 25_000, true, false),
        (Some("web2"), 25_000, false, false),
        (None, 25_000, false, false),
    ] {
        let mut bench = with_keepalived(to);
        assert!(!acquires_within(&mut bench, millis, answers));
        assert_eq!(bench.machine.status().is_prepared, is_prepared);
        bench.off();
        assert_eq!(bench.has_request(Kind::Acquire), is_prepared);
    }
}

#[test]
fn switchover_target_waits_one_lock_delay_if_lock_key_is_recreated() {
    let mut bench = with_keepalived(Some("web1"));
    assert!(!acquires_within(&mut bench, 25_000, false));
    bench.answer(Kind::Watch, Ok(Answer::Lock(left(9, VACANT, None))));
    bench.answer_read(left(9, VACANT, None));
    assert!(!bench.machine.status().is_prepared);
    bench.off();
    assert!(!acquires_within(&mut bench, 2_900, false));
    assert!(acquires_within(&mut bench, 200, false));
}

fn prepared() -> Bench {
    let mut bench = with_keepalived(Some("web1"));
    bench.machine.core.params.options.probes_before_adding = true;
    bench.machine.core.old_holder.meet([10, 0, 0, 2].into());
    assert!(!acquires_within(&mut bench, 60_000, false));
    bench
}

/// Simulates that the other program removes the VIP, and asserts that this host leads within
/// `millis`.
fn leading_within(mut bench: Bench, millis: u64) -> Bench {
    bench.off();
    assert!((0..millis / 10).any(|_| acquires_within(&mut bench, 10, false)));
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    bench.on();
    assert!(bench.leads());
    bench
}

/// Returns a first leader that has stepped down because another machine has the VIP, and whose
/// request to mark the lock as `(vacant)` is in flight.
fn retracting() -> Bench {
    let mut bench = leading_within(prepared(), 10);
    acquires_within(&mut bench, 500, false);
    bench.in_flight.clear();
    bench.step(Event::Probed(Some(CONFLICTING_HOST)));
    assert!(bench.has_request(Kind::DropSwitchover) && !bench.has_request(Kind::Read));
    bench.off();
    bench.answer_read(held(7, "ours"));
    bench
}

fn rejoin(bench: &mut Bench, lock: LockRead) {
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(lock);
    bench.answer_group(10, vec![], None);
}

#[test]
fn first_leader_that_took_vip_without_waiting_steps_down_on_early_address_conflict() {
    for is_claim in [true, false] {
        for (mut bench, millis, stays) in [
            (leading_within(prepared(), 10), 0, false),
            (leading_within(prepared(), 10), 22_000, false),
            (leading_within(prepared(), 10), 24_100, true),
            (leading_within(with_keepalived(None), 25_000), 0, true),
        ] {
            acquires_within(&mut bench, millis, false);
            assert!(bench.leads());
            match is_claim {
                true => bench.step(Event::Probed(Some(CONFLICTING_HOST))),
                false => assert!(!acquires_within(&mut bench, 1_000, true)),
            }
            assert_eq!(bench.leads(), stays, "{is_claim} {millis}");
        }
    }
}

#[test]
fn leader_that_steps_down_for_address_conflict_must_recheck_that_vip_is_unused() {
    let mut bench = retracting();
    bench.answer(Kind::MarkAbandoned, Err(failure(FailureKind::Changed)));
    bench.answer_read(held(8, "ours"));
    bench.answer(
        Call::Change(Change::MarkAbandoned {
            index: Some(8),
            voters: VotersChange::Deleted,
        }),
        Ok(Answer::Done),
    );
    rejoin(&mut bench, left(9, VACANT, None));
    assert_eq!(bench.machine.status().occupant, Some(CONFLICTING_HOST));
    assert!(!acquires_within(&mut bench, 23_900, false));
    assert!(acquires_within(&mut bench, 13_000, false));
}

#[test]
fn former_leader_does_not_reacquire_lock_until_address_conflict_ends() {
    let mut bench = retracting();
    bench.answer(Kind::MarkAbandoned, Err(failure(FailureKind::Changed)));
    bench.answer_read(released(9));
    rejoin(&mut bench, released(9));
    assert!(!acquires_within(&mut bench, 60_000, true));
    assert!(acquires_within(&mut bench, 5_000, false));
}

#[test]
fn address_conflict_cancels_pending_switchover() {
    let mut bench = prepared();
    bench.off();
    assert!(!acquires_within(&mut bench, 10, true));
    assert!(bench.has_request(Kind::DropSwitchover));
    assert!(!acquires_within(&mut bench, 23_900, false));
    assert!(acquires_within(&mut bench, 13_000, false));
}

#[test]
fn target_of_cancelled_switchover_must_recheck_that_vip_is_unused() {
    let mut bench = prepared();
    bench.answer_group(7, vec![], None);
    bench.off();
    assert!(!acquires_within(&mut bench, 23_900, false));
}

#[test]
fn standby_rechecks_that_vip_is_unused_if_first_leader_backs_out() {
    for (named, waits) in [("web2", true), ("web3", false)] {
        let mut bench = with_keepalived(Some(named));
        bench.answer(Kind::Watch, Ok(Answer::Lock(held(7, "theirs"))));
        bench.answer(Kind::Watch, Ok(Answer::Lock(left(9, VACANT, None))));
        bench.answer_read(left(9, VACANT, None));
        bench.off();
        assert_eq!(acquires_within(&mut bench, 23_900, false), !waits);
    }
}

#[test]
fn standby_of_newly_created_group_does_not_take_vip_from_foreign_machine() {
    for (seconds, heeds) in [(1, true), (700, false)] {
        let mut bench = with_keepalived(Some("web2"));
        bench.machine.core.params.options.probes_before_adding = true;
        bench.machine.core.old_holder.meet([10, 0, 0, 2].into());
        bench.answer(Kind::Watch, Ok(Answer::Lock(held(7, "theirs"))));
        bench.machine.core.old_holder.hear_leader();
        bench.advance(Duration::from_secs(seconds));
        bench.answer(Kind::Watch, Ok(Answer::Lock(left(9, "web2", None))));
        bench.answer_read(left(9, "web2", None));
        bench.off();
        assert_eq!(
            acquires_within(&mut bench, 20_000, true),
            !heeds,
            "{seconds}"
        );
    }
}
