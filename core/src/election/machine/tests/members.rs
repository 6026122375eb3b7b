//! Tests of which hosts are members of the group and which are voters, regardless of their health
//! and their sessions.

use std::num::NonZero;

use super::takeover::ours;
use super::vouching::{
    NUMBER, after_a_loss, all, contact, end_session, guarded, left, listing, show_voters, silence,
    voter, vouches, vouching, with_support, with_voters, written,
};
use super::*;
use crate::election::candidate::{Candidate, GroupRead, Member, Secret};
use crate::election::lock::FORCED;
use crate::election::peer::VoterAnswer;
use crate::election::rules::Rule;
use crate::election::status::LockDelay;
use crate::election::voters::{ListNumber, MachineId, UNLISTED_WAIT, VoterKind};

const WITH_US: [(&str, u64); 2] = [("web2", 2), ("web1", 1)];
const WITHOUT_US: [(&str, u64); 2] = [("web2", 2), ("web3", 3)];

fn member(value: &str, number: u8) -> Member {
    Member {
        value: value.to_owned(),
        index: 7,
        contact: contact(number),
        machine: Some(MachineId(number.into())),
    }
}

fn standby_at(number: u8) -> Bench {
    Bench::with(
        Options {
            first_contact: Some(contact(number)),
            ..vouching()
        },
        all(),
    )
}

fn show(bench: &mut Bench, index: u64, candidates: Vec<Candidate>, members: Vec<Member>) {
    let read = GroupRead {
        candidates,
        members,
        voters: None,
        ..listing(index, NUMBER, &[], D)
    };
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
}

fn show_lock(bench: &mut Bench, read: LockRead) {
    bench.answer(Kind::Watch, Ok(Answer::Lock(read.clone())));
    bench.answer_read(read);
}

/// Ends a standby's session, and responds with `created` to its request for a new one.
fn change_session(bench: &mut Bench, created: Result<Answer, Failure>) {
    bench.advance(T / 2);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.lose(Kind::AnyWatch);
    bench.answer(Kind::CreateSession, created);
}

#[test]
fn standby_without_session_still_frees_dead_leaders_lock_for_other_hosts() {
    let mut bench = standby_at(1);
    change_session(&mut bench, Err(failure(FailureKind::CheckCritical)));
    bench.answer_read(guarded(7, "theirs", NUMBER));
    show_voters(&mut bench, 7, NUMBER, &WITH_US);
    assert!(bench.has_request(Kind::RegisterMember));
    show_lock(&mut bench, left(8, "web2", Some(NUMBER)));
    bench.advance(D);
    assert!(!bench.has_request(Kind::Free));
    bench.advance(ms(400));
    assert!(bench.has_request(Kind::Free));
}

#[test]
fn former_leader_frees_lock_for_others_only_after_removing_its_vip() {
    let (mut bench, list) = with_support();
    end_session(&mut bench, list);
    bench.lose(Kind::Read);
    bench.lose(Kind::AnyWatch);
    bench.answer(
        Kind::CreateSession,
        Err(failure(FailureKind::CheckCritical)),
    );
    bench.answer_read(left(10, "web1", Some(list)));
    show_voters(&mut bench, 9, list, &WITH_US);
    bench.advance(D * 2);
    assert!(!bench.has_request(Kind::Free));
    bench.off();
    assert!(bench.has_request(Kind::Free));
}

#[test]
fn standby_does_not_restart_failover_timer_when_its_session_is_replaced() {
    let mut bench = after_a_loss(&WITHOUT_US);
    let wait = Some(LockDelay::Unlisted(bench.now + UNLISTED_WAIT));
    assert_eq!(bench.machine.status().lock_delay, wait);
    change_session(&mut bench, Ok(Answer::Created(SessionId::new("new"))));
    bench.answer_read(left(8, "web2", Some(NUMBER)));
    assert_eq!(bench.machine.status().lock_delay, wait);
}

