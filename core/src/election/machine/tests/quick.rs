//! Tests of a leader whose lock-delay is short while others vouch for it.

use super::vouching::{backed_by, guarded, leading_beside_voters, silence, vouches, written};
use super::*;
use crate::election::lease::QUICK_LOCK_DELAY;
use crate::election::pacing::SETTLE_TIME;
use crate::election::status::LongLeaseReason;
use crate::election::voters::{ListNumber, VoterKind};

pub(super) fn terms() -> LeaseTerms {
    LeaseTerms::managed(D, T)
        .with_fence()
        .with_quick_lock_delay()
}

/// The lock-delay that a list of voters says which is on its way to the store.
pub(super) fn announced(bench: &Bench) -> Option<Duration> {
    bench.under_way.iter().find_map(|(_, call)| {
        if let Call::Change(Change::SetVoters { voters, .. }) = call {
            voters.as_ref().map(|voters| voters.lock_delay)
        } else {
            None
        }
    })
}

/// Tells the machine that the kernel mutes the address when the lease ends.
pub(super) fn fenced(bench: &mut Bench) {
    let version = bench.machine.vip_order().unwrap().version;
    bench.step(Event::Vip(VipReport {
        version,
        held: true,
        is_fenced: true,
        is_bypassed: false,
        blocker: None,
    }));
}

#[test]
fn a_short_lock_delay_is_announced_only_when_the_kernel_keeps_to_it() {
    let (mut bench, _) = backed_by(terms(), VoterKind::Prompt);
    silence(&mut bench, ms(1_200), &[2, 3]);
    assert_eq!(bench.lease().terms().lock_delay(), QUICK_LOCK_DELAY);
    assert_eq!(announced(&bench), None);
    fenced(&mut bench);
    silence(&mut bench, ms(100), &[2, 3]);
    assert_eq!(announced(&bench), Some(QUICK_LOCK_DELAY));
}

/// The kernel also mutes an address whose lock-delay is too short for its own expiry.
#[test]
fn a_kernel_that_keeps_to_a_longer_lease_is_not_enough() {
    let terms = LeaseTerms::managed(ms(2_400), T).with_fence();
    let mut bench = leading_beside_voters(terms.with_quick_lock_delay());
    fenced(&mut bench);
    bench.pass(ms(350));
    for host in [2, 3] {
        bench.step(vouches(host, bench.now));
    }
    bench.answer_read(held(8, "ours"));
    let (number, _) = written(&bench).unwrap();
    bench.answer("SetVoters", Ok(Answer::Done));
    bench.answer_read(guarded(9, "ours", number));
    silence(&mut bench, ms(200), &[2, 3]);
    assert_eq!(bench.lease().terms().lock_delay(), QUICK_LOCK_DELAY);
    assert_eq!(announced(&bench), None);
}

/// If a voter is lost then, the proofs of such a store could not keep a short lease up.
#[test]
fn a_store_that_answers_late_keeps_the_lock_delay_long() {
    for (late, expected) in [(ms(400), D), (ms(0), QUICK_LOCK_DELAY)] {
        let (mut bench, number) = backed_by(terms(), VoterKind::Prompt);
        for _ in 0..5 {
            while !bench.asks("Read") {
                silence(&mut bench, ms(100), &[2, 3]);
            }
            silence(&mut bench, late, &[2, 3]);
            bench.answer_read(guarded(9, "ours", number));
        }
        silence(&mut bench, ms(100), &[2, 3]);
        assert_eq!(bench.lease().terms().lock_delay(), expected, "{late:?}");
    }
}

#[test]
fn without_a_fence_the_lock_delay_stays_as_it_is() {
    let (mut bench, _) = backed_by(LeaseTerms::managed(D, T), VoterKind::Prompt);
    silence(&mut bench, ms(1_200), &[2, 3]);
    assert_eq!(bench.lease().terms().lock_delay(), D);
}

