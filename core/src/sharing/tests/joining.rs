//! Tests of which session each group gets, and of the requests that register the shared liveness
//! check with the Consul agent.

use super::*;

#[test]
fn a_group_that_comes_later_gets_the_session_of_its_bond() {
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
fn of_sessions_that_are_filled_the_newest_is_given() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.leaves(A, "s1", MISSING);
    bench.by_request(A, create(), created("s2"));
    bench.enter(C, ONE, &PreviousSession::Nothing);
    assert_eq!(bench.at_once(C, create()), created("s2"));
}

#[test]
fn a_group_is_never_given_a_session_that_it_has_left() {
    let mut bench = Bench::sharing(&[A, B], "s1");
    bench.leaves(A, "s1", MISSING);
    bench.by_request(A, create(), created("s2"));
    let mut broken = Bench::sharing(&[A, B], "s1").breaking(Rule::LeftSessionIsNotReturned);
    broken.leaves(A, "s1", MISSING);
    assert_eq!(broken.at_once(A, create()), created("s1"));
}

#[test]
fn nor_is_it_when_it_comes_back_as_another() {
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
fn a_session_of_the_process_before_is_given_to_those_who_adopt_it() {
    let adoptable = PreviousSession::Adoptable {
        name: "old".to_owned(),
        session: id("s0"),
    };
    let mut bench = Bench::default();
    bench.enter(A, ONE, &adoptable);
    bench.enter(B, ONE, &adoptable);
    bench.enter(C, ONE, &PreviousSession::Nothing);
    let tickets = [A, B].map(|group| bench.ask(group, find("s0")));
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
fn a_leftover_that_others_adopt_is_left_and_not_ended() {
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
fn a_leftover_is_let_go_of_also_where_the_group_ends_before_it_looks() {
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
fn what_is_not_found_is_used_by_nobody() {
    let adoptable = PreviousSession::Adoptable {
        name: "old".to_owned(),
        session: id("s0"),
    };
    let mut bench = Bench::default();
    for group in [A, B] {
        bench.enter(group, ONE, &adoptable);
    }
    for group in [A, B] {
        bench.ask(group, find("s0"));
    }
    let batch = bench.only();
    bench.done(&batch, vec![Ok(Answer::Found(None))]);
    assert!(bench.sharing.sessions.is_empty());
}

#[test]
fn a_session_that_was_found_by_its_name_is_the_finders_alone() {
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
fn news_that_a_session_is_gone_are_news_to_all_who_use_it() {
    let mut bench = Bench::sharing(&[A, B, C], "s1");
    bench.by_request(A, renew("s1"), failed(FailureKind::SessionGone));
    let Err(failure) = bench.at_once(B, renew("s1")) else {
        panic!("renewed")
    };
    assert_eq!(failure.kind, FailureKind::SessionGone);
    // A session that is reported as gone is destroyed anyway, in one request for all its groups,
    // and is given to no new group.
    let tickets = [A, B].map(|group| bench.ask(group, destroy("s1")));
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
fn what_is_being_ended_is_given_to_nobody() {
    let mut bench = Bench::sharing(&[A], "s1");
    let ticket = bench.ask(A, destroy("s1"));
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
fn a_session_that_a_restored_consul_brings_back_is_ended_again() {
    let mut bench = Bench::sharing(&[A], "s1");
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
    assert_eq!(bench.at_once(A, destroy("s1")), Ok(Answer::Done));
    let seen = shown(lock(Some("s1"), 4));
    let ticket = bench.ask(A, Call::Read);
    let batch = bench.only();
    bench.done(&batch, vec![seen.clone()]);
    assert_eq!(bench.answer(ticket), Some(seen));
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
}

#[test]
fn nor_does_one_that_holds_the_candidate_entry_live_on() {
    let mut bench = Bench::sharing(&[A], "s1");
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
    bench.by_request(A, create(), created("s2"));
    let entry = Call::Change(Change::RegisterCandidate(id("s2")));
    bench.by_request(A, entry, failed(FailureKind::Held));
    bench.by_request(A, destroy("s1"), Ok(Answer::Done));
}

#[test]
fn one_service_says_of_all_groups_whether_any_leads() {
    let says = |leads| Call::RegisterLivenessCheck { leads };
    let done = || Ok(Answer::Done);
    let mut bench = Bench::of(&[A, B]);
    bench.by_request(A, says(false), done());
    assert_eq!(bench.at_once(B, says(false)), done());
    bench.by_request(A, says(true), done());
    assert_eq!(bench.at_once(B, says(true)), done());
    assert_eq!(bench.at_once(A, says(false)), done());
    bench.by_request(B, says(false), done());
    // When the only leading group ends, the service is registered again as not leading.
    bench.by_request(B, says(true), done());
    let ticket = bench.ask(B, Call::DeregisterLivenessCheck);
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::One(B, says(false)));
    bench.done(&batch, vec![done()]);
    assert_eq!(bench.answer(ticket), Some(done()));
    bench.by_request(A, Call::DeregisterLivenessCheck, done());
}

#[test]
fn the_agent_is_told_in_order_also_while_it_is_being_told() {
    let says = |leads| Call::RegisterLivenessCheck { leads };
    let mut bench = Bench::of(&[A]);
    bench.by_request(A, says(false), Ok(Answer::Done));
    let first = bench.ask(A, says(true));
    let batch = bench.only();
    // This call needs a request, because the one in flight changes the registered value.
    let second = bench.ask(A, says(false));
    bench.ask(A, Call::PassLivenessCheck);
    assert_eq!(bench.sent(), []);
    bench.done(&batch, vec![Ok(Answer::Done)]);
    assert_eq!(bench.answer(first), Some(Ok(Answer::Done)));
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::One(A, says(false)));
    bench.done(&batch, vec![failed(FailureKind::Unavailable)]);
    assert_eq!(bench.answer(second), Some(failed(FailureKind::Unavailable)));
    let batch = bench.only();
    assert_eq!(batch.kind, BatchKind::One(A, Call::PassLivenessCheck));
    bench.done(&batch, vec![Ok(Answer::Done)]);
    // The registration that failed is sent again at the next call.
    bench.by_request(A, says(false), Ok(Answer::Done));
}

#[test]
fn a_check_that_was_passed_is_not_passed_again_at_once() {
    let says = |leads| Call::RegisterLivenessCheck { leads };
    let mut bench = Bench::of(&[A, B]);
    bench.by_request(A, says(false), Ok(Answer::Done));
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
    bench.by_request(A, says(false), Ok(Answer::Done));
}

#[test]
fn a_check_that_is_missing_is_missing_for_all_groups_for_a_moment() {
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
fn what_else_a_session_is_refused_for_is_asked_anew() {
    let mut bench = Bench::default();
    for group in [A, B] {
        bench.enter(group, ONE, &PreviousSession::Nothing);
    }
    bench.by_request(A, create(), failed(FailureKind::Unavailable));
    bench.by_request(B, create(), created("s1"));
}

#[test]
fn where_no_session_is_to_be_had_without_the_check_it_is_registered_again() {
    let says = || Call::RegisterLivenessCheck { leads: false };
    let mut bench = Bench::of(&[A, B]);
    bench.by_request(A, says(), Ok(Answer::Done));
    assert_eq!(bench.at_once(B, says()), Ok(Answer::Done));
    bench.by_request(A, create(), failed(FailureKind::CheckMissing));
    bench.by_request(B, says(), Ok(Answer::Done));
    assert_eq!(bench.at_once(A, says()), Ok(Answer::Done));
    bench.by_request(A, create(), created("s1"));
}