#[test]
fn non_voter_waits_for_the_time_stated_in_voter_list_before_taking_over() {
    let mut bench = after_a_loss(&WITHOUT_US);
    let until = bench.now + UNLISTED_WAIT * 2;
    let mut read = listing(9, NUMBER, &WITHOUT_US, D);
    read.voters.as_mut().unwrap().voters.unlisted_wait = UNLISTED_WAIT * 2;
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    bench.advance(until.since(bench.now) - ms(100));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(200));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn host_waits_full_lock_delay_after_forced_failover() {
    let mut bench = after_a_loss(&WITHOUT_US);
    show(&mut bench, 9, all(), Vec::new());
    show_lock(&mut bench, left(9, FORCED, None));
    bench.advance(D);
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(100));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn host_made_voter_just_before_leader_died_waits_only_one_lock_delay() {
    let earlier = ListNumber(NonZero::new(8).unwrap());
    let mut bench = standby_at(1);
    bench.answer(Kind::Watch, Ok(Answer::Lock(guarded(7, "theirs", earlier))));
    show_voters(&mut bench, 8, NUMBER, &WITH_US);
    show_lock(&mut bench, left(9, "web2", Some(NUMBER)));
    bench.advance(D + ms(100));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn cloned_host_does_not_inherit_original_hosts_right_to_take_over_early() {
    for (at, broken, expects_request) in [
        (1, None, true),
        (9, None, false),
        (9, Some(Rule::VoterIsOneMachine), true),
    ] {
        let mut bench = standby_at(at);
        bench.break_rule(broken);
        show_voters(&mut bench, 7, NUMBER, &WITH_US);
        show_lock(&mut bench, left(8, "web2", Some(NUMBER)));
        bench.advance(D * 2);
        assert_eq!(
            bench.has_request(Kind::Acquire),
            expects_request,
            "{at} {broken:?}"
        );
    }
}

#[test]
fn duplicate_host_name_is_reported_until_other_host_is_gone() {
    let twin = Candidate {
        value: "web1".to_owned(),
        contact: Some(contact(9)),
        ..voter(9)
    };
    for (candidates, members) in [(vec![twin], vec![]), (all(), vec![member("web1", 9)])] {
        let mut bench = standby_at(1);
        show(&mut bench, 7, candidates, members);
        assert_eq!(bench.machine.status().twin, Some(contact(9).address));
        bench.advance(Duration::from_secs(31));
        show(&mut bench, 8, all(), Vec::new());
        assert_eq!(bench.machine.status().twin, None);
    }
}

#[test]
fn host_registers_as_plain_member_while_it_is_unfit_to_lead() {
    let mut bench = standby_at(1);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    assert!(!bench.has_request(Kind::RegisterMember));
    bench.step(Event::Health(Health::Bad("replica".into())));
    bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
    bench.answer(Kind::RegisterMember, Ok(Answer::Done));
    show(&mut bench, 7, vec![voter(2)], vec![member("web1", 1)]);
    bench.advance(T);
    assert!(!bench.has_request(Kind::RegisterMember) && !bench.has_request(Kind::UnregisterMember));
    bench.step(Event::Health(Health::Good));
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    assert!(bench.has_request(Kind::UnregisterMember));
}

/// web3 is listed too, although it runs the store's raft leader. web2 has no session, and so may be
/// unable to free the lock for web3.
#[test]
fn host_that_cannot_lead_can_still_help_extend_leaders_lease() {
    let mut bench = Bench::leading(vouching(), vec![ours()]);
    show(
        &mut bench,
        7,
        vec![ours(), voter(3)],
        vec![member("web2", 2)],
    );
    bench.advance(ms(350));
    assert!(bench.sent_to.contains(&contact(2).address));
    bench.step(vouches(2, bench.now));
    bench.step(Event::Vouched(vec![VoterAnswer {
        by: Secret([3; 32]),
        vouch_request: bench.now.sequence(),
        voter: VoterKind::RunsStoreLeader,
    }]));
    bench.answer_read(held(8, "ours"));
    assert_eq!(written(&bench).unwrap().1, ["web1", "web2", "web3"]);
}

#[test]
fn leader_deregisters_peer_that_ignores_heartbeats_for_ten_minutes() {
    let (mut bench, list) = with_support();
    show(&mut bench, 9, all(), vec![member("web4", 4)]);
    let deletes = [590, 20].map(|seconds| {
        for _ in 0..seconds {
            silence(&mut bench, ms(1_000), &[2, 3]);
            while bench.has_request(Kind::Read) {
                bench.answer_read(guarded(9, "ours", list));
            }
        }
        bench.has_request(Kind::UnregisterMember)
    });
    assert_eq!(deletes, [false, true]);
}

#[test]
fn leader_updates_stored_peer_list_when_a_peer_is_renamed() {
    let next_list = |broken| {
        let (mut bench, _) = with_support();
        bench.break_rule(broken);
        let renamed = Candidate {
            value: "web9".to_owned(),
            ..voter(3)
        };
        show(&mut bench, 20, vec![ours(), voter(2), renamed], Vec::new());
        silence(&mut bench, ms(1_100), &[2, 3]);
        written(&bench).map(|(_, hosts)| hosts.join(" "))
    };
    assert_eq!(next_list(None).unwrap(), "web1 web2 web9");
    assert_eq!(next_list(Some(Rule::SecretHasOneHost)), None);
}

/// Version 0.2 wrote voter lists without IP addresses, and such a list may still be in the store. A
/// clone would match the listed name and machine ID too, although only the original host has
/// vouched.
#[test]
fn standby_listed_without_its_ip_address_may_not_take_over_early() {
    let mut bench = standby_at(1);
    let mut read = listing(7, NUMBER, &WITH_US, D);
    for host in &mut read.voters.as_mut().unwrap().voters.hosts {
        host.address = None;
    }
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    show_lock(&mut bench, left(8, "web2", Some(NUMBER)));
    bench.advance(D * 2);
    assert!(!bench.has_request(Kind::Acquire));
}

#[test]
fn leader_loses_lease_after_its_host_changes_ip_address() {
    let options = Options {
        first_contact: None,
        ..vouching()
    };
    let (mut bench, _) = with_voters(Bench::leading(options, all()), VoterKind::Prompt);
    bench.step(Event::Moved(Some(contact(1))));
    silence(&mut bench, D * 2, &[2, 3]);
    assert!(bench.leads() && written(&bench).is_some());
    bench.step(Event::Moved(Some(contact(9))));
    silence(&mut bench, D, &[2, 3]);
    assert!(!bench.leads());
}

#[test]
fn unhealthy_host_retries_store_watch_after_permission_error() {
    let mut bench = standby_at(1);
    change_session(&mut bench, Err(failure(FailureKind::CheckCritical)));
    bench.answer(Kind::WatchGroup, Err(failure(FailureKind::Denied)));
    bench.advance(ms(200));
    assert!(bench.has_request(Kind::WatchGroup));
}

#[test]
fn renamed_host_deletes_its_old_member_entry() {
    let mut bench = standby_at(1);
    show(&mut bench, 7, all(), vec![member("before", 1)]);
    assert!(bench.has_request(Kind::UnregisterMember));
}

#[test]
fn host_still_acknowledges_leaders_heartbeats_after_withdrawing_from_election() {
    let mut bench = standby_at(1);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench.step(Event::Withdraw);
    bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
    bench.step(super::vouching::heartbeat(7));
    assert_eq!(bench.vouched, [7]);
    assert!(!bench.has_request(Kind::RegisterMember));
}