/// If the host of the store's own leader is lost, the store is silent for longer than a short lease lasts.
/// Nor does the lease last from one answer to the next if they come seldom.
#[test]
fn nor_is_it_short_where_the_voters_may_answer_too_late() {
    for voter in [VoterKind::BesideStoreLeader, VoterKind::Seldom] {
        let (mut bench, _) = backed_by(terms(), voter);
        silence(&mut bench, ms(300), &[]);
        bench.step(vouches(2, bench.now));
        assert_eq!(bench.lease().terms().lock_delay(), D, "{voter:?}");
    }
}

#[test]
fn the_status_says_that_a_voter_answers_seldom() {
    let (mut bench, number) = backed_by(terms(), VoterKind::Seldom);
    assert_eq!(seen(&bench), (D, Some(LongLeaseReason::SeldomVoter)));
    calm(&mut bench, number, ms(500), &[2, 3]);
    assert_eq!(bench.machine.status().caution, None);
}

/// Lets time pass in which these hosts vouch, and the store answers at once.
fn calm(bench: &mut Bench, number: ListNumber, time: Duration, hosts: &[u8]) {
    let end = bench.now + time;
    while bench.now < end {
        silence(bench, ms(100), hosts);
        while bench.asks("Read") {
            bench.answer_read(guarded(9, "ours", number));
        }
    }
}

fn seen(bench: &Bench) -> (Duration, Option<LongLeaseReason>) {
    let lock_delay = bench.lease().terms().lock_delay();
    (lock_delay, bench.machine.status().caution)
}

#[test]
fn a_leader_of_many_groups_is_quick_only_after_a_calm_time() {
    let (mut bench, number) = backed_by(terms(), VoterKind::Seldom);
    bench.pacing().settle_time = Some(SETTLE_TIME);
    calm(&mut bench, number, ms(4_000), &[2, 3]);
    assert_eq!(seen(&bench), (D, Some(LongLeaseReason::Calming)));
    // A voter is restarted.
    calm(&mut bench, number, ms(700), &[2]);
    assert_eq!(seen(&bench), (D, None));
    calm(&mut bench, number, ms(4_500), &[2, 3]);
    assert_eq!(seen(&bench), (D, Some(LongLeaseReason::Calming)));
    calm(&mut bench, number, ms(1_000), &[2, 3]);
    assert_eq!(seen(&bench), (QUICK_LOCK_DELAY, None));
}

#[test]
fn a_leader_is_not_quick_with_more_hosts_than_its_number_of_groups_allows() {
    let too_many = (D, Some(LongLeaseReason::TooManyHosts(2)));
    for (most, expected) in [(3, (QUICK_LOCK_DELAY, None)), (2, too_many)] {
        let (mut bench, number) = backed_by(terms(), VoterKind::Seldom);
        bench.pacing().most_quick_hosts = most;
        calm(&mut bench, number, ms(1_000), &[2, 3]);
        assert_eq!(seen(&bench), expected);
    }
}

/// Lets the store carry out the list that is on its way, and show it at this index. Returns its number.
fn confirm_list(bench: &mut Bench, index: u64) -> ListNumber {
    let (number, _) = written(bench).expect("a list");
    bench.answer("SetVoters", Ok(Answer::Done));
    while !bench.asks("Read") {
        silence(bench, ms(100), &[2, 3]);
    }
    bench.answer_read(guarded(index, "ours", number));
    number
}

/// Lets a lease run out although the lock stays ours, and the host lead again.
fn lapse(bench: &mut Bench, number: ListNumber) {
    bench.pass(bench.lease().left(bench.now));
    assert!(!bench.leads());
    while bench.asks("Read") {
        bench.answer_read(guarded(10, "ours", number));
    }
    assert!(bench.leads());
}

/// A leader whose list with the short lock-delay is on its way, and the number of the list before it.
fn announcing() -> (Bench, ListNumber) {
    let (mut bench, number) = backed_by(terms(), VoterKind::Prompt);
    silence(&mut bench, ms(1_200), &[2, 3]);
    fenced(&mut bench);
    silence(&mut bench, ms(100), &[2, 3]);
    assert_eq!(announced(&bench), Some(QUICK_LOCK_DELAY));
    (bench, number)
}

