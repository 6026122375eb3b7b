//! Tests of a leader whose voter list is *direct*, that is, permits a fast takeover.

use super::roll_call::answer_roll_call;
use super::vouching::{
    all, guarded, leading_with_voters, silence, voter, vouched_by, vouches, written,
};
use super::*;
use crate::election::candidate::Request;
use crate::election::lease::DIRECT_LOCK_DELAY;
use crate::election::peer::Message;
use crate::election::status::LongLeaseReason;
use crate::election::voters::{ListNumber, VoterKind};

pub(super) fn lease_params() -> LeaseParams {
    LeaseParams::managed(D, T)
        .with_fence()
        .with_direct_lock_delay(DIRECT_LOCK_DELAY)
}

/// Returns the lock-delay stated in the voter list whose write is in flight, if any.
pub(super) fn announced(bench: &Bench) -> Option<Duration> {
    bench.in_flight.iter().find_map(|(_, call)| {
        if let Call::Change(Change::SetVoters { voters, .. }) = call {
            voters.as_ref().map(|voters| voters.lock_delay)
        } else {
            None
        }
    })
}

/// Reports to the machine that the kernel will mute the VIP when the current lease ends.
pub(super) fn fenced(bench: &mut Bench) {
    let version = bench.machine.desired_vip_state().unwrap().version;
    bench.step(Event::Vip(VipReport {
        version,
        held: true,
        is_fenced: true,
        is_bypassed: false,
        blocker: None,
    }));
}

#[test]
fn leader_waits_for_nftables_update_before_announcing_shorter_lock_delay() {
    let (mut bench, _) = vouched_by(lease_params(), VoterKind::Prompt);
    silence(&mut bench, ms(1_200), &[2, 3]);
    assert_eq!(bench.lease().params().lock_delay(), DIRECT_LOCK_DELAY);
    assert_eq!(announced(&bench), None);
    fenced(&mut bench);
    silence(&mut bench, ms(100), &[2, 3]);
    assert_eq!(announced(&bench), Some(DIRECT_LOCK_DELAY));
}

/// At a lock-delay of 2.4 s, the fence already enforces the long lease. That must not be mistaken
/// for enforcing the short lease.
#[test]
fn leader_does_not_enable_fast_takeover_until_nftables_enforces_the_shorter_lease() {
    let lease_params = LeaseParams::managed(ms(2_400), T).with_fence();
    let lease_params = lease_params.with_direct_lock_delay(DIRECT_LOCK_DELAY);
    let mut bench = leading_with_voters(lease_params);
    fenced(&mut bench);
    assert!(bench.machine.core.vip.is_fenced(&lease_params));
    assert!(!bench.machine.core.vip.is_fenced(&lease_params.direct()));
    bench.advance(ms(350));
    for host in [2, 3] {
        bench.step(vouches(host, bench.now));
    }
    bench.answer_read(held(8, "ours"));
    let (number, _) = written(&bench).unwrap();
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    bench.answer_read(guarded(9, "ours", number));
    silence(&mut bench, ms(200), &[2, 3]);
    assert_eq!(bench.lease().params().lock_delay(), DIRECT_LOCK_DELAY);
    assert_eq!(announced(&bench), None);
}

#[test]
fn leader_does_not_shorten_lock_delay_without_nftables() {
    let (mut bench, _) = vouched_by(LeaseParams::managed(D, T), VoterKind::Prompt);
    silence(&mut bench, ms(1_200), &[2, 3]);
    assert_eq!(bench.lease().params().lock_delay(), D);
}

#[test]
fn status_reports_that_a_peer_answers_heartbeats_too_rarely() {
    let (mut bench, number) = vouched_by(lease_params(), VoterKind::Sparse);
    assert_eq!(seen(&bench), (D, Some(LongLeaseReason::SparseVoter)));
    calm(&mut bench, number, ms(500), &[2, 3]);
    assert_eq!(
        bench.machine.status().long_lease_reason,
        Some(LongLeaseReason::NotYet)
    );
}

/// Advances time while `hosts` vouch for the leader, and the store responds to reads at once.
fn calm(bench: &mut Bench, number: ListNumber, time: Duration, hosts: &[u8]) {
    calm_at(bench, guarded(9, "ours", number), time, hosts);
}

