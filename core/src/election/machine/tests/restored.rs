//! Tests of a store that was restored from a snapshot. A *forgotten leader* is one that has led
//! since the snapshot, and may still have a lease.

mod losses;

use super::takeover::{options, others, ours};
use super::vouching::{NUMBER, after_a_loss, all, guarded, heartbeat, left, show_voters, vouching};
use super::*;
use crate::election::candidate::Candidate;
use crate::election::lease::MAX_LOCK_DELAY;
use crate::election::lock::COUNTS_AGAIN;
use crate::election::voters::{MachineId, UNLISTED_WAIT};

/// Returns a standby that has waited for an abandoned lock at index 6, and has then seen another
/// host acquire the lock at index 9.
fn standby() -> Bench {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(abandoned(6));
    bench.pass(D + ms(10));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(held(9, "theirs"));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    bench.pass(D);
    bench
}

/// Shows `key` to the machine, first in a watch and then in the consistent read that follows.
fn restored(bench: &mut Bench, key: LockRead) {
    bench.answer(Kind::Watch, Ok(Answer::Lock(key.clone())));
    bench.answer_read(key);
}

#[test]
fn a_wait_that_was_over_does_not_count_for_an_ending_that_comes_back() {
    let mut bench = standby();
    restored(&mut bench, abandoned(6));
    bench.pass(D + ms(9));
    assert!(!bench.asks(Kind::Acquire));
    bench.pass(ms(1));
    assert!(bench.asks(Kind::Acquire));
}

#[test]
fn nor_where_the_next_leader_was_known_by_a_refusal_alone() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(abandoned(6));
    bench.pass(D + ms(10));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(abandoned(6));
    bench.pass(D);
    assert!(!bench.asks(Kind::Acquire));
}

#[test]
fn a_clean_ending_that_comes_back_is_waited_out() {
    let mut bench = standby();
    restored(&mut bench, released(6));
    bench.pass(D + ms(9));
    assert!(!bench.asks(Kind::Acquire));
    bench.pass(ms(1));
    assert!(bench.asks(Kind::Acquire));
}

#[test]
fn a_lock_that_is_ours_once_more_is_waited_out_and_proven() {
    let mut bench = standby();
    restored(&mut bench, held(6, "ours"));
    bench.pass(D + ms(9));
    assert!(!bench.leads() && !bench.asks(Kind::Read));
    bench.pass(ms(1));
    bench.answer_read(held(6, "ours"));
    assert!(bench.leads());
}

#[test]
fn a_leader_that_is_forgotten_before_its_lock_delay_was_known_is_given_the_longest() {
    for key in [released(6), abandoned(5)] {
        let mut bench = Bench::standby(LeaseTerms::managed(D, T));
        bench.answer_read(held(9, "theirs"));
        bench.answer(
            Kind::SessionLockDelay,
            Err(failure(FailureKind::Unavailable)),
        );
        restored(&mut bench, key);
        bench.pass(MAX_LOCK_DELAY + ms(9));
        assert!(!bench.asks(Kind::Acquire));
        bench.pass(ms(1));
        assert!(bench.asks(Kind::Acquire));
    }
}

/// The acquire checks the lock's index. It succeeds although another host has taken the lock since,
/// so the store must have been restored in between.
#[test]
fn an_acquire_that_is_carried_out_on_a_restored_state_is_waited_out() {
    let answers: [fn(&mut Bench); 2] = [
        |bench| bench.answer(Kind::Acquire, Ok(Answer::Done)),
        |bench| {
            bench.answer(Kind::Acquire, Err(failure(FailureKind::Unavailable)));
            bench.pass(ms(100));
            bench.answer_read(held(12, "ours"));
        },
    ];
    for answer in answers {
        let mut bench = Bench::standby(LeaseTerms::managed(D, T));
        bench.answer_read(abandoned(6));
        bench.pass(D + ms(10));
        assert!(bench.asks(Kind::Acquire));
        bench.answer(Kind::Watch, Ok(Answer::Lock(held(9, "theirs"))));
        answer(&mut bench);
        bench.pass(D - ms(50));
        assert!(!bench.leads());
        bench.pass(ms(70));
        bench.answer_read(held(12, "ours"));
        assert!(bench.leads());
    }
}