/// A leader whose list with the short lock-delay is in force, and the number of that list.
fn quick_leader() -> (Bench, ListNumber) {
    let (mut bench, _) = announcing();
    let number = confirm_list(&mut bench, 10);
    (bench, number)
}

#[test]
fn a_leader_whose_short_lease_has_run_out_keeps_a_long_one_for_ten_minutes() {
    let (mut bench, short) = quick_leader();
    lapse(&mut bench, short);
    calm(&mut bench, short, ms(1_000), &[2, 3]);
    assert_eq!(announced(&bench), Some(D));
    // The list in force is still the short one.
    assert_eq!(
        seen(&bench),
        (QUICK_LOCK_DELAY, Some(LongLeaseReason::Lapsed))
    );
    let long = confirm_list(&mut bench, 11);
    calm(&mut bench, long, Duration::from_secs(590), &[2, 3]);
    assert_eq!(seen(&bench), (D, Some(LongLeaseReason::Lapsed)));
    calm(&mut bench, long, Duration::from_secs(10), &[2, 3]);
    assert_eq!(seen(&bench), (QUICK_LOCK_DELAY, None));
}

/// The store might carry that list out at any time, until the lock has changed.
#[test]
fn a_list_that_was_lost_and_is_no_longer_wanted_is_made_void() {
    let (mut bench, number) = announcing();
    bench.answer("SetVoters", Err(failure(FailureKind::Unavailable)));
    bench.pacing().most_quick_hosts = 2;
    calm(&mut bench, number, ms(1_500), &[2, 3]);
    assert_eq!(announced(&bench), Some(D));
    assert_eq!(bench.lease().terms().lock_delay(), QUICK_LOCK_DELAY);
    confirm_list(&mut bench, 10);
    assert_eq!(bench.lease().terms().lock_delay(), D);
}

/// It was frozen or cut off for longer than any lease, and the lock has come back to it.
#[test]
fn a_leader_that_has_lost_the_lock_as_well_may_be_quick_again() {
    let (mut bench, _) = quick_leader();
    bench.pass(QUICK_LOCK_DELAY);
    while bench.asks("Read") {
        bench.answer_read(held(20, "ours"));
    }
    assert_eq!(seen(&bench), (QUICK_LOCK_DELAY, None));
}

/// Its first lease is short, because it does not know yet which list is in force.
#[test]
fn a_leader_of_many_groups_does_not_skip_the_calm_time_after_a_long_lease_has_run_out() {
    let (mut bench, number) = backed_by(terms(), VoterKind::Seldom);
    bench.pacing().settle_time = Some(SETTLE_TIME);
    calm(&mut bench, number, ms(500), &[2, 3]);
    lapse(&mut bench, number);
    silence(&mut bench, ms(200), &[2, 3]);
    bench.answer_read(guarded(10, "ours", number));
    silence(&mut bench, ms(200), &[2, 3]);
    assert_eq!(seen(&bench), (D, Some(LongLeaseReason::Calming)));
}

#[test]
fn a_leader_proves_its_first_list_at_once() {
    let mut bench = leading_beside_voters(LeaseTerms::managed(D, T));
    bench.pass(ms(350));
    for host in [2, 3] {
        bench.step(vouches(host, bench.now));
    }
    bench.answer_read(held(8, "ours"));
    assert_eq!(announced(&bench), Some(D));
    assert!(!bench.asks("Read"));
    bench.answer("SetVoters", Ok(Answer::Done));
    assert!(bench.asks("Read"));
}

/// The list may be in force, although its answer is lost.
#[test]
fn the_lease_stays_short_for_as_long_as_a_list_may_say_so() {
    let (mut bench, number) = announcing();
    bench.answer("SetVoters", Err(failure(FailureKind::Unavailable)));
    // Nobody can vouch any more.
    let old = super::takeover::candidate("old", 0);
    bench.answer_group(50, vec![super::takeover::ours(), old], None);
    silence(&mut bench, ms(50), &[2, 3]);
    assert_eq!(bench.lease().terms().lock_delay(), QUICK_LOCK_DELAY);
    bench.answer_read(guarded(10, "ours", number));
    bench.pass(ms(10));
    assert_eq!(bench.lease().terms().lock_delay(), D);
}
