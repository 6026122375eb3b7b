//! Tests of a store that was restored from a snapshot. A *forgotten leader* is one that has led
//! since the snapshot, and may still have a lease.

mod losses;

use super::takeover::{options, others, ours};
use super::vouching::{NUMBER, after_a_loss, all, guarded, heartbeat, left, show_voters, vouching};
use super::*;
use crate::election::candidate::Candidate;
use crate::election::lease::MAX_LOCK_DELAY;
use crate::election::lock::REUSES_INDEXES;
use crate::election::voters::{MachineId, UNLISTED_WAIT};

/// Returns a standby that has waited for an abandoned lock at index 6, and has then seen another
/// host acquire the lock at index 9.
fn standby() -> Bench {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(abandoned(6));
    bench.advance(D + ms(10));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(held(9, "theirs"));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    bench.advance(D);
    bench
}

/// Shows `key` to the machine, first in a watch and then in the consistent read that follows.
fn restored(bench: &mut Bench, key: LockRead) {
    bench.answer(Kind::Watch, Ok(Answer::Lock(key.clone())));
    bench.answer_read(key);
}

#[test]
fn standby_waits_full_lock_delay_after_snapshot_restore() {
    let mut bench = standby();
    restored(&mut bench, abandoned(6));
    bench.advance(D + ms(9));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(1));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn standby_waits_another_lock_delay_after_losing_race_for_lock() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(abandoned(6));
    bench.advance(D + ms(10));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(abandoned(6));
    bench.advance(D);
    assert!(!bench.has_request(Kind::Acquire));
}

#[test]
fn standby_waits_lock_delay_when_restore_brings_back_released_lock() {
    let mut bench = standby();
    restored(&mut bench, released(6));
    bench.advance(D + ms(9));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(1));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn host_that_gets_lock_through_snapshot_restore_waits_one_lock_delay_before_leading() {
    let mut bench = standby();
    restored(&mut bench, held(6, "ours"));
    bench.advance(D + ms(9));
    assert!(!bench.leads() && !bench.has_request(Kind::Read));
    bench.advance(ms(1));
    bench.answer_read(held(6, "ours"));
    assert!(bench.leads());
}

#[test]
fn standby_waits_maximum_lock_delay_after_restore_if_leaders_delay_is_unknown() {
    for key in [released(6), abandoned(5)] {
        let mut bench = Bench::standby(LeaseParams::managed(D, T));
        bench.answer_read(held(9, "theirs"));
        bench.answer(
            Kind::SessionLockDelay,
            Err(failure(FailureKind::Unavailable)),
        );
        restored(&mut bench, key);
        bench.advance(MAX_LOCK_DELAY + ms(9));
        assert!(!bench.has_request(Kind::Acquire));
        bench.advance(ms(1));
        assert!(bench.has_request(Kind::Acquire));
    }
}

/// The acquire checks the lock's index. It succeeds although another host has taken the lock since,
/// so the store must have been restored in between.
#[test]
fn host_delays_leading_if_successful_acquire_implies_store_was_rolled_back() {
    let answers: [fn(&mut Bench); 2] = [
        |bench| bench.answer(Kind::Acquire, Ok(Answer::Done)),
        |bench| {
            bench.answer(Kind::Acquire, Err(failure(FailureKind::Unavailable)));
            bench.advance(ms(100));
            bench.answer_read(held(12, "ours"));
        },
    ];
    for answer in answers {
        let mut bench = Bench::standby(LeaseParams::managed(D, T));
        bench.answer_read(abandoned(6));
        bench.advance(D + ms(10));
        assert!(bench.has_request(Kind::Acquire));
        bench.answer(Kind::Watch, Ok(Answer::Lock(held(9, "theirs"))));
        answer(&mut bench);
        bench.advance(D - ms(50));
        assert!(!bench.leads());
        bench.advance(ms(70));
        bench.answer_read(held(12, "ours"));
        assert!(bench.leads());
    }
}

/// No process uses the restored session any more, and all hosts would have to wait for its TTL.
#[test]
fn host_destroys_its_old_session_when_restore_revives_it_as_lock_holder() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(9, "theirs"));
    bench.advance(T);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    // The ended session's watch never gets a response.
    bench
        .in_flight
        .retain(|(_, call)| *call != Call::Watch { index: 9 });
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(held(9, "theirs"));
    restored(&mut bench, held(5, "ours"));
    assert!(bench.has_request(Kind::DestroySession));
}

