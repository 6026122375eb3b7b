//! Tests of a leader that waits for vip-manager to remove the VIP before it gives up the lock.

use super::takeover::{options, others};
use super::*;

fn stopped() -> Bench {
    let options = Options {
        probes: true,
        peer_interval: Some(ms(100)),
        liveness_ttl: Some(D),
        ..options()
    };
    let mut bench = Bench::leading_by(LeaseTerms::companion(D, T), options, others());
    bench.step(Event::Stop);
    bench.pass(ms(90));
    assert_eq!(bench.probe, None, "vip-manager may be adding the address");
    bench
}

fn look(bench: &mut Bench, is_here: bool) {
    bench.pass(ms(25));
    assert_eq!(bench.probe.take(), Some(Action::LookForAddress));
    bench.step(Event::Looked {
        stays_for: is_here.then_some(T),
        is_seen: is_here,
    });
}

#[test]
fn the_successor_gets_the_key_when_the_address_is_gone() {
    let mut bench = stopped();
    look(&mut bench, true);
    bench.answer(Kind::Vacate, Ok(Answer::Done));
    look(&mut bench, true);
    assert!(!bench.asks(Kind::HandOver));
    look(&mut bench, false);
    assert!(bench.asks(Kind::HandOver));
}

#[test]
fn a_host_without_the_address_hands_over_in_one_step() {
    let mut bench = stopped();
    look(&mut bench, false);
    assert!(bench.asks(Kind::HandOver) && !bench.asks(Kind::Vacate));
}

#[test]
fn the_session_is_kept_alive_until_vip_manager_has_had_its_time() {
    let mut bench = stopped();
    look(&mut bench, true);
    bench.pass(ms(500));
    bench.answer(Kind::Vacate, Ok(Answer::Done));
    let mut passed = 0;
    for _ in 0..400 {
        assert!(!bench.asks(Kind::HandOver) && !bench.asks(Kind::Release));
        passed += u32::from(bench.asks(Kind::PassLivenessCheck));
        for call in [
            Kind::PassLivenessCheck,
            Kind::RegisterLivenessCheck,
            Kind::RenewSession,
        ] {
            if bench.asks(call) {
                bench.answer(call, Ok(Answer::Done));
            }
        }
        look(&mut bench, true);
    }
    assert!(bench.asks(Kind::Release));
    assert!(bench.machine.status().is_address_left);
    assert!(
        passed >= 8 && bench.sent.len() >= 200,
        "{passed} {}",
        bench.sent.len()
    );
}

#[test]
fn a_key_that_may_still_name_this_host_is_left_to_the_lock_delay() {
    let mut bench = stopped();
    look(&mut bench, true);
    bench.answer(Kind::Vacate, Err(failure(FailureKind::Unavailable)));
    assert!(bench.asks(Kind::DestroySession) && !bench.asks(Kind::HandOver));
}
