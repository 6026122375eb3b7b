//! Tests that a leader satisfies every voter list that the store may still apply.

use super::direct::{announced, fenced, lease_params};
use super::vouching::{
    end_session, guarded, leading_with_voters, left, silence, vouched_by, vouches, with_support,
    written,
};
use super::*;
use crate::election::lease::DIRECT_LOCK_DELAY;
use crate::election::rules::Rule;
use crate::election::voters::{ListNumber, VoterKind};

/// Responds to the leader's reads with `read` while `hosts` vouch, until the leader writes a voter
/// list. Returns that list's number.
fn until_written(bench: &mut Bench, read: &LockRead, hosts: &[u8]) -> ListNumber {
    for _ in 0..50 {
        if let Some((number, _)) = written(bench) {
            return number;
        }
        silence(bench, ms(100), hosts);
        if bench.has_request(Kind::Read) {
            bench.answer_read(read.clone());
        }
    }
    panic!("no list is written");
}

#[test]
fn stale_read_does_not_make_leader_revert_to_longer_lock_delay() {
    let lock_delay = |broken| {
        let mut bench = leading_with_voters(lease_params());
        bench.break_rule(broken);
        while !bench.has_request(Kind::Read) {
            silence(&mut bench, ms(100), &[2, 3]);
        }
        let op = bench.remove(Kind::Read).unwrap();
        let first = until_written(&mut bench, &held(8, "ours"), &[2, 3]);
        bench.answer(Kind::SetVoters, Ok(Answer::Done));
        bench.answer_read(guarded(9, "ours", first));
        fenced(&mut bench);
        assert_eq!(announced(&bench), Some(DIRECT_LOCK_DELAY));
        // While the list with the short lock-delay is in flight, the delayed response to an old
        // read arrives, and shows no list at all.
        let result = Ok(Answer::Lock(held(8, "ours")));
        bench.step(Event::Completed { op, result });
        bench.lease().params().lock_delay()
    };
    assert_eq!(
        [None, Some(Rule::StaleConfirmationIsIgnored)].map(lock_delay),
        [DIRECT_LOCK_DELAY, D]
    );
}

#[test]
fn leader_must_store_its_peer_list_before_enabling_fast_takeover() {
    let second_try = |broken| {
        let mut bench = leading_with_voters(lease_params());
        bench.break_rule(broken);
        bench.step(vouches(2, bench.now));
        until_written(&mut bench, &held(8, "ours"), &[2, 3]);
        bench.answer(Kind::SetVoters, Err(failure(FailureKind::Unavailable)));
        fenced(&mut bench);
        until_written(&mut bench, &held(8, "ours"), &[2, 3]);
        announced(&bench).unwrap()
    };
    assert_eq!(
        [None, Some(Rule::ShortListFollowsList)].map(second_try),
        [D, DIRECT_LOCK_DELAY]
    );
}

#[test]
fn leader_keeps_its_reduced_lock_delay_after_reacquiring_the_lock() {
    let (mut bench, _) = vouched_by(lease_params(), VoterKind::Prompt);
    silence(&mut bench, ms(200), &[2, 3]);
    fenced(&mut bench);
    assert_eq!(announced(&bench), Some(DIRECT_LOCK_DELAY));
    let (short, _) = written(&bench).unwrap();
    end_session(&mut bench, short);
    bench.lose(Kind::Read);
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("new"))),
    );
    // The current lease started before the acquire, and expires before the acquire's response
    // arrives.
    bench.advance(ms(100));
    bench.answer_read(left(10, "web1", Some(short)));
    bench.advance(bench.lease().left(bench.now));
    assert!(!bench.leads());
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    assert_eq!(bench.lease().params().lock_delay(), DIRECT_LOCK_DELAY);
    assert_eq!(
        bench.machine.desired_vip_state().unwrap().target,
        VipTarget::HeldUntil(bench.lease())
    );
}

#[test]
fn peer_acknowledgements_cannot_revive_an_expired_lease() {
    let (mut bench, _) = with_support();
    bench.now = bench.lease().end().before(ms(1));
    bench.step(vouches(2, bench.now));
    bench.now = bench.lease().end();
    bench.step(vouches(3, bench.now));
    assert!(!bench.leads());
}

#[test]
fn voter_still_extends_lease_after_its_candidate_entry_is_deleted() {
    let (mut bench, _) = with_support();
    silence(&mut bench, D, &[2, 3]);
    bench.advance(ms(2_000));
    bench.answer_group(20, Vec::new(), None);
    silence(&mut bench, D * 3, &[2, 3]);
    assert!(bench.leads());
}
