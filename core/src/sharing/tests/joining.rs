//! Tests of which session each group gets, and of the requests that register the shared liveness
//! check with the Consul agent.

use super::*;

#[test]
fn new_group_shares_existing_session_with_same_settings() {
    let mut bench = Bench::sharing(&[A], "s1");
    bench.enter(B, ONE, &PreviousSession::Nothing);
    bench.enter(C, TWO, &PreviousSession::Nothing);
    assert_eq!(bench.at_once(B, create()), created("s1"));
    bench.by_request(C, create(), created("s2"));
    let bound = Call::CreateSession {
        name: "p-1".to_owned(),
        liveness: true,
    };
    bench.enter(LocalGroupId(9), ONE, &PreviousSession::Nothing);
    bench.by_request(LocalGroupId(9), bound, created("s3"));
}

#[test]
fn new_group_joins_newest_of_several_shared_sessions() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.leaves(A, "s1", MISSING);
    bench.by_request(A, create(), created("s2"));
    bench.enter(C, ONE, &PreviousSession::Nothing);
    assert_eq!(bench.at_once(C, create()), created("s2"));
}

#[test]
fn group_never_reuses_a_session_that_it_stopped_using() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.leaves(A, "s1", MISSING);
    bench.by_request(A, create(), created("s2"));
    let mut broken = Bench::sharing(&[A, B], "s1").breaking(Rule::DetachedSessionIsNotReused);
    broken.leaves(A, "s1", MISSING);
    assert_eq!(broken.at_once(A, create()), created("s1"));
}

#[test]
fn restarted_group_never_gets_its_previous_session() {
    // The group either leaves the session before it ends, or ends while still using it.
    for in_order in [true, false] {
        let mut bench = Bench::sharing(&[A, B], "s1");
        if in_order {
            bench.leaves(A, "s1", MISSING);
        }
        bench.sharing.depart(A);
        if !in_order {
            bench.detaches(A, "s1", lock(Some("s1"), 4));
        }
        // Group C reuses the ended group's trigger key, for which a release may still be in flight.
        bench.sharing.enter(C, "1", ONE, &PreviousSession::Nothing);
        // A late release cannot affect other keys, so a new group with another key still gets the
        // shared session.
        bench.enter(LocalGroupId(9), ONE, &PreviousSession::Nothing);
        assert_eq!(bench.at_once(LocalGroupId(9), create()), created("s1"));
        bench.by_request(C, create(), created("s2"));
        // Group B keeps using the original session.
        assert!(!bench.sharing.sessions.is_used_only_by_others(B, &id("s1")));
        bench.by_request(B, renew("s1"), Ok(Answer::Done));
    }
}

#[test]
fn newly_added_group_does_not_reuse_session_from_before_restart() {
    let adoptable = PreviousSession::Adoptable {
        name: "old".to_owned(),
        session: id("s0"),
    };
    let mut bench = Bench::default();
    bench.enter(A, ONE, &adoptable);
    bench.enter(B, ONE, &adoptable);
    bench.enter(C, ONE, &PreviousSession::Nothing);
    let tickets = [A, B].map(|group| bench.submit(group, find("s0")));
    let batch = bench.only();
    bench.done(&batch, vec![found("s0")]);
    for ticket in tickets {
        assert_eq!(bench.answer(ticket), Some(found("s0")));
    }
    // The previous process may have sent a release with the adopted session, so group C gets a new
    // one.
    bench.by_request(C, create(), created("s1"));
    // Group A detaches from the adopted session, while group B keeps it.
    bench.leaves(A, "s0", lock(Some("s0"), 5));
    assert_eq!(bench.at_once(A, create()), created("s1"));
    bench.by_request(B, destroy("s0"), Ok(Answer::Done));
}

#[test]
fn leftover_session_is_not_destroyed_if_another_group_adopts_it() {
    let (name, session) = ("old".to_owned(), id("s0"));
    let leftover = PreviousSession::Leftover {
        name: name.clone(),
        session: Some(session.clone()),
    };
    let mut bench = Bench::default();
    bench.enter(A, ONE, &leftover);
    bench.enter(B, ONE, &PreviousSession::Adoptable { name, session });
    bench.by_request(A, find("s0"), found("s0"));
    bench.leaves(A, "s0", lock(Some("s0"), 5));
    // If no other group adopts the leftover session, it is destroyed.
    let mut alone = Bench::default();
    alone.enter(A, ONE, &leftover);
    alone.by_request(A, find("s0"), found("s0"));
    alone.by_request(A, destroy("s0"), Ok(Answer::Done));
}