/// Otherwise the new session could not write this host's candidate entry until the restored
/// session's TTL had expired.
#[test]
fn host_destroys_its_old_session_if_a_snapshot_restore_brings_it_back() {
    let mut bench = Bench::with(options(), others());
    bench.advance(T);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    // The ended session's other requests never get a response.
    bench
        .in_flight
        .retain(|(_, call)| matches!(call, Call::DestroySession(_)));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_group(5, vec![ours()], None);
    bench.answer(Kind::RegisterCandidate, Err(failure(FailureKind::Held)));
    assert!(bench.has_request(Kind::DestroySession));
}

/// This process has never used the restored session, but the session's candidate entry identifies
/// this host.
#[test]
fn daemon_destroys_its_old_session_restored_from_snapshot() {
    let elsewhere = ours().contact.map(|own| Contact {
        address: ([10, 0, 0, 9], 8547).into(),
        ..own
    });
    for (machine, first_contact, is_ended) in [
        (1, ours().contact, true),
        (9, ours().contact, false),
        (1, elsewhere, false),
    ] {
        let options = Options {
            first_contact,
            machine: Some(MachineId(1)),
            ..options()
        };
        let earlier = Candidate {
            session: SessionId::new("earlier"),
            machine: Some(MachineId(machine)),
            ..ours()
        };
        let mut bench = Bench::with(options, others());
        restored(&mut bench, held(3, "earlier"));
        bench.answer_group(7, vec![earlier], None);
        bench.answer(Kind::RegisterCandidate, Err(failure(FailureKind::Held)));
        assert_eq!(bench.has_request(Kind::DestroySession), is_ended);
    }
}

/// Another host has taken the lock since the restore, and so has waited for the leader that the
/// store forgot. This host need not wait any longer.
#[test]
fn wait_after_snapshot_restore_ends_once_another_host_has_led() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(9, "theirs"));
    bench.answer(
        Kind::SessionLockDelay,
        Err(failure(FailureKind::Unavailable)),
    );
    restored(&mut bench, released(5));
    bench.advance(D + ms(10));
    assert!(!bench.has_request(Kind::Acquire));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(20, "next"))));
    bench.answer_read(held(20, "next"));
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(21))));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn standby_rereads_lock_if_snapshot_is_restored_during_a_read() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(9, "theirs"));
    bench.answer(Kind::Watch, Ok(Answer::Lock(missing(12))));
    assert!(bench.has_request(Kind::Read));
    bench.answer(Kind::WatchThroughLeader, Ok(Answer::Lock(released(6))));
    bench.answer_read(held(9, "theirs"));
    bench.answer_read(released(6));
}

/// Two snapshots are restored in a row. The first shows another leader, and the second shows the
/// lock as ours again, at the index that the watch has last seen.
#[test]
fn host_rereads_lock_after_snapshot_restore_even_if_watch_index_is_unchanged() {
    let mut bench = Bench::leading(options(), others());
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(41, "ours"))));
    bench.advance(ms(400));
    bench.answer_read(held(28, "theirs"));
    assert!(!bench.leads());
    bench.advance(Duration::from_secs(1));
    assert!(!bench.has_request(Kind::Read));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(41, "ours"))));
    assert!(bench.has_request(Kind::Read));
}

/// A lagging server shows an old state in a watch, but no consistent read does.
#[test]
fn stale_watch_result_is_not_mistaken_for_snapshot_restore() {
    let mut bench = standby();
    bench.answer(Kind::Watch, Ok(Answer::Lock(abandoned(6))));
    bench.answer_read(released(10));
    assert!(bench.has_request(Kind::Acquire));
}

/// Returns `read` for a key that was created again at index 3.
fn recreated(read: LockRead) -> LockRead {
    LockRead { created: 3, ..read }
}

/// Returns a standby that sees another host lead after Consul has lost all data, and has restarted
/// its indexes from zero.
fn restarted() -> Bench {
    let mut bench = standby();
    bench.answer(Kind::Watch, Ok(Answer::Lock(missing(2))));
    bench.answer_read(missing(2));
    bench.answer(Kind::MarkAbandoned, Err(failure(FailureKind::Changed)));
    bench.answer_read(recreated(abandoned(3)));
    bench.advance(D + ms(10));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(recreated(held(4, "next")));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    bench
}

#[test]
fn released_lock_is_acquired_immediately_despite_earlier_store_data_loss() {
    let mut bench = restarted();
    let released = recreated(released(5));
    bench.answer(Kind::Watch, Ok(Answer::Lock(released)));
    assert!(bench.has_request(Kind::Acquire));
}

