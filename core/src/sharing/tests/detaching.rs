//! Tests of how a group detaches from a session that other groups keep using.

use super::*;

#[test]
fn last_group_destroys_shared_session() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.leaves(A, "s1", MISSING);
    bench.by_request(B, destroy("s1"), Ok(Answer::Done));
    assert!(bench.sharing.sessions.is_empty());
}

#[test]
fn session_is_destroyed_once_if_both_groups_leave_together() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    let tickets = [A, B].map(|group| bench.submit(group, destroy("s1")));
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::Read(vec![A, B]));
    bench.done(&batch, vec![shown(MISSING), shown(lock(None, 4))]);
    let batch = bench.only();
    let expected = [(A, detach("s1", MISSING)), (B, detach("s1", lock(None, 4)))];
    assert_eq!(batch.kind, BatchKind::Change(expected.to_vec()));
    bench.done(&batch, vec![Ok(Answer::Done), Ok(Answer::Done)]);
    assert_eq!(bench.answer(tickets[0]), Some(Ok(Answer::Done)));
    assert_eq!(bench.answer(tickets[1]), None);
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::One(B, destroy("s1")));
    bench.done(&batch, vec![Ok(Answer::Done)]);
    assert_eq!(bench.answer(tickets[1]), Some(Ok(Answer::Done)));
    assert!(bench.sharing.sessions.is_empty());
}

#[test]
fn injected_bug_lets_one_group_destroy_a_session_that_others_use() {
    let mut bench = Bench::sharing(&[A, B], "s1").breaking(Rule::OneGroupEndsNoOther);
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
}

#[test]
fn injected_bug_makes_group_leave_shared_session_without_updating_store() {
    let mut bench = Bench::sharing(&[A, B], "s1").breaking(Rule::DetachIsConfirmed);
    assert_eq!(bench.at_once(A, destroy("s1")), Ok(Answer::Done));
}

/// Each case is an earlier change, its result, and whether that result lets the group leave the
/// shared session without a further request.
#[test]
fn session_cleanup_needs_no_store_request_after_successful_lock_release() {
    let successor = || crate::election::call::Successor {
        session: id("t1"),
        value: "other".to_owned(),
    };
    let release = |registered| {
        Call::Change(Change::Release {
            session: id("s1"),
            registered,
        })
    };
    let hand_over = |registered| {
        Call::Change(Change::HandOver {
            session: id("s1"),
            registered,
            successor: successor(),
            requested: false,
        })
    };
    let refused = || failed(FailureKind::Changed);
    let lost = || failed(FailureKind::Unavailable);
    for (call, result, clean) in [
        (release(true), Ok(Answer::Done), true),
        (release(true), refused(), false),
        (release(true), lost(), false),
        (release(false), Ok(Answer::Done), false),
        (hand_over(true), Ok(Answer::Done), true),
        (hand_over(true), refused(), false),
        (hand_over(false), Ok(Answer::Done), false),
        (
            Call::Change(Change::UnregisterCandidate(id("s1"))),
            Ok(Answer::Done),
            false,
        ),
    ] {
        let mut bench = Bench::sharing(&[A, B], "s1");
        bench.by_request(A, call.clone(), result.clone());
        if clean {
            assert_eq!(bench.at_once(A, destroy("s1")), Ok(Answer::Done));
        } else {
            bench.leaves(A, "s1", lock(Some("s1"), 4));
        }
        // Group B still has the session, and destroys it as its last user.
        bench.by_request(B, destroy("s1"), Ok(Answer::Done));
    }
}

#[test]
fn session_cleanup_contacts_store_if_lock_release_was_cancelled() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    let ticket = bench.submit(A, release("s1"));
    let batch = bench.only();
    bench.sharing.forget(ticket);
    bench.done(&batch, vec![Ok(Answer::Done)]);
    bench.leaves(A, "s1", MISSING);
}