#[test]
fn group_stopped_right_after_startup_releases_lock_held_by_previous_process() {
    let (name, session) = ("old".to_owned(), id("s0"));
    for before in [
        PreviousSession::Leftover {
            name: name.clone(),
            session: Some(session.clone()),
        },
        PreviousSession::Adoptable {
            name: name.clone(),
            session: session.clone(),
        },
    ] {
        let mut bench = Bench::default();
        bench.enter(A, ONE, &before);
        let (name, session) = (name.clone(), session.clone());
        bench.enter(B, ONE, &PreviousSession::Adoptable { name, session });
        bench.sharing.depart(A);
        assert!(bench.sharing.is_detaching(A));
        bench.detaches(A, "s0", lock(Some("s0"), 5));
        assert!(!bench.sharing.is_detaching(A));
    }
}

#[test]
fn session_not_found_in_store_is_removed_from_pool() {
    let adoptable = PreviousSession::Adoptable {
        name: "old".to_owned(),
        session: id("s0"),
    };
    let mut bench = Bench::default();
    for group in [A, B] {
        bench.enter(group, ONE, &adoptable);
    }
    for group in [A, B] {
        bench.submit(group, find("s0"));
    }
    let batch = bench.only();
    bench.done(&batch, vec![Ok(Answer::Found(None))]);
    assert!(bench.sharing.sessions.is_empty());
}

#[test]
fn session_found_by_name_is_not_shared_with_other_groups() {
    let mut bench = Bench::of(&[A, B]);
    let named = Call::FindSession {
        name: "p-0".to_owned(),
        id: None,
    };
    bench.by_request(A, named, found("s1"));
    bench.by_request(B, create(), created("s2"));
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
}

#[test]
fn loss_of_shared_session_is_reported_to_all_its_groups() {
    let mut bench = Bench::sharing(&[A, B, C], "s1");
    bench.by_request(A, renew("s1"), failed(FailureKind::SessionGone));
    let Err(failure) = bench.at_once(B, renew("s1")) else {
        panic!("renewed")
    };
    assert_eq!(failure.kind, FailureKind::SessionGone);
    // A session that is reported as gone is destroyed anyway, in one request for all its groups,
    // and is given to no new group.
    let tickets = [A, B].map(|group| bench.submit(group, destroy("s1")));
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::One(A, destroy("s1")));
    bench.enter(LocalGroupId(9), ONE, &PreviousSession::Nothing);
    bench.by_request(LocalGroupId(9), create(), created("s2"));
    bench.done(&batch, vec![Ok(Answer::Done)]);
    for ticket in tickets {
        assert_eq!(bench.answer(ticket), Some(Ok(Answer::Done)));
    }
    assert_eq!(bench.at_once(C, destroy("s1")), Ok(Answer::Done));
    assert_eq!(bench.at_once(A, create()), created("s2"));
}

#[test]
fn session_being_destroyed_is_not_given_to_new_group() {
    let mut bench = Bench::sharing(&[A], "s1");
    let ticket = bench.submit(A, destroy("s1"));
    let batch = bench.only();
    bench.enter(B, ONE, &PreviousSession::Nothing);
    bench.by_request(B, create(), created("s2"));
    bench.done(&batch, vec![failed(FailureKind::Unavailable)]);
    assert_eq!(bench.answer(ticket), Some(failed(FailureKind::Unavailable)));
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
    // Destroying the session again succeeds without a request.
    assert_eq!(bench.at_once(A, destroy("s1")), Ok(Answer::Done));
}

#[test]
fn destroyed_session_is_destroyed_again_if_it_reappears_in_the_store() {
    let mut bench = Bench::sharing(&[A], "s1");
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
    assert_eq!(bench.at_once(A, destroy("s1")), Ok(Answer::Done));
    let seen = shown(lock(Some("s1"), 4));
    let ticket = bench.submit(A, Call::Read);
    let batch = bench.only();
    bench.done(&batch, vec![seen.clone()]);
    assert_eq!(bench.answer(ticket), Some(seen));
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
}

#[test]
fn destroyed_session_can_be_destroyed_again_if_snapshot_restore_brings_it_back() {
    let mut bench = Bench::sharing(&[A], "s1");
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
    bench.by_request(A, create(), created("s2"));
    let entry = Call::Change(Change::RegisterCandidate(id("s2")));
    bench.by_request(A, entry, failed(FailureKind::Held));
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
}