/// The leader has rewritten an overwritten key, so its voter list no longer guards the lock. The
/// leader still relies on that list, unless it deletes it.
#[test]
fn store_data_loss_does_not_shorten_standbys_takeover_delay() {
    for (is_deleted, wait) in [(false, UNLISTED_WAIT), (true, D)] {
        let mut bench = Bench::with(vouching(), all());
        bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
        show_voters(&mut bench, 20, NUMBER, &[("web2", 2), ("web3", 3)]);
        bench.answer(Kind::Watch, Ok(Answer::Lock(guarded(20, "theirs", NUMBER))));
        bench.answer(Kind::Watch, Ok(Answer::Lock(held(22, "theirs"))));
        if is_deleted {
            bench.answer_group(22, all(), None);
        }
        for _ in 0..2 {
            bench.advance(ms(300));
            bench.answer_group(2, all(), None);
        }
        restored(&mut bench, recreated(abandoned(3)));
        bench.advance(wait - ms(100));
        assert!(!bench.has_request(Kind::Acquire), "{is_deleted}");
        bench.advance(ms(700));
        assert!(bench.has_request(Kind::Acquire), "{is_deleted}");
    }
}

fn again(read: LockRead) -> LockRead {
    let created = REUSES_INDEXES;
    LockRead { created, ..read }
}

/// Returns a standby that sees another host lead after the restore of a store that reuses its
/// indexes, as etcd does.
fn counted_again() -> Bench {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(again(released(899)));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(again(held(900, "theirs")));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    restored(&mut bench, again(released(6)));
    bench.advance(D + ms(9));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(1));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(again(held(7, "next")));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    bench
}

#[test]
fn lock_delay_is_not_repeated_when_store_reuses_indexes_after_snapshot_restore() {
    let mut bench = counted_again();
    bench.answer(Kind::Watch, Ok(Answer::Lock(again(released(8)))));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn second_snapshot_restore_makes_standby_wait_another_lock_delay() {
    let mut bench = counted_again();
    restored(&mut bench, again(released(899)));
    bench.advance(D + ms(9));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(1));
    assert!(bench.has_request(Kind::Acquire));
}

/// This host has missed the restore, and the later tenure that has reused the same indexes.
#[test]
fn standby_restarts_lock_delay_if_lock_value_changes_but_index_does_not() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(again(abandoned(6)));
    bench.advance(D - ms(100));
    let state = LockState::Abandoned {
        index: 6,
        value: "web3".to_owned(),
        list: None,
    };
    let mut other = again(abandoned(7));
    other.state = state;
    bench.answer(Kind::Watch, Ok(Answer::Lock(other.clone())));
    bench.advance(ms(110));
    assert!(!bench.has_request(Kind::Acquire));
    bench.answer_read(other);
    bench.advance(D + ms(9));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(1));
    assert!(bench.has_request(Kind::Acquire));
}

/// Deleting a key manually uncovers an older key of this host, whose index is slightly higher.
#[test]
fn host_that_gets_lock_through_manual_key_deletion_still_waits_lock_delay() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(again(held(20, "theirs")));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    let at = |index, read| LockRead {
        index,
        ..again(read)
    };
    restored(&mut bench, at(7, abandoned(6)));
    bench.advance(ms(300));
    restored(&mut bench, at(11, held(7, "ours")));
    assert!(!bench.leads());
    bench.advance(D);
    bench.answer_read(at(11, held(7, "ours")));
    assert!(bench.leads());
}

/// Consul has lost all data, and a snapshot from before that loss is restored while another host
/// leads. The snapshot's index is higher than the current one.
#[test]
fn standby_waits_lock_delay_even_if_restored_snapshot_has_higher_index() {
    for created in [1, 7] {
        let mut bench = restarted();
        let released = LockRead {
            created,
            ..released(8)
        };
        restored(&mut bench, released);
        bench.advance(D + ms(9));
        assert!(!bench.has_request(Kind::Acquire));
        bench.advance(ms(1));
        assert!(bench.has_request(Kind::Acquire));
    }
}

/// The voter that frees the lock may have missed both the restore and the leader that the store has
/// forgotten.
#[test]
fn standby_waits_lock_delay_after_snapshot_restore_even_if_lock_is_free() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(held(20, "theirs"));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    for read in [held(8, "earlier"), released(30)] {
        bench.advance(ms(200));
        bench.answer(Kind::Watch, Ok(Answer::Lock(read.clone())));
        bench.answer_read(read);
    }
    bench.advance(D - ms(300));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(400));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn standby_waits_lock_delay_if_lock_was_held_and_freed_without_its_index_changing() {
    for free in [released, abandoned] {
        let mut bench = Bench::standby(LeaseParams::managed(D, T));
        bench.answer_read(abandoned(6));
        let shown = |index, read| Ok(Answer::Lock(LockRead { index, ..read }));
        bench.answer(Kind::Watch, shown(7, held(6, "theirs")));
        bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
        bench.advance(D);
        bench.answer(Kind::Watch, shown(8, free(6)));
        bench.advance(D + ms(9));
        assert!(!bench.has_request(Kind::Acquire));
        bench.advance(ms(1));
        assert!(bench.has_request(Kind::Acquire));
    }
}