#[test]
fn removing_group_from_shared_session_fails_after_three_write_conflicts() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    let ticket = bench.submit(A, destroy("s1"));
    for index in 1..=3 {
        let batch = bench.only();
        bench.done(&batch, vec![shown(lock(None, index))]);
        let (batch, call) = bench.only_change();
        assert_eq!(call, detach("s1", lock(None, index)));
        assert_eq!(bench.answer(ticket), None);
        bench.done(&batch, vec![failed(FailureKind::Changed)]);
    }
    assert_eq!(bench.answer(ticket), Some(failed(FailureKind::Changed)));
    assert_eq!(bench.sent(), []);
    assert!(bench.sharing.is_detaching(A));
    // A new call starts at once, without waiting for the postponed attempt.
    bench.leaves(A, "s1", MISSING);
    assert!(!bench.sharing.is_detaching(A));
}

#[test]
fn failed_detach_is_retried_after_one_second() {
    for fails_at_once in [true, false] {
        let mut bench = Bench::sharing(&[A, B], "s1");
        let ticket = bench.submit(A, destroy("s1"));
        let mut batch = bench.only();
        if !fails_at_once {
            bench.done(&batch, vec![shown(MISSING)]);
            batch = bench.only_change().0;
        }
        bench.done(&batch, vec![failed(FailureKind::Unavailable)]);
        let lost = Some(failed(FailureKind::Unavailable));
        assert_eq!(bench.answer(ticket), lost);
        bench.passes(SECOND - Duration::from_millis(1));
        assert_eq!(bench.at_once(B, create()), created("s1"));
        bench.passes(Duration::from_millis(1));
        bench.submit(B, create());
        bench.detaches(A, "s1", lock(Some("s1"), 4));
        assert_eq!(bench.at_once(A, destroy("s1")), Ok(Answer::Done));
    }
}

#[test]
fn group_finishes_leaving_shared_session_even_if_caller_stops_waiting() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    let ticket = bench.submit(A, destroy("s1"));
    bench.sharing.forget(ticket);
    bench.detaches(A, "s1", MISSING);
    assert_eq!(bench.answer(ticket), None);
    assert_eq!(bench.at_once(A, destroy("s1")), Ok(Answer::Done));
}

#[test]
fn asking_twice_to_leave_shared_session_sends_the_store_requests_only_once() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    let first = bench.submit(A, destroy("s1"));
    bench.sharing.forget(first);
    bench.leaves(A, "s1", MISSING);
}

#[test]
fn session_cleanup_is_retried_without_deregistration_after_permission_error() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    let ticket = bench.submit(A, destroy("s1"));
    for registered in [true, false] {
        let batch = bench.only();
        bench.done(&batch, vec![shown(MISSING)]);
        let (batch, call) = bench.only_change();
        let expected = Change::DetachSession {
            session: id("s1"),
            seen: MISSING,
            bumps_index: false,
            registered,
        };
        assert_eq!(call, expected);
        let result = if registered {
            failed(FailureKind::Denied)
        } else {
            Ok(Answer::Done)
        };
        bench.done(&batch, vec![result]);
    }
    assert_eq!(bench.answer(ticket), Some(Ok(Answer::Done)));
}

#[test]
fn stopped_group_leaves_the_session_that_it_shares_with_other_groups() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.submit(A, Call::Read);
    bench.submit(
        A,
        Call::Change(Change::MarkAbandoned {
            index: None,
            voters: VotersChange::Ignored,
        }),
    );
    bench.sharing.depart(A);
    // Only the detach is sent; the ended group's other calls are dropped.
    bench.detaches(A, "s1", lock(Some("s1"), 7));
    assert!(!bench.sharing.is_detaching(A));
    assert_eq!(bench.sharing.calls.len(), 0);
    bench.by_request(B, destroy("s1"), Ok(Answer::Done));
}

#[test]
fn failed_session_cleanup_is_retried_even_after_group_has_stopped() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.submit(A, destroy("s1"));
    let batch = bench.only();
    bench.done(&batch, vec![failed(FailureKind::Unavailable)]);
    bench.sharing.depart(A);
    assert!(bench.sharing.is_detaching(A));
    bench.detaches(A, "s1", MISSING);
    assert!(!bench.sharing.is_detaching(A));
}

#[test]
fn session_is_left_to_expire_when_its_only_user_exits() {
    let mut bench = Bench::sharing(&[A], "s1");
    bench.sharing.depart(A);
    assert_eq!(bench.sent(), []);
    assert!(bench.sharing.sessions.is_empty());
    assert!(!bench.sharing.is_detaching(A));
}

