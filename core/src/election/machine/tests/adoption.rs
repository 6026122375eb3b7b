//! Tests of the session record on disk, and of how the next process adopts or destroys the recorded
//! session.

use super::*;

#[test]
fn restarted_leader_reuses_its_session_and_leads_once_a_read_shows_its_lock() {
    let mut bench = Bench::after(LeaseParams::managed(D, T), adoptable());
    let target = |bench: &Bench| bench.machine.desired_vip_state().unwrap().target;
    assert_eq!(target(&bench), VipTarget::Kept);
    bench.on();
    let found = Ok(Answer::Found(Some(SessionId::new("ours"))));
    bench.answer(
        Call::FindSession {
            name: "before-0".into(),
            id: Some(SessionId::new("ours")),
        },
        found,
    );
    assert!(bench.has_request(Kind::RenewSession) && !bench.leads());
    assert_eq!(target(&bench), VipTarget::Kept);
    bench.now = bench.now + ms(20);
    bench.answer_read(held(9, "ours"));
    assert!(bench.leads());
    assert_eq!(bench.lease().confirmed_at(), bench.now.before(ms(20)));
    assert_eq!(bench.notes, [], "the session record is still valid");
}

#[test]
fn restarted_daemon_removes_vip_if_it_no_longer_holds_the_lock() {
    for answer in [held(9, "theirs"), missing(9), abandoned(9), released(9)] {
        let mut bench = Bench::after(LeaseParams::managed(D, T), adoptable());
        bench.on();
        bench.answer(
            Kind::FindSession,
            Ok(Answer::Found(Some(SessionId::new("ours")))),
        );
        bench.answer_read(answer.clone());
        let target = bench.machine.desired_vip_state().unwrap().target;
        assert_eq!(target, VipTarget::Absent, "{answer:?}");
    }
}

#[test]
fn previous_session_is_left_alone_if_it_is_missing_or_does_not_match() {
    for found in [None, Some(SessionId::new("somebody's"))] {
        let mut bench = Bench::after(LeaseParams::managed(D, T), adoptable());
        bench.on();
        bench.answer(Kind::FindSession, Ok(Answer::Found(found)));
        let target = bench.machine.desired_vip_state().unwrap().target;
        assert_eq!(target, VipTarget::Absent);
        bench.off();
        assert!(bench.has_request(Kind::Read) && !bench.has_request(Kind::DestroySession));
    }
}

#[test]
fn restarted_daemon_removes_leftover_vip_that_could_outlast_the_lock_delay() {
    for lease_params in [
        LeaseParams::managed(ms(1000), T),
        LeaseParams::managed(D, T).without_kernel_lease(),
    ] {
        let bench = Bench::after(lease_params, adoptable());
        let target = bench.machine.desired_vip_state().unwrap().target;
        assert_eq!(target, VipTarget::Absent);
        assert!(bench.has_request(Kind::FindSession));
    }
}

#[test]
fn leftover_session_is_destroyed_before_new_one_is_created() {
    let name = || "before-0".to_owned();
    let before = PreviousSession::Leftover {
        name: name(),
        session: Some(SessionId::new("old")),
    };
    let mut bench = Bench::after(LeaseParams::managed(D, T), before);
    bench.off();
    bench.answer_read(missing(5));
    assert!(
        bench.has_request(Call::FindSession {
            name: "before-0".into(),
            id: Some(SessionId::new("old"))
        }) && !bench.has_request(Kind::CreateSession)
    );
    bench.answer(Kind::FindSession, Err(failure(FailureKind::Unavailable)));
    bench.advance(ms(1000));
    bench.answer(
        Kind::FindSession,
        Ok(Answer::Found(Some(SessionId::new("old")))),
    );
    bench.answer(
        Call::DestroySession(SessionId::new("old")),
        Ok(Answer::Done),
    );
    assert!(bench.has_request(Kind::CreateSession));
}

#[test]
fn session_state_is_saved_at_creation_release_and_destruction() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    bench.step(Event::Stop);
    bench.off();
    assert!(bench.has_request(Kind::Release));
    bench.answer(Kind::Release, Ok(Answer::Done));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    let name = || "vip-elector key-0".to_owned();
    let session = || SessionId::new("ours");
    assert_eq!(
        bench.notes,
        [
            SessionRecord::Creating { name: name() },
            SessionRecord::Live {
                name: name(),
                session: session()
            },
            SessionRecord::Spent {
                name: name(),
                session: session()
            },
            SessionRecord::Nothing,
        ]
    );
}

#[test]
fn leader_destroys_its_session_on_shutdown_if_state_file_is_unwritable() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    bench.remembers = false;
    bench.step(Event::Stop);
    bench.off();
    assert!(!bench.has_request(Kind::Release));
    assert!(bench.has_request(Kind::DestroySession));
}