fn calm_at(bench: &mut Bench, read: LockRead, time: Duration, hosts: &[u8]) {
    let end = bench.now + time;
    while bench.now < end {
        silence(bench, ms(100), hosts);
        while bench.has_request(Kind::Read) {
            bench.answer_read(read.clone());
        }
    }
}

fn seen(bench: &Bench) -> (Duration, Option<LongLeaseReason>) {
    let lock_delay = bench.lease().params().lock_delay();
    (lock_delay, bench.machine.status().long_lease_reason)
}

/// Applies the voter list in flight, and shows it at `index` in the next read. Returns the list's
/// number.
fn confirm_list(bench: &mut Bench, index: u64) -> ListNumber {
    let (number, _) = written(bench).expect("a list");
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    while !bench.has_request(Kind::Read) {
        silence(bench, ms(100), &[2, 3]);
    }
    bench.answer_read(guarded(index, "ours", number));
    number
}

/// Returns a leader whose voter list with the short lock-delay is in flight, and the number of its
/// previous list.
fn announcing() -> (Bench, ListNumber) {
    let (mut bench, number) = vouched_by(lease_params(), VoterKind::Prompt);
    silence(&mut bench, ms(1_200), &[2, 3]);
    fenced(&mut bench);
    silence(&mut bench, ms(100), &[2, 3]);
    assert_eq!(announced(&bench), Some(DIRECT_LOCK_DELAY));
    (bench, number)
}

/// Returns a leader whose voter list with the short lock-delay is active, and the number of that
/// list.
pub(super) fn direct_leader() -> (Bench, ListNumber) {
    let (mut bench, _) = announcing();
    let number = confirm_list(&mut bench, 10);
    (bench, number)
}

#[test]
fn store_reads_do_not_extend_leaders_lease_in_fast_takeover_mode() {
    let (mut bench, number) = direct_leader();
    let end = bench.lease().end();
    while bench.now < end.before(ms(20)) {
        bench.advance(ms(10));
        while bench.has_request(Kind::Read) {
            bench.answer_read(guarded(10, "ours", number));
        }
    }
    assert_eq!(bench.lease().end(), end);
}

#[test]
fn leader_switches_to_long_lease_when_one_voter_stops_replying() {
    let (mut bench, _) = direct_leader();
    silence(&mut bench, ms(400), &[2]);
    assert_eq!(announced(&bench), Some(D));
    assert_eq!(
        seen(&bench),
        (DIRECT_LOCK_DELAY, Some(LongLeaseReason::MissedVoter))
    );
    let (long, _) = written(&bench).unwrap();
    bench.lose(Kind::Read);
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    assert!(bench.lease().left(bench.now) > D - ms(300));
    // The short lease returns once all voters have replied for about a second.
    for (time, lock_delay) in [(ms(700), D), (ms(500), DIRECT_LOCK_DELAY)] {
        calm_at(&mut bench, guarded(11, "ours", long), time, &[2, 3]);
        assert_eq!(bench.lease().params().lock_delay(), lock_delay);
    }
}

#[test]
fn leader_updates_stored_peer_list_each_time_a_peer_stops_answering_heartbeats() {
    let (mut bench, _) = direct_leader();
    silence(&mut bench, ms(400), &[2]);
    let (long, _) = written(&bench).unwrap();
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    calm_at(&mut bench, guarded(11, "ours", long), ms(500), &[2]);
    assert!(!bench.has_request(Kind::SetVoters));
    calm_at(&mut bench, guarded(11, "ours", long), ms(500), &[]);
    assert_eq!(announced(&bench), Some(D));
}

#[test]
fn status_lists_hosts_that_do_not_answer_heartbeats() {
    let (mut bench, number) = vouched_by(LeaseParams::managed(D, T), VoterKind::Prompt);
    bench.step(Event::Moved(voter(1).contact));
    for expected in [&[][..], &["web3"]] {
        calm(&mut bench, number, ms(1_200), &[2]);
        assert_eq!(bench.machine.status().unreachable_hosts, expected);
    }
}

#[test]
fn leader_whose_lease_expired_cannot_resume_by_merely_reading_the_lock() {
    let (mut bench, number) = direct_leader();
    bench.advance(bench.lease().left(bench.now));
    for request in [Kind::Read, Kind::SetVoters] {
        bench.lose(request);
    }
    bench.sent.clear();
    bench.advance(ms(100));
    let sends_no_request = |datagram: &Datagram| {
        matches!(
            datagram.message,
            Message::Heartbeat {
                vouch_request: 0,
                ..
            }
        )
    };
    assert!(!bench.sent.is_empty() && bench.sent.iter().all(sends_no_request));
    bench.answer_read(guarded(10, "ours", number));
    assert!(!bench.leads());
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    assert_eq!(bench.lease().params().lock_delay(), D);
}

