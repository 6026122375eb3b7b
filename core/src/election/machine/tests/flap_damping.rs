//! Tests of flap damping, for a preferred host that cannot hold the VIP.

use super::takeover::{candidate, options, ours};
use super::*;

/// Hands the lock to this host.
fn leads(bench: &mut Bench) {
    bench.advance(ms(20));
    let index = bench.now.since_boot().as_millis() as u64;
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(index, "ours"))));
    bench.answer_read(held(index, "ours"));
    assert!(bench.leads());
}

/// Makes this leader fail to hold the VIP, release the lock, and rejoin with a new session.
fn gives_back(bench: &mut Bench) {
    for _ in 0..2 {
        let refused = Blocker::Refused("permission denied".to_owned());
        bench.report(false, Some(refused));
    }
    bench.answer(Kind::Release, Ok(Answer::Done));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    // The old session's requests get no more responses.
    let creates = |call: &Call| matches!(call, Call::CreateSession { .. });
    bench.in_flight.retain(|(_, call)| creates(call));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    let index = bench.now.since_boot().as_millis() as u64;
    bench.answer_read(held(index, "of web2"));
    // The VIP task's last report still shows the blocker, so replace that report.
    bench.off();
    bench.answer_group(index, vec![candidate("web2", 0)], None);
}

fn fails(bench: &mut Bench) {
    leads(bench);
    gives_back(bench);
}

/// Returns after how many seconds this host is a candidate again.
fn stands_after(bench: &mut Bench) -> u64 {
    let since = bench.now;
    while !bench.has_request(Kind::RegisterCandidate) {
        let status = bench.machine.status();
        assert!(status.blocker.is_some(), "it says why: {status:?}");
        bench.advance(ms(500));
    }
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    assert_eq!(bench.machine.status().blocker, None);
    bench.now.since(since).as_secs()
}

fn preferred() -> Bench {
    Bench::with(options(), vec![ours(), candidate("web2", 0)])
}

#[test]
fn backoff_grows_with_each_failure_to_hold_vip() {
    let mut bench = preferred();
    let pauses = [0; 9].map(|_| {
        fails(&mut bench);
        stands_after(&mut bench)
    });
    assert_eq!(pauses, [0, 10, 20, 40, 80, 160, 320, 600, 600]);
}

#[test]
fn backoff_is_reset_after_host_has_led_for_a_long_time() {
    let mut bench = preferred();
    for _ in 0..3 {
        fails(&mut bench);
        stands_after(&mut bench);
    }
    leads(&mut bench);
    bench.on();
    for _ in 0..200 {
        bench.advance(ms(334));
        bench.answer_read(held(9, "ours"));
    }
    gives_back(&mut bench);
    assert_eq!(stands_after(&mut bench), 0);
}

#[test]
fn host_that_repeatedly_lost_vip_lets_others_acquire_free_lock_first() {
    let mut bench = preferred();
    fails(&mut bench);
    fails(&mut bench);
    assert!(bench.machine.status().blocker.is_some());
    bench.advance(ms(3000));
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(9_000_000))));
    bench.advance(ms(1900));
    assert!(!bench.has_request(Kind::Acquire), "others first");
    bench.advance(ms(200));
    assert!(bench.has_request(Kind::Acquire));
}

/// Returns a former leader that stepped down 3 s ago, and whose kernel has not removed the VIP.
fn stuck(lease_params: LeaseParams) -> Bench {
    let mut bench = Bench::leading_by(lease_params, options(), vec![candidate("web2", 0)]);
    bench.report(true, Some(Blocker::Refused("busy".to_owned())));
    bench.advance(ms(2_900));
    assert!(!bench.leads() && !bench.has_request(Kind::DestroySession));
    bench.advance(ms(100));
    assert!(!bench.has_request(Kind::Release) && !bench.has_request(Kind::HandOver));
    bench
}

#[test]
fn former_leader_creates_no_new_session_until_its_vip_is_removed() {
    let mut bench = stuck(LeaseParams::managed(D, T).with_fence());
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.advance(T);
    assert!(!bench.has_request(Kind::CreateSession) && bench.machine.takes_part());
    bench.off();
    assert!(bench.has_request(Kind::CreateSession) && !bench.has_request(Kind::Release));
}

#[test]
fn shutdown_does_not_wait_for_removal_of_vip_that_nftables_blocks() {
    let mut bench = stuck(LeaseParams::managed(D, T).with_fence());
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.step(Event::Stop);
    assert!(matches!(bench.machine.status().phase, Phase::Stopped(_)));
}

#[test]
fn former_leader_keeps_its_session_while_stuck_vip_may_still_answer() {
    let mut bench = stuck(LeaseParams::managed(D, T));
    bench.advance(T);
    assert!(!bench.has_request(Kind::DestroySession));
}