#[test]
fn consul_service_is_marked_as_leader_while_host_leads_any_group() {
    let register = |leads| Call::RegisterLivenessCheck { leads };
    let done = || Ok(Answer::Done);
    let mut bench = Bench::of(&[A, B]);
    bench.by_request(A, register(false), done());
    assert_eq!(bench.at_once(B, register(false)), done());
    bench.by_request(A, register(true), done());
    assert_eq!(bench.at_once(B, register(true)), done());
    assert_eq!(bench.at_once(A, register(false)), done());
    bench.by_request(B, register(false), done());
    // When the only leading group ends, the service is registered again as not leading.
    bench.by_request(B, register(true), done());
    let ticket = bench.submit(B, Call::DeregisterLivenessCheck);
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::One(B, register(false)));
    bench.done(&batch, vec![done()]);
    assert_eq!(bench.answer(ticket), Some(done()));
    bench.by_request(A, Call::DeregisterLivenessCheck, done());
}

#[test]
fn liveness_check_requests_are_sent_sequentially_in_order() {
    let register = |leads| Call::RegisterLivenessCheck { leads };
    let mut bench = Bench::of(&[A]);
    bench.by_request(A, register(false), Ok(Answer::Done));
    let first = bench.submit(A, register(true));
    let batch = bench.only();
    // This call needs a request, because the one in flight changes the registered value.
    let second = bench.submit(A, register(false));
    bench.submit(A, Call::PassLivenessCheck);
    assert_eq!(bench.sent(), []);
    bench.done(&batch, vec![Ok(Answer::Done)]);
    assert_eq!(bench.answer(first), Some(Ok(Answer::Done)));
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::One(A, register(false)));
    bench.done(&batch, vec![failed(FailureKind::Unavailable)]);
    assert_eq!(bench.answer(second), Some(failed(FailureKind::Unavailable)));
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::One(A, Call::PassLivenessCheck));
    bench.done(&batch, vec![Ok(Answer::Done)]);
    // The registration that failed is sent again at the next call.
    bench.by_request(A, register(false), Ok(Answer::Done));
}

#[test]
fn liveness_check_is_not_refreshed_again_if_another_group_just_refreshed_it() {
    let register = |leads| Call::RegisterLivenessCheck { leads };
    let mut bench = Bench::of(&[A, B]);
    bench.by_request(A, register(false), Ok(Answer::Done));
    bench.by_request(A, Call::PassLivenessCheck, Ok(Answer::Done));
    bench.passes(SECOND - Duration::from_millis(1));
    assert_eq!(bench.at_once(B, Call::PassLivenessCheck), Ok(Answer::Done));
    bench.passes(Duration::from_millis(1));
    bench.by_request(
        B,
        Call::PassLivenessCheck,
        failed(FailureKind::CheckMissing),
    );
    // The check was missing, as after a restart of the Consul agent, so it is registered again.
    bench.by_request(A, register(false), Ok(Answer::Done));
}

#[test]
fn session_creation_error_from_failing_health_check_is_cached_briefly() {
    for kind in [FailureKind::CheckMissing, FailureKind::CheckCritical] {
        let mut bench = Bench::default();
        for (group, class) in [(A, ONE), (B, ONE), (C, TWO)] {
            bench.enter(group, class, &PreviousSession::Nothing);
        }
        bench.by_request(A, create(), failed(kind));
        assert_eq!(bench.at_once(B, create()), failed(kind));
        bench.by_request(C, create(), created("s1"));
        bench.passes(Duration::from_millis(500));
        bench.by_request(B, create(), failed(kind));
        // Registering the liveness check clears the cached refusal.
        bench.by_request(
            A,
            Call::RegisterLivenessCheck { leads: false },
            Ok(Answer::Done),
        );
        bench.by_request(A, create(), created("s2"));
        assert_eq!(bench.at_once(B, create()), created("s2"));
    }
}

#[test]
fn session_creation_failure_from_store_outage_is_not_cached() {
    let mut bench = Bench::default();
    for group in [A, B] {
        bench.enter(group, ONE, &PreviousSession::Nothing);
    }
    bench.by_request(A, create(), failed(FailureKind::Unavailable));
    bench.by_request(B, create(), created("s1"));
}

#[test]
fn liveness_check_is_registered_again_after_missing_check_error() {
    let register = || Call::RegisterLivenessCheck { leads: false };
    let mut bench = Bench::of(&[A, B]);
    bench.by_request(A, register(), Ok(Answer::Done));
    assert_eq!(bench.at_once(B, register()), Ok(Answer::Done));
    bench.by_request(A, create(), failed(FailureKind::CheckMissing));
    bench.by_request(B, register(), Ok(Answer::Done));
    assert_eq!(bench.at_once(A, register()), Ok(Answer::Done));
    bench.by_request(A, create(), created("s1"));
}
