//! Tests of which calls are batched into one request, which are deduplicated, and which are sent
//! separately.

use super::*;
use crate::sharing::batches::{OTHERS, OVERDUE, READS, max_operations};

#[test]
fn simultaneous_reads_are_batched_into_one_request() {
    let mut bench = Bench::of(&[A, B, C]);
    let tickets = [A, B, C].map(|group| bench.submit(group, Call::Read));
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::Read(vec![A, B, C]));
    let results: Vec<Outcome> = (1..=3).map(|index| shown(lock(None, index))).collect();
    bench.done(&batch, results.clone());
    for (ticket, result) in tickets.into_iter().zip(results) {
        assert_eq!(bench.answer(ticket), Some(result));
    }
}

#[test]
fn new_read_does_not_reuse_the_response_to_a_read_already_in_flight() {
    let mut bench = Bench::of(&[A, B]);
    let first = bench.submit(A, Call::Read);
    let batch = bench.only();
    let again = bench.submit(A, Call::Read);
    let other = bench.submit(B, Call::Read);
    bench.done(&batch, vec![shown(MISSING)]);
    assert_eq!(bench.answer(first), Some(shown(MISSING)));
    assert_eq!((bench.answer(again), bench.answer(other)), (None, None));
    assert_eq!(bench.only().kind, BatchKind::Read(vec![A, B]));
    let late = bench.submit(A, Call::Read);
    assert_eq!(bench.answer(late), None);
}

#[test]
fn number_of_requests_in_flight_is_limited() {
    let mut bench = Bench::of(&[A]);
    for number in 0..40 {
        bench.submit(LocalGroupId(number), Call::Read);
        bench.submit(A, Call::Change(Change::DropSwitchover { index: number }));
        bench.submit(A, destroy(&format!("t{number}")));
        // Each call is sent immediately until the limits on requests in flight are reached.
        if number < 20 {
            let sent = bench.sent();
            let in_flight = bench.sharing.in_flight.len();
            assert!(in_flight <= READS + CHANGES + OTHERS, "{in_flight}");
            assert_eq!(sent.is_empty(), number >= OTHERS as u64, "{sent:?}");
        }
    }
    let in_flight = bench.sharing.in_flight.values();
    let reads = in_flight.filter(|kind| matches!(kind, InFlight::Read(_)));
    assert_eq!(reads.count(), READS);
    assert_eq!(bench.sharing.in_flight.len(), READS + CHANGES + OTHERS);
}

#[test]
fn reads_beyond_concurrency_limit_are_batched_until_a_slot_is_free() {
    let mut bench = Bench::of(&[A]);
    let mut batches = Vec::new();
    for group in 1..=READS {
        bench.submit(LocalGroupId(group as u64), Call::Read);
        batches.push(bench.only());
    }
    for group in [7, 8, 9] {
        bench.submit(LocalGroupId(group), Call::Read);
    }
    assert_eq!(bench.sent(), []);
    bench.done(&batches[0], vec![shown(MISSING)]);
    assert_eq!(
        bench.only().kind,
        BatchKind::Read([7, 8, 9].map(LocalGroupId).to_vec())
    );
}

#[test]
fn retry_is_sent_even_if_earlier_attempts_are_still_unanswered() {
    let mut bench = Bench::sharing(&[A, B], "s0");
    for call in [Call::Read, renew("s0")] {
        let mut sent = Vec::new();
        for _ in 0..=OVERDUE {
            let ticket = bench.submit(A, call.clone());
            sent.push((ticket, bench.only()));
        }
        // A slow response is still delivered to the call that has been waiting for it.
        for (ticket, batch) in sent {
            let answer = if call == Call::Read {
                shown(MISSING)
            } else {
                Ok(Answer::Done)
            };
            bench.done(&batch, vec![answer.clone()]);
            assert_eq!(bench.answer(ticket), Some(answer));
        }
    }
}

#[test]
fn duplicate_queued_reads_are_sent_once_and_both_answered() {
    let mut bench = Bench::of(&[A, B]);
    let tickets = [A, B, A].map(|group| bench.submit(group, Call::Read));
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::Read(vec![A, B]));
    let (ours, theirs) = (shown(lock(None, 3)), shown(MISSING));
    bench.done(&batch, vec![ours.clone(), theirs.clone()]);
    let answers = tickets.map(|ticket| bench.answer(ticket));
    assert_eq!(answers, [ours.clone(), theirs, ours].map(Some));
}

