//! Tests of a standby's wait for the lock-delay, and of how the status reports that wait.

use super::*;
use crate::election::lock::ConfirmedLock;
use crate::election::status::LockDelay;

fn reported_lock_delay(bench: &Bench) -> Option<LockDelay> {
    bench.machine.status().lock_delay
}

#[test]
fn status_shows_whether_a_local_timer_or_consuls_lock_delay_is_blocking_takeover() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(6, "theirs"));
    assert_eq!(reported_lock_delay(&bench), None);
    bench.answer(Kind::AnyWatch, Ok(Answer::Lock(missing(7))));
    bench.answer_read(missing(7));
    assert_eq!(reported_lock_delay(&bench), None, "marked first");
    bench.answer(Kind::MarkAbandoned, Ok(Answer::Done));
    bench.answer_read(abandoned(8));
    let Some(LockDelay::Until(until)) = reported_lock_delay(&bench) else {
        panic!("{:?}", reported_lock_delay(&bench));
    };
    let left = until.since(bench.now);
    bench.advance(left - ms(1));
    assert_eq!(reported_lock_delay(&bench), Some(LockDelay::Until(until)));
    assert!(
        !bench.has_request(Kind::Acquire),
        "it asks no sooner than it said"
    );
    bench.advance(ms(1));
    assert!(bench.has_request(Kind::Acquire));
    assert_eq!(reported_lock_delay(&bench), None);

    // Consul's own lock-delay has started later, or is longer.
    for _ in 0..3 {
        bench.answer(Kind::Acquire, Err(failure(FailureKind::LockDelayed)));
        assert_eq!(reported_lock_delay(&bench), Some(LockDelay::Refused));
        bench.advance(ms(200));
        assert_eq!(
            reported_lock_delay(&bench),
            Some(LockDelay::Refused),
            "while it asks again"
        );
    }
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    assert_eq!(reported_lock_delay(&bench), None);
}

/// Returns a standby whose process has read the lock as abandoned at index 8 before the machine
/// started, and the time of that read's response.
fn after_confirmation(lease_params: LeaseParams) -> (Bench, Timestamp) {
    let answered = Timestamp::from_boot(Duration::from_secs(998));
    let read = abandoned(8);
    let mut bench = Bench::of(Params {
        confirmed_lock: Some(ConfirmedLock { read, answered }),
        ..params(lease_params)
    });
    bench.off();
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    (bench, answered)
}

#[test]
fn time_spent_starting_up_counts_towards_lock_delay() {
    let (mut bench, answered) = after_confirmation(LeaseParams::managed(D, T));
    assert!(!bench.has_request(Kind::Read), "it need not look again");
    let left = (answered + D).since(bench.now);
    assert!(left < D && left > ms(500), "{left:?}");
    bench.advance(left);
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(20));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn standby_waits_full_lock_delay_if_lock_has_changed_since_daemon_startup() {
    let (mut bench, _) = after_confirmation(LeaseParams::managed(D, T));
    // Another host has led meanwhile.
    bench.answer(Kind::Watch, Ok(Answer::Lock(abandoned(9))));
    bench.answer_read(abandoned(9));
    bench.advance(D);
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(20));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn status_of_unhealthy_host_omits_lock_delay_countdown() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(abandoned(6));
    assert!(reported_lock_delay(&bench).is_some());
    bench.step(Event::Health(Health::Bad("disk full".into())));
    assert_eq!(reported_lock_delay(&bench), None);
}