#[test]
fn lock_delay_after_snapshot_restore_continues_even_if_this_host_gets_lock() {
    let mut bench = standby();
    restored(&mut bench, abandoned(6));
    bench.advance(ms(200));
    restored(&mut bench, held(12, "ours"));
    assert!(!bench.leads());
    bench.advance(D);
    bench.answer_read(held(12, "ours"));
    assert!(bench.leads());
}

#[test]
fn lock_delay_after_snapshot_restore_continues_even_if_another_host_releases_lock() {
    let mut bench = standby();
    restored(&mut bench, abandoned(6));
    for state in [held(12, "theirs"), released(13)] {
        bench.advance(ms(200));
        bench.answer(Kind::Watch, Ok(Answer::Lock(state.clone())));
        assert!(!bench.has_request(Kind::Acquire));
        bench.answer_read(state);
    }
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(D);
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn host_stopped_right_after_snapshot_restore_does_not_release_lock() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(abandoned(6));
    bench.advance(D + ms(10));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(9, "theirs"))));
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    bench.step(Event::Stop);
    bench.off();
    assert!(!bench.has_request(Kind::Release) && bench.has_request(Kind::DestroySession));
}

#[test]
fn standby_keeps_promise_not_to_take_over_even_if_it_gets_the_lock() {
    let mut bench = after_a_loss(&[("web2", 2), ("web1", 1)]);
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    for index in [21, 8] {
        bench.advance(ms(200));
        restored(&mut bench, left(index, "web2", Some(NUMBER)));
    }
    bench.advance(D - ms(500));
    bench.vouched.clear();
    bench.step(heartbeat(bench.now.sequence()));
    assert!(!bench.vouched.is_empty());
    bench.advance(ms(1_000));
    restored(&mut bench, held(30, "ours"));
    assert!(!bench.leads());
    bench.advance(D - ms(900));
    bench.answer_read(held(30, "ours"));
    assert!(bench.leads());
}

/// A handover to this host looks like a restore too, if an earlier acquire of this host got no
/// response.
#[test]
fn standby_stops_suspecting_store_rollback_once_another_host_has_led() {
    let mut bench = Bench::standby(LeaseParams::managed(D, T));
    bench.answer_read(released(6));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Unavailable)));
    bench.advance(ms(100));
    bench.answer_read(held(9, "theirs"));
    restored(&mut bench, held(12, "ours"));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench
        .in_flight
        .retain(|(_, call)| !matches!(call, Call::Watch { .. }));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(abandoned(13));
    bench.advance(D * 2);
    assert!(!bench.has_request(Kind::Acquire));
    restored(&mut bench, held(20, "third"));
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(21))));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn former_leader_does_not_release_lock_on_shutdown_after_seeing_another_host_hold_it() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    bench.advance(D / 4);
    bench.answer_read(held(9, "theirs"));
    bench.off();
    assert!(!bench.leads());
    bench.step(Event::Stop);
    assert!(!bench.has_request(Kind::Release) && bench.has_request(Kind::DestroySession));
}

#[test]
fn former_leader_does_not_release_its_old_lock_restored_from_snapshot() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    bench.advance(D / 4);
    bench.answer_read(held(9, "theirs"));
    bench.off();
    bench.advance(D);
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(6, "ours"))));
    bench.step(Event::Stop);
    assert!(!bench.has_request(Kind::Release) && bench.has_request(Kind::DestroySession));
}

#[test]
fn shutdown_does_not_release_lock_that_was_restored_from_snapshot() {
    for (index, releases) in [(6, false), (10, true)] {
        let mut bench = Bench::with(options(), others());
        bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
        bench.answer(Kind::Watch, Ok(Answer::Lock(held(9, "theirs"))));
        bench.in_flight.clear();
        bench.step(Event::Stop);
        bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
        bench.answer_read(held(index, "ours"));
        assert_eq!(
            bench.has_request(Kind::Release) || bench.has_request(Kind::HandOver),
            releases
        );
    }
}