/// No process uses the restored session any more, and all hosts would have to wait for its TTL.
#[test]
fn a_session_of_ours_that_comes_back_with_the_lock_is_ended() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(held(9, "theirs"));
    bench.pass(T);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    // The ended session's watch never gets a response.
    bench
        .under_way
        .retain(|(_, call)| *call != Call::Watch { index: 9 });
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(held(9, "theirs"));
    restored(&mut bench, held(5, "ours"));
    assert!(bench.asks(Kind::DestroySession));
}

/// Otherwise the new session could not write this host's candidate entry until the restored
/// session's TTL had expired.
#[test]
fn a_session_of_ours_that_comes_back_with_our_candidate_entry_is_ended() {
    let mut bench = Bench::with(options(), others());
    bench.pass(T);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    // The ended session's other requests never get a response.
    bench
        .under_way
        .retain(|(_, call)| matches!(call, Call::DestroySession(_)));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_group(5, vec![ours()], None);
    bench.answer(Kind::RegisterCandidate, Err(failure(FailureKind::Held)));
    assert!(bench.asks(Kind::DestroySession));
}

/// This process has never used the restored session, but the session's candidate entry identifies
/// this host.
#[test]
fn so_is_one_of_an_earlier_process() {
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
        assert_eq!(bench.asks(Kind::DestroySession), is_ended);
    }
}

/// Another host has taken the lock since the restore, and so has waited for the leader that the
/// store forgot. This host need not wait any longer.
#[test]
fn the_wait_ends_when_another_host_leads() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(held(9, "theirs"));
    bench.answer(
        Kind::SessionLockDelay,
        Err(failure(FailureKind::Unavailable)),
    );
    restored(&mut bench, released(5));
    bench.pass(D + ms(10));
    assert!(!bench.asks(Kind::Acquire));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(20, "next"))));
    bench.answer_read(held(20, "next"));
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(21))));
    assert!(bench.asks(Kind::Acquire));
}

#[test]
fn a_proof_that_was_under_way_is_asked_for_again() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(held(9, "theirs"));
    bench.answer(Kind::Watch, Ok(Answer::Lock(missing(12))));
    assert!(bench.asks(Kind::Read));
    bench.answer(Kind::WatchThroughLeader, Ok(Answer::Lock(released(6))));
    bench.answer_read(held(9, "theirs"));
    bench.answer_read(released(6));
}

/// Two snapshots are restored in a row. The first shows another leader, and the second shows the
/// lock as ours again, at the index that the watch has last seen.
#[test]
fn a_lock_that_comes_back_at_the_index_that_was_seen_last_is_found() {
    let mut bench = Bench::leading(options(), others());
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(41, "ours"))));
    bench.pass(ms(400));
    bench.answer_read(held(28, "theirs"));
    assert!(!bench.leads());
    bench.pass(Duration::from_secs(1));
    assert!(!bench.asks(Kind::Read));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(41, "ours"))));
    assert!(bench.asks(Kind::Read));
}

/// A lagging server shows an old state in a watch, but no consistent read does.
#[test]
fn an_old_watch_holds_nobody_up() {
    let mut bench = standby();
    bench.answer(Kind::Watch, Ok(Answer::Lock(abandoned(6))));
    bench.answer_read(released(10));
    assert!(bench.asks(Kind::Acquire));
}

/// Returns `read` for a key that was created again at index 3.
fn created_anew(read: LockRead) -> LockRead {
    LockRead { created: 3, ..read }
}

/// Returns a standby that sees another host lead after Consul has lost all data, and has restarted
/// its indexes from zero.
fn begun_anew() -> Bench {
    let mut bench = standby();
    bench.answer(Kind::Watch, Ok(Answer::Lock(missing(2))));
    bench.answer_read(missing(2));
    bench.answer(Kind::MarkAbandoned, Err(failure(FailureKind::Changed)));
    bench.answer_read(created_anew(abandoned(3)));
    bench.pass(D + ms(10));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(created_anew(held(4, "next")));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    bench
}

#[test]
fn after_everything_was_lost_a_planned_move_needs_no_wait() {
    let mut bench = begun_anew();
    let released = created_anew(released(5));
    bench.answer(Kind::Watch, Ok(Answer::Lock(released)));
    assert!(bench.asks(Kind::Acquire));
}

/// The leader has rewritten an overwritten key, so its voter list no longer guards the lock. The
/// leader still relies on that list, unless it deletes it.
#[test]
fn a_list_counts_without_its_guard_when_everything_is_lost() {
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
            bench.pass(ms(300));
            bench.answer_group(2, all(), None);
        }
        restored(&mut bench, created_anew(abandoned(3)));
        bench.pass(wait - ms(100));
        assert!(!bench.asks(Kind::Acquire), "{is_deleted}");
        bench.pass(ms(700));
        assert!(bench.asks(Kind::Acquire), "{is_deleted}");
    }
}