/// The store might still apply a voter list whose write got no response, until the lock's index
/// changes.
#[test]
fn leader_overwrites_outdated_peer_list_that_store_might_still_apply() {
    let (mut bench, number) = announcing();
    bench.answer(Kind::SetVoters, Err(failure(FailureKind::Unavailable)));
    calm(&mut bench, number, ms(500), &[2]);
    assert_eq!(announced(&bench), Some(D));
    assert_eq!(bench.lease().params().lock_delay(), DIRECT_LOCK_DELAY);
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    assert_eq!(bench.lease().params().lock_delay(), D);
}

#[test]
fn leader_rereads_lock_immediately_after_storing_list_of_voting_peers() {
    let mut bench = leading_with_voters(LeaseParams::managed(D, T));
    bench.advance(ms(350));
    for host in [2, 3] {
        bench.step(vouches(host, bench.now));
    }
    bench.answer_read(held(8, "ours"));
    assert_eq!(announced(&bench), Some(D));
    assert!(!bench.has_request(Kind::Read));
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    assert!(bench.has_request(Kind::Read));
}

#[test]
fn new_leader_enables_fast_takeover_as_soon_as_it_can() {
    let mut bench = leading_with_voters(lease_params());
    let since = bench.now;
    bench.step(vouches(2, bench.now));
    bench.answer_read(held(8, "ours"));
    assert_eq!(announced(&bench), Some(D));
    confirm_list(&mut bench, 9);
    fenced(&mut bench);
    assert_eq!(announced(&bench), Some(DIRECT_LOCK_DELAY));
    assert_eq!(bench.now, since);
}

#[test]
fn peer_that_replies_late_does_not_delay_enabling_fast_takeover() {
    let mut bench = leading_with_voters(lease_params());
    silence(&mut bench, ms(400), &[2]);
    bench.answer_read(held(8, "ours"));
    bench.lose(Kind::Read);
    bench.step(vouches(3, bench.now));
    confirm_list(&mut bench, 9);
    assert_eq!(announced(&bench), Some(D));
    confirm_list(&mut bench, 10);
    fenced(&mut bench);
    assert_eq!(announced(&bench), Some(DIRECT_LOCK_DELAY));
}

#[test]
fn leader_backs_off_after_failing_to_enable_fast_takeover() {
    let (mut bench, number) = announcing();
    bench.answer(Kind::SetVoters, Err(failure(FailureKind::Unavailable)));
    calm(&mut bench, number, ms(300), &[2, 3]);
    fenced(&mut bench);
    assert_eq!(announced(&bench), None);
}

/// A voter list with the short lock-delay may be active even though the response to its write was
/// lost.
#[test]
fn leader_assumes_fast_takeover_is_on_if_request_to_enable_it_times_out() {
    let (mut bench, number) = announcing();
    bench.answer(Kind::SetVoters, Err(failure(FailureKind::Unavailable)));
    // A candidate with vouching turned off appears, so the leader no longer wants any voter list.
    let old = super::takeover::candidate("old", 0);
    bench.answer_group(50, vec![super::takeover::ours(), old], None);
    silence(&mut bench, ms(50), &[2, 3]);
    assert_eq!(bench.lease().params().lock_delay(), DIRECT_LOCK_DELAY);
    bench.answer_read(guarded(10, "ours", number));
    bench.advance(ms(10));
    assert_eq!(bench.lease().params().lock_delay(), D);
}

#[test]
fn kernel_expires_vip_shortly_after_leaders_lease_ends() {
    use crate::election::lease::{KERNEL_LATENESS, muted_lifetime};
    for left in (0..2_500).map(ms) {
        let lifetime = Duration::from_secs(muted_lifetime(left));
        assert!(lifetime > left + ms(100));
        assert!(lifetime + KERNEL_LATENESS <= left + ms(2_500));
    }
}

