//! Tests of a host that has seen the lock being lost or deleted, and sees nothing more until the
//! store is restored.

use super::super::answers::overwritten;
use super::*;

/// The third loss has a lower index, and so is itself a restore.
#[test]
fn snapshot_restore_does_not_immediately_reinstate_former_leader() {
    let losses = [
        (abandoned(42), Kind::Acquire),
        (missing(42), Kind::MarkAbandoned),
        (abandoned(28), Kind::Acquire),
    ];
    let leads_at_once = losses.map(|(loss, request)| {
        let mut bench = Bench::leader(LeaseParams::managed(D, T));
        for read in [held(41, "ours"), loss] {
            bench.advance(ms(400));
            bench.answer_read(read);
        }
        bench.off();
        bench.advance(D + ms(500));
        bench.answer(request, Err(failure(FailureKind::Unavailable)));
        bench.advance(ms(200));
        restored(&mut bench, held(41, "ours"));
        bench.leads()
    });
    assert_eq!(leads_at_once, [false; 3]);
}

#[test]
fn standby_delays_takeover_when_deleted_lock_key_reappears_with_older_index() {
    // If Consul serves several groups in one read, it returns no index for a missing key.
    let on_consul = [held(9, "theirs"), missing(1), released(10)];
    let on_etcd = [held(9, "theirs"), missing(12), released(10)].map(again);
    let asks = [on_consul, on_etcd].map(|[seen, deleted, unseen]| {
        let mut bench = Bench::standby(LeaseParams::managed(D, T));
        bench.answer_read(seen);
        bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
        restored(&mut bench, deleted);
        bench.advance(D + ms(500));
        bench.answer(Kind::MarkAbandoned, Err(failure(FailureKind::Unavailable)));
        bench.advance(ms(200));
        bench.answer_read(unseen);
        [D, ms(10)].map(|time| {
            bench.advance(time);
            bench.has_request(Kind::Acquire)
        })
    });
    assert_eq!(asks, [[false, true]; 2]);
}

#[test]
fn restore_of_deleted_key_is_detected_even_after_key_was_recreated() {
    let leads = [released(10), held(10, "ours")].map(|unseen| {
        let mut bench = Bench::standby(LeaseParams::managed(D, T));
        bench.answer_read(held(9, "theirs"));
        bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
        restored(&mut bench, missing(12));
        bench.answer(Kind::MarkAbandoned, Ok(Answer::Done));
        bench.answer_read(LockRead {
            created: 13,
            ..abandoned(13)
        });
        bench.advance(ms(500));
        restored(&mut bench, unseen);
        bench.leads() || bench.has_request(Kind::Acquire)
    });
    assert_eq!(leads, [false; 2]);
}

#[test]
fn restoring_deleted_lock_key_from_snapshot_does_not_immediately_make_host_leader() {
    let leads = [held(20, "ours"), overwritten(20)].map(|back| {
        let mut bench = Bench::standby(LeaseParams::managed(D, T));
        bench.answer_read(held(9, "theirs"));
        bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
        bench.answer(Kind::Watch, Ok(Answer::Lock(missing(12))));
        bench.advance(ms(200));
        let next = LockRead {
            created: 13,
            ..held(14, "next")
        };
        bench.answer(Kind::Watch, Ok(Answer::Lock(next)));
        bench.answer_read(back);
        bench.leads()
    });
    assert_eq!(leads, [false; 2]);
}