fn again(read: LockRead) -> LockRead {
    let created = COUNTS_AGAIN;
    LockRead { created, ..read }
}

/// Returns a standby that sees another host lead after the restore of a store that reuses its
/// indexes, as etcd does.
fn counted_again() -> Bench {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(again(released(899)));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(again(held(900, "theirs")));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    restored(&mut bench, again(released(6)));
    bench.pass(D + ms(9));
    assert!(!bench.asks(Kind::Acquire));
    bench.pass(ms(1));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Held)));
    bench.answer_read(again(held(7, "next")));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    bench
}

#[test]
fn where_indexes_are_used_again_a_restore_is_waited_out_once() {
    let mut bench = counted_again();
    bench.answer(Kind::Watch, Ok(Answer::Lock(again(released(8)))));
    assert!(bench.asks(Kind::Acquire));
}

#[test]
fn so_is_a_second_one_that_brings_back_what_the_first_has_undone() {
    let mut bench = counted_again();
    restored(&mut bench, again(released(899)));
    bench.pass(D + ms(9));
    assert!(!bench.asks(Kind::Acquire));
    bench.pass(ms(1));
    assert!(bench.asks(Kind::Acquire));
}

/// This host has missed the restore, and the later tenure that has reused the same indexes.
#[test]
fn another_ending_at_the_same_index_is_waited_out_anew() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(again(abandoned(6)));
    bench.pass(D - ms(100));
    let state = LockState::Abandoned {
        index: 6,
        value: "web3".to_owned(),
        list: None,
    };
    let mut other = again(abandoned(7));
    other.state = state;
    bench.answer(Kind::Watch, Ok(Answer::Lock(other.clone())));
    bench.pass(ms(110));
    assert!(!bench.asks(Kind::Acquire));
    bench.answer_read(other);
    bench.pass(D + ms(9));
    assert!(!bench.asks(Kind::Acquire));
    bench.pass(ms(1));
    assert!(bench.asks(Kind::Acquire));
}

/// Deleting a key manually uncovers an older key of this host, whose index is slightly higher.
#[test]
fn only_a_lock_that_was_taken_after_the_restore_ends_the_wait() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(again(held(20, "theirs")));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    let at = |index, read| LockRead {
        index,
        ..again(read)
    };
    restored(&mut bench, at(7, abandoned(6)));
    bench.pass(ms(300));
    restored(&mut bench, at(11, held(7, "ours")));
    assert!(!bench.leads());
    bench.pass(D);
    bench.answer_read(at(11, held(7, "ours")));
    assert!(bench.leads());
}

/// Consul has lost all data, and a snapshot from before that loss is restored while another host
/// leads. The snapshot's index is higher than the current one.
#[test]
fn a_snapshot_of_the_consul_before_that_is_waited_out() {
    for created in [1, 7] {
        let mut bench = begun_anew();
        let released = LockRead {
            created,
            ..released(8)
        };
        restored(&mut bench, released);
        bench.pass(D + ms(9));
        assert!(!bench.asks(Kind::Acquire));
        bench.pass(ms(1));
        assert!(bench.asks(Kind::Acquire));
    }
}

/// The voter that frees the lock may have missed both the restore and the leader that the store has
/// forgotten.
#[test]
fn a_lock_that_is_freed_after_a_restore_is_still_waited_out() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(held(20, "theirs"));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    for read in [held(8, "earlier"), released(30)] {
        bench.pass(ms(200));
        bench.answer(Kind::Watch, Ok(Answer::Lock(read.clone())));
        bench.answer_read(read);
    }
    bench.pass(D - ms(300));
    assert!(!bench.asks(Kind::Acquire));
    bench.pass(ms(400));
    assert!(bench.asks(Kind::Acquire));
}

#[test]
fn a_tenure_that_has_left_the_lock_as_it_was_is_waited_out() {
    for free in [released, abandoned] {
        let mut bench = Bench::standby(LeaseTerms::managed(D, T));
        bench.answer_read(abandoned(6));
        let shown = |index, read| Ok(Answer::Lock(LockRead { index, ..read }));
        bench.answer(Kind::Watch, shown(7, held(6, "theirs")));
        bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
        bench.pass(D);
        bench.answer(Kind::Watch, shown(8, free(6)));
        bench.pass(D + ms(9));
        assert!(!bench.asks(Kind::Acquire));
        bench.pass(ms(1));
        assert!(bench.asks(Kind::Acquire));
    }
}