#[test]
fn leader_that_loses_all_peers_disables_fast_takeover_only_after_reaching_the_store() {
    let (mut bench, number) = direct_leader();
    calm_at(&mut bench, guarded(10, "ours", number), ms(1_500), &[2, 3]);
    silence(&mut bench, ms(600), &[]);
    assert_eq!(announced(&bench), None);
    bench.answer_read(guarded(10, "ours", number));
    assert_eq!(announced(&bench), Some(D));
}

#[test]
fn stopping_leader_releases_lock_if_no_standby_replies() {
    let (mut bench, number) = vouched_by(LeaseParams::managed(D, T), VoterKind::Prompt);
    calm(&mut bench, number, ms(700), &[]);
    bench.step(Event::Stop);
    bench.off();
    assert!(bench.has_request(Kind::Release) && !bench.has_request(Kind::HandOver));
}

#[test]
fn switchover_waits_until_target_replies_to_heartbeats() {
    let (mut bench, number) = vouched_by(LeaseParams::managed(D, T), VoterKind::Prompt);
    calm(&mut bench, number, ms(700), &[3]);
    let to = Some("web2".to_owned());
    bench.answer_group(20, all(), Some(Request { index: 20, to }));
    assert!(bench.leads() && !bench.has_request(Kind::DropSwitchover));
    bench.step(vouches(2, bench.now));
    answer_roll_call(&mut bench, 2);
    assert!(!bench.leads());
}

#[test]
fn slow_store_does_not_delay_leaders_reaction_to_losing_all_peers() {
    let (mut bench, _) = direct_leader();
    bench
        .machine
        .core
        .voter_support
        .record_confirmation_time(ms(450));
    silence(&mut bench, ms(600), &[]);
    assert_eq!(announced(&bench), Some(D));
}

#[test]
fn leader_that_is_stepping_down_does_not_presume_silent_standby_dead() {
    for (health, time) in [(Health::Stale, ms(700)), (Health::Good, T + ms(200))] {
        let (bench, _) = vouched_by(LeaseParams::managed(D, T), VoterKind::Prompt);
        let mut core = bench.machine.core;
        core.health.record_checks(bench.now, health);
        core.voter_support.record_heartbeat(bench.now + time);
        assert!(!core.has_stopped_replying(&voter(2)));
    }
}

/// Returns a leader with the short lease, from which the store and `last_peers` fell silent `time`
/// ago. Its other peer has been silent for longer.
fn in_silence(last_peers: &[u8], time: Duration) -> Bench {
    let (mut bench, number) = direct_leader();
    calm_at(&mut bench, guarded(10, "ours", number), ms(1_500), &[2, 3]);
    calm_at(&mut bench, guarded(10, "ours", number), ms(600), last_peers);
    bench.advance(time);
    bench.sent.clear();
    bench
}

fn has_sent_heartbeat(bench: &Bench) -> bool {
    let mut sent = bench.sent.iter();
    sent.any(|sent| matches!(sent.message, Message::Heartbeat { .. }))
}

#[test]
fn leader_that_hears_nothing_sends_no_heartbeat_until_query_is_answered() {
    // The lease is still valid after the first time, and has expired after the second.
    for (time, leads) in [(ms(350), true), (ms(1_000), false)] {
        let mut bench = in_silence(&[2, 3], time);
        bench.advance(ms(200));
        assert_eq!(bench.leads(), leads);
        assert!(!has_sent_heartbeat(&bench) && !bench.has_request(Kind::Release));
        answer_roll_call(&mut bench, 3);
        assert!(has_sent_heartbeat(&bench));
    }
}

#[test]
fn leader_keeps_sending_heartbeats_if_its_only_replying_peer_falls_silent() {
    let mut bench = in_silence(&[2], ms(800));
    bench.advance(ms(200));
    assert!(has_sent_heartbeat(&bench));
}

#[test]
fn leader_keeps_sending_heartbeats_to_silent_peers_that_get_no_queries() {
    let mut bench = in_silence(&[2, 3], Duration::ZERO);
    bench.answer_group(30, vec![super::takeover::ours()], None);
    bench.advance(ms(400));
    bench.sent.clear();
    bench.advance(ms(200));
    assert!(has_sent_heartbeat(&bench));
}

#[test]
fn leader_sends_heartbeat_at_once_after_its_own_stall() {
    let mut bench = in_silence(&[2, 3], Duration::ZERO);
    bench.now = bench.now + ms(700);
    bench.step(Event::DeadlineReached);
    assert!(has_sent_heartbeat(&bench));
}
