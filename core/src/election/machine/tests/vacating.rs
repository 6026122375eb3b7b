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
    let mut bench = Bench::leading_by(LeaseParams::companion(D, T), options, others());
    bench.step(Event::Stop);
    bench.advance(ms(90));
    assert_eq!(bench.probe, None, "vip-manager may be adding the address");
    bench
}

fn report_vip_presence(bench: &mut Bench, is_here: bool) {
    bench.advance(ms(25));
    assert_eq!(bench.probe.take(), Some(Action::CheckAddress));
    bench.step(Event::AddressChecked {
        stays_for: is_here.then_some(T),
        is_seen: is_here,
    });
}

#[test]
fn handover_waits_until_vip_manager_removes_vip() {
    let mut bench = stopped();
    report_vip_presence(&mut bench, true);
    bench.answer(Kind::Vacate, Ok(Answer::Done));
    report_vip_presence(&mut bench, true);
    assert!(!bench.has_request(Kind::HandOver));
    report_vip_presence(&mut bench, false);
    assert!(bench.has_request(Kind::HandOver));
}

#[test]
fn leader_hands_over_at_once_on_shutdown_if_vip_manager_has_no_vip_to_remove() {
    let mut bench = stopped();
    report_vip_presence(&mut bench, false);
    assert!(bench.has_request(Kind::HandOver) && !bench.has_request(Kind::Vacate));
}

#[test]
fn leader_keeps_session_alive_while_waiting_for_vip_manager_to_remove_the_vip() {
    let mut bench = stopped();
    report_vip_presence(&mut bench, true);
    bench.advance(ms(500));
    bench.answer(Kind::Vacate, Ok(Answer::Done));
    let mut passed = 0;
    for _ in 0..400 {
        assert!(!bench.has_request(Kind::HandOver) && !bench.has_request(Kind::Release));
        passed += u32::from(bench.has_request(Kind::PassLivenessCheck));
        for call in [
            Kind::PassLivenessCheck,
            Kind::RegisterLivenessCheck,
            Kind::RenewSession,
        ] {
            if bench.has_request(call) {
                bench.answer(call, Ok(Answer::Done));
            }
        }
        report_vip_presence(&mut bench, true);
    }
    assert!(bench.has_request(Kind::Release));
    assert!(bench.machine.status().is_address_left);
    assert!(
        passed >= 8 && bench.sent.len() >= 200,
        "{passed} {}",
        bench.sent.len()
    );
}

#[test]
fn leader_destroys_its_session_if_it_cannot_clear_its_name_from_lock_key_on_shutdown() {
    let mut bench = stopped();
    report_vip_presence(&mut bench, true);
    bench.answer(Kind::Vacate, Err(failure(FailureKind::Unavailable)));
    assert!(bench.has_request(Kind::DestroySession) && !bench.has_request(Kind::HandOver));
}