/// The store may apply a request so late that a session which the group has left holds the group's
/// lock or candidate entry again.
#[test]
fn group_releases_keys_that_a_delayed_write_locked_with_its_old_session() {
    let held = || lock(Some("s1"), 8);
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.leaves(A, "s1", MISSING);
    bench.by_request(A, create(), created("s2"));
    // First case: a consistent read shows that the old session holds the lock.
    bench.by_request(A, Call::Read, shown(held()));
    bench.detaches(A, "s1", held());
    // Second case: a watch shows that the old session holds the lock, so the group queries that
    // holder's lock-delay.
    bench.submit(A, Call::SessionLockDelay(id("s1")));
    let sent = bench.sent();
    let [read, lock_delay_query] = &sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!(read.kind, BatchKind::Read(vec![A]));
    let expected_kind = BatchKind::One(A, Call::SessionLockDelay(id("s1")));
    assert_eq!(lock_delay_query.kind, expected_kind);
    bench.done(lock_delay_query, vec![Ok(Answer::LockDelay(Some(SECOND)))]);
    bench.done(read, vec![shown(held())]);
    let (batch, call) = bench.only_change();
    assert_eq!(call, detach("s1", held()));
    bench.done(&batch, vec![Ok(Answer::Done)]);
    // Third case: the old session holds the candidate entry, so writing the entry with the new
    // session fails.
    let register = Call::Change(Change::RegisterCandidate(id("s2")));
    bench.by_request(A, register.clone(), failed(FailureKind::Held));
    bench.detaches(A, "s1", MISSING);
    bench.by_request(A, register, Ok(Answer::Done));
    // Group B still uses the session, so it does not detach.
    bench.by_request(B, Call::Read, shown(held()));
    assert_eq!(bench.sent(), []);
}

#[test]
fn new_group_releases_its_lock_if_held_by_another_local_group() {
    let held = || lock(Some("s1"), 8);
    let mut bench = Bench::sharing(&[A], "s1");
    bench.enter(B, ONE, &PreviousSession::Nothing);
    // The session that group A keeps alive holds group B's key, because the previous process used
    // it for both groups.
    bench.by_request(B, Call::Read, shown(held()));
    bench.detaches(B, "s1", held());
    // No detach is needed from a session that no group of this process uses. It expires by itself,
    // or belongs to another host.
    bench.by_request(B, Call::Read, shown(lock(Some("t1"), 9)));
    assert_eq!(bench.sent(), []);
}

/// Groups repeatedly hand over, end and start, and no internal collection may grow.
#[test]
fn memory_stays_bounded_while_groups_start_and_end() {
    let mut bench = Bench::sharing(&[A, B, C], "s0");
    bench.sharing.depart(C);
    bench.detaches(C, "s0", MISSING);
    let size = |bench: &Bench| {
        let Sharing {
            classes,
            sessions,
            services,
            refusals,
            detaches,
            shared_calls: shared,
            calls,
            reads,
            changes,
            in_flight: under_way,
            answers,
            now: _,
            numbers: _,
            broken: _,
            withdrawals,
        } = &bench.sharing;
        assert!(withdrawals.size() <= 2 * classes.len());
        format!(
            "{} {} {} {} {} {} {} {} {} {} {}",
            classes.len(),
            sessions.size(),
            services.len(),
            refusals.len(),
            detaches.size(),
            shared.size(),
            calls.len(),
            reads.len(),
            changes.len(),
            under_way.len(),
            answers.len(),
        )
    };
    let mut sizes = Vec::new();
    let (mut session, mut group) = ("s0".to_owned(), A);
    for round in 1..1_000_u64 {
        // One group gives up its session. In the first round, group B shares that session.
        if round == 1 {
            bench.leaves(A, "s0", MISSING);
        } else {
            bench.by_request(group, release(&session), Ok(Answer::Done));
            bench.by_request(group, destroy(&session), Ok(Answer::Done));
        }
        // A second group starts, creates a session that the first group then shares, and ends while
        // a read is pending.
        let guest = LocalGroupId(100 + round);
        bench
            .sharing
            .enter(guest, "3", ONE, &PreviousSession::Nothing);
        session = format!("s{round}");
        bench.by_request(guest, create(), created(&session));
        assert_eq!(bench.at_once(group, create()), created(&session));
        bench.submit(guest, Call::Read);
        bench.sharing.depart(guest);
        bench.detaches(guest, &session, MISSING);
        // A new group with the same trigger key replaces the first group.
        bench.by_request(group, destroy(&session), Ok(Answer::Done));
        bench.sharing.depart(group);
        group = LocalGroupId(10_000 + round);
        bench
            .sharing
            .enter(group, "1", ONE, &PreviousSession::Nothing);
        session = format!("t{round}");
        bench.by_request(group, create(), created(&session));
        bench.by_request(B, renew("s0"), Ok(Answer::Done));
        bench.passes(3 * SECOND);
        bench.answered.clear();
        sizes.push(size(&bench));
    }
    assert_eq!(sizes[100], sizes[998]);
}