#[test]
fn a_late_acquire_of_our_own_does_not_end_the_wait_for_a_forgotten_leader() {
    let mut bench = standby();
    restored(&mut bench, abandoned(6));
    bench.pass(ms(200));
    restored(&mut bench, held(12, "ours"));
    assert!(!bench.leads());
    bench.pass(D);
    bench.answer_read(held(12, "ours"));
    assert!(bench.leads());
}

#[test]
fn nor_does_that_of_another_host() {
    let mut bench = standby();
    restored(&mut bench, abandoned(6));
    for state in [held(12, "theirs"), released(13)] {
        bench.pass(ms(200));
        bench.answer(Kind::Watch, Ok(Answer::Lock(state.clone())));
        assert!(!bench.asks(Kind::Acquire));
        bench.answer_read(state);
    }
    assert!(!bench.asks(Kind::Acquire));
    bench.pass(D);
    assert!(bench.asks(Kind::Acquire));
}

#[test]
fn who_stops_during_that_wait_does_not_say_that_no_address_is_up() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(abandoned(6));
    bench.pass(D + ms(10));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(9, "theirs"))));
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    bench.step(Event::Stop);
    bench.off();
    assert!(!bench.asks(Kind::Release) && bench.asks(Kind::DestroySession));
}

#[test]
fn a_voter_whose_late_acquire_is_carried_out_keeps_its_promise() {
    let mut bench = after_a_loss(&[("web2", 2), ("web1", 1)]);
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    for index in [21, 8] {
        bench.pass(ms(200));
        restored(&mut bench, left(index, "web2", Some(NUMBER)));
    }
    bench.pass(D - ms(500));
    bench.vouched.clear();
    bench.step(heartbeat(bench.now.sequence()));
    assert!(!bench.vouched.is_empty());
    bench.pass(ms(1_000));
    restored(&mut bench, held(30, "ours"));
    assert!(!bench.leads());
    bench.pass(D - ms(900));
    bench.answer_read(held(30, "ours"));
    assert!(bench.leads());
}

/// A handover to this host looks like a restore too, if an earlier acquire of this host got no
/// response.
#[test]
fn the_wait_after_a_late_acquire_also_ends_when_another_host_leads() {
    let mut bench = Bench::standby(LeaseTerms::managed(D, T));
    bench.answer_read(released(6));
    bench.answer(Kind::Acquire, Err(failure(FailureKind::Unavailable)));
    bench.pass(ms(100));
    bench.answer_read(held(9, "theirs"));
    restored(&mut bench, held(12, "ours"));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench
        .under_way
        .retain(|(_, call)| !matches!(call, Call::Watch { .. }));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(abandoned(13));
    bench.pass(D * 2);
    assert!(!bench.asks(Kind::Acquire));
    restored(&mut bench, held(20, "third"));
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(21))));
    assert!(bench.asks(Kind::Acquire));
}

#[test]
fn a_leader_that_has_seen_its_successor_releases_nothing_when_it_stops() {
    let mut bench = Bench::leader(LeaseTerms::managed(D, T));
    bench.pass(D / 4);
    bench.answer_read(held(9, "theirs"));
    bench.off();
    assert!(!bench.leads());
    bench.step(Event::Stop);
    assert!(!bench.asks(Kind::Release) && bench.asks(Kind::DestroySession));
}

#[test]
fn nor_when_a_watch_has_hinted_that_the_lock_is_its_own_again() {
    let mut bench = Bench::leader(LeaseTerms::managed(D, T));
    bench.pass(D / 4);
    bench.answer_read(held(9, "theirs"));
    bench.off();
    bench.pass(D);
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(6, "ours"))));
    bench.step(Event::Stop);
    assert!(!bench.asks(Kind::Release) && bench.asks(Kind::DestroySession));
}

#[test]
fn a_candidate_that_stops_releases_no_lock_that_a_restore_has_given_it() {
    for (index, releases) in [(6, false), (10, true)] {
        let mut bench = Bench::with(options(), others());
        bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
        bench.answer(Kind::Watch, Ok(Answer::Lock(held(9, "theirs"))));
        bench.under_way.clear();
        bench.step(Event::Stop);
        bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
        bench.answer_read(held(index, "ours"));
        assert_eq!(
            bench.asks(Kind::Release) || bench.asks(Kind::HandOver),
            releases
        );
    }
}