#[test]
fn batch_holds_at_most_sixty_four_operations() {
    let groups: Vec<LocalGroupId> = (0..100).map(LocalGroupId).collect();
    // Each case is a kind of call, and how many such calls fit into one transaction.
    let calls = [
        (Call::Change(Change::RegisterCandidate(id("s1"))), 64),
        (
            Call::Change(Change::MarkAbandoned {
                index: None,
                voters: VotersChange::Ignored,
            }),
            32,
        ),
        (release("s1"), 16),
        (Call::Change(detach("s1", MISSING)), 16),
        (
            Call::Change(Change::HandOver {
                session: id("s1"),
                registered: true,
                successor: crate::election::call::Successor {
                    session: id("t1"),
                    value: "other".to_owned(),
                },
                requested: true,
            }),
            10,
        ),
    ];
    for (call, fit) in calls {
        let mut bench = Bench::of(&groups);
        for group in &groups {
            bench.submit(*group, call.clone());
        }
        let Some(BatchKind::Change(changes)) = bench.sharing.next_batch().map(|batch| batch.kind)
        else {
            panic!("no change")
        };
        assert_eq!(changes.len(), fit, "{call}");
        let operations: usize = changes
            .iter()
            .map(|(_, change)| max_operations(change))
            .sum();
        assert!(operations <= OPERATIONS);
    }
    let mut bench = Bench::of(&groups);
    for group in &groups {
        bench.submit(*group, Call::Read);
    }
    let counts: Vec<usize> = (bench.sent().into_iter())
        .map(|batch| match batch.kind {
            BatchKind::Read(groups) => groups.len(),
            BatchKind::Change(_) | BatchKind::One(..) => 0,
        })
        .collect();
    assert_eq!(counts, [64, 36]);
}

#[test]
fn two_writes_from_the_same_group_go_into_separate_transactions() {
    let mut bench = Bench::of(&[A, B]);
    bench.submit(A, Call::Change(Change::RegisterCandidate(id("s1"))));
    bench.submit(
        B,
        Call::Change(Change::MarkAbandoned {
            index: None,
            voters: VotersChange::Ignored,
        }),
    );
    bench.submit(
        A,
        Call::Change(Change::MarkAbandoned {
            index: None,
            voters: VotersChange::Ignored,
        }),
    );
    bench.submit(B, Call::Change(Change::RegisterCandidate(id("s1"))));
    let sent = bench.sent().into_iter().map(|batch| batch.kind);
    let expected = [
        BatchKind::Change(vec![
            (A, Change::RegisterCandidate(id("s1"))),
            (
                B,
                Change::MarkAbandoned {
                    index: None,
                    voters: VotersChange::Ignored,
                },
            ),
        ]),
        BatchKind::Change(vec![
            (
                A,
                Change::MarkAbandoned {
                    index: None,
                    voters: VotersChange::Ignored,
                },
            ),
            (B, Change::RegisterCandidate(id("s1"))),
        ]),
    ];
    assert_eq!(sent.collect::<Vec<_>>(), expected);
}

#[test]
fn each_group_gets_own_result_from_batched_changes() {
    let mut bench = Bench::of(&[A, B]);
    let tickets = [A, B].map(|group| {
        bench.submit(
            group,
            Call::Change(Change::MarkAbandoned {
                index: None,
                voters: VotersChange::Ignored,
            }),
        )
    });
    let batch = bench.only();
    let results = [Ok(Answer::Done), failed(FailureKind::Changed)];
    bench.done(&batch, results.to_vec());
    assert_eq!(
        tickets.map(|ticket| bench.answer(ticket)),
        results.map(Some)
    );
}

#[test]
fn request_cancelled_while_queued_is_not_sent_to_store() {
    let mut bench = Bench::of(&[A, B]);
    for call in [
        Call::Read,
        Call::Change(Change::MarkAbandoned {
            index: None,
            voters: VotersChange::Ignored,
        }),
        create(),
        destroy("t"),
    ] {
        let ticket = bench.submit(A, call);
        bench.sharing.forget(ticket);
    }
    assert_eq!(bench.sent(), []);
    // If one of two groups abandons a shared call, the other group still gets the response.
    let (first, second) = (bench.submit(A, create()), bench.submit(B, create()));
    bench.sharing.forget(first);
    let batch = bench.only();
    bench.done(&batch, vec![created("s1")]);
    assert_eq!(bench.answer(first), None);
    assert_eq!(bench.answer(second), Some(created("s1")));
    assert_eq!(bench.sharing.calls.len(), 0);
}

#[test]
fn response_to_abandoned_call_is_dropped() {
    let mut bench = Bench::of(&[A]);
    for (call, result) in [
        (Call::Read, shown(MISSING)),
        (
            Call::Change(Change::MarkAbandoned {
                index: None,
                voters: VotersChange::Ignored,
            }),
            Ok(Answer::Done),
        ),
        (create(), created("s1")),
    ] {
        let ticket = bench.submit(A, call);
        let batch = bench.only();
        bench.sharing.forget(ticket);
        bench.done(&batch, vec![result]);
        assert_eq!(bench.answer(ticket), None);
    }
    // The session from the abandoned call is not reused. A group that needs it would look it up by
    // name.
    bench.by_request(A, create(), created("s2"));
}

#[test]
fn duplicate_response_is_ignored() {
    let mut bench = Bench::of(&[A]);
    let ticket = bench.submit(A, Call::Read);
    let batch = bench.only();
    bench.done(&batch, vec![shown(MISSING)]);
    bench.done(&batch, vec![shown(lock(None, 3))]);
    assert_eq!(bench.sharing.answers(), [(ticket, shown(MISSING))]);
}