#[test]
fn session_cleanup_needs_no_store_request_if_group_holds_no_keys() {
    let done = |change| (Call::Change(change), Ok(Answer::Done));
    let withdraw = || done(Change::UnregisterCandidate(id("s")));
    let free = || (Call::Read, shown(LockState::Released { index: 7 }));
    let acquire = |index| {
        let change = Change::Acquire {
            session: id("s"),
            index,
            voters: VotersChange::Ignored,
        };
        (Call::Change(change), failed(FailureKind::Unavailable))
    };
    let ours = (Call::Read, shown(lock(Some("s"), 7)));
    let register = done(Change::RegisterCandidate(id("s")));
    for (calls, has_left) in [
        (vec![withdraw(), free()], true),
        (vec![acquire(6), withdraw(), free()], true),
        (vec![acquire(7), withdraw(), free()], false),
        (vec![free(), withdraw()], false),
        (vec![withdraw(), ours], false),
        (vec![withdraw(), free(), register], false),
    ] {
        let mut bench = Bench::sharing(&[A, B], "s");
        for (call, result) in calls.clone() {
            let ticket = bench.submit(A, call);
            let batch = bench.only();
            bench.done(&batch, vec![result]);
            assert!(bench.answer(ticket).is_some());
        }
        let leaving = bench.submit(A, destroy("s"));
        assert_eq!(bench.answer(leaving).is_some(), has_left, "{calls:?}");
    }
}

#[test]
fn session_cleanup_does_not_trust_a_lock_read_sent_before_deregistration() {
    let mut bench = Bench::sharing(&[A, B], "s");
    bench.submit(A, Call::Read);
    let read = bench.only();
    bench.submit(A, Call::Change(Change::UnregisterCandidate(id("s"))));
    let withdrawal = bench.only();
    bench.done(&withdrawal, vec![Ok(Answer::Done)]);
    bench.done(&read, vec![shown(lock(Some("theirs"), 7))]);
    let leaving = bench.submit(A, destroy("s"));
    assert_eq!(bench.answer(leaving), None);
}

#[test]
fn session_cleanup_bumps_lock_index_only_if_an_acquire_may_be_in_flight() {
    let bumps = |mut bench: Bench| {
        let read = bench.only();
        bench.done(&read, vec![shown(LockState::Released { index: 7 })]);
        matches!(
            bench.only_change().1,
            Change::DetachSession {
                bumps_index: true,
                ..
            }
        )
    };
    let after_acquire = |index| {
        let mut bench = Bench::sharing(&[A, B], "s");
        let (session, voters) = (id("s"), VotersChange::Ignored);
        let acquire = Call::Change(Change::Acquire {
            session,
            index,
            voters,
        });
        bench.by_request(A, acquire, failed(FailureKind::Unavailable));
        bench
    };
    for (index, expected) in [(6, false), (7, true)] {
        let mut bench = after_acquire(index);
        bench.submit(A, destroy("s"));
        assert_eq!(bumps(bench), expected, "{index}");
    }
    let mut ended = after_acquire(7);
    ended.sharing.depart(A);
    assert!(bumps(ended), "what it has asked for is forgotten");
    let mut adopted = Bench::default();
    for group in [A, B] {
        let (name, session) = ("old".to_owned(), id("s"));
        adopted.enter(group, ONE, &PreviousSession::Adoptable { name, session });
    }
    adopted.submit(A, destroy("s"));
    assert!(bumps(adopted), "the last process may have asked");
}