/// Each case has the calls of two groups, and whether they share a request: first within one
/// session class, then across two classes.
#[test]
fn duplicate_store_requests_from_different_groups_are_sent_only_once() {
    let named = |name: &str| Call::FindSession {
        name: name.to_owned(),
        id: None,
    };
    let (yes, no) = (true, false);
    for (call, other, joins, joins_other_bond) in [
        (create(), create(), yes, no),
        (
            create(),
            Call::CreateSession {
                name: "q-7".to_owned(),
                liveness: false,
            },
            yes,
            no,
        ),
        (
            create(),
            Call::CreateSession {
                name: "p-0".to_owned(),
                liveness: true,
            },
            no,
            no,
        ),
        (find("s1"), find("s1"), yes, no),
        (find("s1"), find("s2"), no, no),
        (named("p-0"), named("p-0"), no, no),
        (renew("s1"), renew("s1"), yes, no),
        (renew("s1"), renew("s2"), no, no),
        (destroy("s1"), destroy("s1"), yes, no),
        (
            Call::SessionLockDelay(id("x")),
            Call::SessionLockDelay(id("x")),
            yes,
            no,
        ),
        (Call::Depose(id("x")), Call::Depose(id("x")), yes, no),
        (Call::PassLivenessCheck, Call::PassLivenessCheck, yes, no),
        (Call::Watch { index: 3 }, Call::Watch { index: 3 }, no, no),
        (
            Call::WatchThroughLeader { index: 3 },
            Call::WatchThroughLeader { index: 3 },
            no,
            no,
        ),
        (
            Call::WatchGroup { index: 3 },
            Call::WatchGroup { index: 3 },
            no,
            no,
        ),
    ] {
        for in_flight in [false, true] {
            let mut bench = Bench::of(&[A, B]);
            bench.enter(C, TWO, &PreviousSession::Nothing);
            bench.submit(A, call.clone());
            let mut sent = 0;
            if in_flight {
                sent += bench.sent().len();
            }
            bench.submit(B, other.clone());
            sent += bench.sent().len();
            assert_eq!(sent == 1, joins, "{call:?} {other:?}, {in_flight}");
            bench.submit(C, other.clone());
            let third = bench.sent().len();
            assert_eq!(third == 0, joins_other_bond, "{call:?}, other bond");
        }
    }
}

#[test]
fn result_of_deduplicated_request_is_delivered_to_every_waiting_group() {
    for result in [created("s1"), failed(FailureKind::CheckCritical)] {
        let mut bench = Bench::of(&[A, B, C]);
        let tickets = [A, B, C].map(|group| bench.submit(group, create()));
        let batch = bench.only();
        bench.done(&batch, vec![result.clone()]);
        for ticket in tickets {
            assert_eq!(bench.answer(ticket), Some(result.clone()));
        }
    }
}

#[test]
fn batch_uses_longest_timeout_of_its_calls() {
    let mut bench = Bench::of(&[A, B]);
    for (group, timeout) in [(A, SECOND), (B, 3 * SECOND)] {
        let now = bench.now;
        bench.sharing.enqueue(now, group, create(), timeout);
        bench.sharing.enqueue(now, group, Call::Read, timeout);
        bench.sharing.enqueue(
            now,
            group,
            Call::Change(Change::MarkAbandoned {
                index: None,
                voters: VotersChange::Ignored,
            }),
            timeout,
        );
    }
    let sent = bench.sent();
    assert_eq!(sent.len(), 3);
    assert!(sent.iter().all(|batch| batch.timeout == 3 * SECOND));
}

#[test]
fn shared_session_is_not_renewed_again_within_one_second() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.by_request(A, renew("s1"), Ok(Answer::Done));
    bench.passes(SECOND - Duration::from_millis(1));
    assert_eq!(bench.at_once(B, renew("s1")), Ok(Answer::Done));
    bench.passes(Duration::from_millis(1));
    bench.by_request(B, renew("s1"), failed(FailureKind::Unavailable));
    // A failed renewal is not reused for other groups.
    bench.by_request(A, renew("s1"), Ok(Answer::Done));
}

#[test]
fn lock_release_jumps_the_write_queue_but_preserves_order_within_its_group() {
    let groups: Vec<_> = (1..=1000).map(LocalGroupId).collect();
    let mut bench = Bench::sharing(&groups, "s");
    for group in groups[1..].iter().rev() {
        bench.submit(*group, Call::Change(Change::UnregisterCandidate(id("s"))));
    }
    bench.submit(A, release("s"));
    bench.submit(B, release("s"));
    let sent = bench.sent();
    let is_sent = |group| {
        sent.iter().any(|batch| matches!(&batch.kind, BatchKind::Change(all) if all.iter().any(|(of, _)| *of == group)))
    };
    assert_eq!([A, B].map(is_sent), [true, false]);
}
