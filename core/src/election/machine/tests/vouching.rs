//! Tests of voters, whose promises not to take the lock extend the leader's lease while the store
//! is unreachable.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZero;

use super::roll_call::answer_roll_call;
use super::takeover::{candidate, options, ours, successor};
use super::*;
use crate::election::call::VotersChange;
use crate::election::candidate::{Candidate, GroupRead, Secret};
use crate::election::lock::{LockState, VACANT};
use crate::election::pacing::Pacing;
use crate::election::peer::{Message, VoterAnswer};
use crate::election::status::{NoVotersReason, VoterSupport};
use crate::election::voters::{
    Host, ListNumber, MachineId, UNLISTED_WAIT, VoterKind, Voters, VotersRead,
};

const INTERVAL: Duration = Duration::from_millis(100);
pub(super) const NUMBER: ListNumber = ListNumber(NonZero::<u32>::MIN);

pub(crate) fn contact(number: u8) -> Contact {
    Contact {
        address: SocketAddr::from(([10, 0, 0, number], 8547)),
        secret: Secret([number; 32]),
    }
}

pub(super) fn vouching() -> Options {
    Options {
        peer_interval: Some(INTERVAL),
        machine: Some(MachineId(1)),
        first_contact: Some(contact(1)),
        ..options()
    }
}

/// Returns a candidate with vouching enabled. `number` determines its name, machine ID, port and
/// secret.
pub(crate) fn voter(number: u8) -> Candidate {
    let machine = Some(MachineId(number.into()));
    let contact = Some(Contact {
        address: SocketAddr::from((Ipv4Addr::LOCALHOST, number.into())),
        secret: Secret([number; 32]),
    });
    let value = format!("web{number}");
    Candidate {
        machine,
        contact,
        ..candidate(&value, 0)
    }
}

pub(super) fn all() -> Vec<Candidate> {
    vec![ours(), voter(2), voter(3)]
}

pub(super) fn vouches(number: u8, request_at: Timestamp) -> Event {
    Event::Vouched(vec![VoterAnswer {
        by: Secret([number; 32]),
        vouch_request: request_at.sequence(),
        voter: VoterKind::Prompt,
    }])
}

/// Returns the number and the hosts of the voter list whose write is in flight, if any.
pub(super) fn written(bench: &Bench) -> Option<(ListNumber, Vec<String>)> {
    bench.in_flight.iter().find_map(|(_, call)| {
        if let Call::Change(Change::SetVoters {
            voters: Some(voters),
            ..
        }) = call
        {
            let hosts = voters.hosts.iter().map(|host| host.value.clone());
            Some((voters.number, hosts.collect()))
        } else {
            None
        }
    })
}

pub(super) fn guarded(index: u64, by: &str, list: ListNumber) -> LockRead {
    LockRead {
        index,
        created: 1,
        state: LockState::Held {
            by: SessionId::new(by),
            value: "web1".to_owned(),
            index,
            is_marked: true,
            is_leaving: false,
            list: Some(list),
        },
    }
}

pub(super) fn left(index: u64, value: &str, list: Option<ListNumber>) -> LockRead {
    let value = value.to_owned();
    LockRead {
        index,
        created: 1,
        state: LockState::Abandoned { index, value, list },
    }
}

const fn kind(is_on_raft_leader: bool) -> VoterKind {
    match is_on_raft_leader {
        true => VoterKind::RunsStoreLeader,
        false => VoterKind::Prompt,
    }
}

/// Returns a leader whose voters are web2 and web3, and the number of its voter list.
pub(super) fn with_support() -> (Bench, ListNumber) {
    vouched_by(LeaseParams::managed(D, T), VoterKind::Prompt)
}

/// Returns a new leader whose standbys can vouch, but that has no voter list yet.
pub(super) fn leading_with_voters(lease_params: LeaseParams) -> Bench {
    Bench::leading_by(lease_params, vouching(), all())
}

/// Like `with_support`, with the given lease parameters. `voter` is the kind of voter that the hosts
/// declare in their replies.
pub(super) fn vouched_by(lease_params: LeaseParams, voter: VoterKind) -> (Bench, ListNumber) {
    with_voters(leading_with_voters(lease_params), voter)
}

/// Lets web2 and web3 vouch for a new leader until its voter list is active.
pub(super) fn with_voters(mut bench: Bench, voter: VoterKind) -> (Bench, ListNumber) {
    bench.advance(ms(350));
    for host in [2, 3] {
        bench.step(Event::Vouched(vec![VoterAnswer {
            by: Secret([host; 32]),
            vouch_request: bench.now.sequence(),
            voter,
        }]));
    }
    bench.answer_read(held(8, "ours"));
    bench.advance(ms(100));
    let (number, hosts) = written(&bench).expect("a list");
    assert_eq!(hosts, ["web1", "web2", "web3"]);
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    until_vouch_request(&mut bench);
    bench.answer_read(guarded(9, "ours", number));
    (bench, number)
}

#[test]
fn peer_acknowledgement_with_future_timestamp_does_not_extend_lease() {
    let extends = |early: Duration| {
        let (mut bench, _) = with_support();
        bench.advance(ms(500));
        let before = bench.machine.status().phase;
        let answer = |number, request_at: Timestamp| VoterAnswer {
            by: Secret([number; 32]),
            vouch_request: request_at.sequence(),
            voter: VoterKind::Prompt,
        };
        let both = vec![answer(2, bench.now + early), answer(3, bench.now)];
        bench.step(Event::Vouched(both));
        bench.machine.status().phase != before
    };
    assert_eq!([ms(0), ms(1)].map(extends), [true, false]);
}

/// Advances time until the next consistent read is sent.
pub(super) fn until_vouch_request(bench: &mut Bench) {
    for _ in 0..40 {
        if !bench.has_request(Kind::Read) {
            bench.advance(ms(10));
        }
    }
}

/// Advances time while `hosts` vouch for the leader, and the store does not respond.
pub(super) fn silence(bench: &mut Bench, time: Duration, hosts: &[u8]) {
    let end = bench.now + time;
    while bench.now < end {
        let requested_at = bench.now;
        bench.advance(INTERVAL);
        for host in hosts {
            bench.step(vouches(*host, requested_at));
        }
    }
}

/// Ends the leader's session in the store, and lets the leader read that its lock is abandoned.
pub(super) fn end_session(bench: &mut Bench, list: ListNumber) {
    silence(bench, ms(1_500), &[2, 3]);
    bench.answer_read(left(10, "web1", Some(list)));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
}

#[test]
fn leader_survives_store_outage_while_all_voters_reply() {
    let (mut bench, _) = with_support();
    silence(&mut bench, Duration::from_secs(300), &[2, 3]);
    assert!(bench.leads());
    let Some(VoterSupport::Voters {
        needed: true,
        hosts,
    }) = bench.machine.status().voter_support
    else {
        panic!("{:?}", bench.machine.status().voter_support)
    };
    assert_eq!(*hosts, ["web2", "web3"]);
    // One missing voter is enough to end the lease.
    silence(&mut bench, D, &[2]);
    assert!(!bench.leads());
}

/// Otherwise the process might exit before its last group gets a handover permit, and leave that
/// group's VIP behind.
#[test]
fn leader_does_not_wait_indefinitely_for_other_groups_during_shutdown() {
    let (mut bench, _) = with_support();
    *bench.pacing() = Pacing::SEVERAL;
    bench.step(Event::Stop);
    silence(&mut bench, ms(500), &[2, 3]);
    assert!(bench.leads() && bench.machine.wants_permit());
    silence(&mut bench, D, &[2, 3]);
    assert!(!bench.leads());
}

#[test]
fn leader_steps_down_after_maximum_store_outage_even_if_all_peers_reply() {
    let (mut bench, _) = with_support();
    silence(&mut bench, UNLISTED_WAIT - Duration::from_secs(8), &[2, 3]);
    assert!(bench.leads());
    silence(&mut bench, Duration::from_secs(8), &[2, 3]);
    assert!(!bench.leads());
}

#[test]
fn leader_that_lost_its_session_reacquires_lock_without_dropping_vip() {
    let (mut bench, list) = with_support();
    let version = bench.machine.desired_vip_state().unwrap().version;
    end_session(&mut bench, list);
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("new"))),
    );
    silence(&mut bench, D, &[2, 3]);
    bench.answer_read(left(10, "web1", Some(list)));
    let kept = VotersChange::Kept {
        number: list,
        index: None,
    };
    let again = bench.in_flight.iter().any(|(_, call)| {
        matches!(call, Call::Change(Change::Acquire { voters, index: 10, .. }) if *voters == kept)
    });
    assert!(again, "{:?}", bench.in_flight);
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    assert!(bench.leads());
    assert_eq!(bench.machine.desired_vip_state().unwrap().version, version);
}

#[test]
fn leader_without_session_steps_down_when_its_health_check_fails() {
    for (kind, leads) in [
        (FailureKind::CheckPending, true),
        (FailureKind::CheckMissing, true),
        (FailureKind::CheckCritical, false),
        (FailureKind::CheckRemoved, false),
    ] {
        let (mut bench, list) = with_support();
        end_session(&mut bench, list);
        assert!(bench.leads());
        bench.answer(Kind::CreateSession, Err(failure(kind)));
        assert_eq!(bench.leads(), leads, "{kind:?}");
    }
}

#[test]
fn leader_that_lost_its_session_steps_down_if_another_host_may_have_led() {
    for read in [
        missing(10),
        left(10, VACANT, Some(NUMBER)),
        left(10, "web1", None),
        held(10, "theirs"),
    ] {
        let (mut bench, list) = with_support();
        end_session(&mut bench, list);
        bench.answer(
            Kind::CreateSession,
            Ok(Answer::Created(SessionId::new("new"))),
        );
        bench.answer_read(read.clone());
        assert!(!bench.leads(), "{read:?}");
    }
}

#[test]
fn lock_holder_overwrites_voter_list_left_by_another_process_before_leading() {
    let mut bench = Bench::leading(vouching(), all());
    bench.advance(ms(350));
    bench.step(vouches(2, bench.now));
    bench.answer_read(guarded(8, "ours", NUMBER));
    // The other process's list may permit a fast takeover, and may name any hosts, so a read gives
    // no lease.
    assert!(!bench.leads());
    bench.answer_read(guarded(8, "ours", NUMBER));
    silence(&mut bench, ms(200), &[2, 3]);
    assert!(!bench.leads());
    bench.answer(Kind::SetVoters, Ok(Answer::Done));
    assert!(bench.leads());
}

#[test]
fn leader_uses_new_peer_address_of_a_reinstalled_host() {
    let mut bench = leading_with_voters(LeaseParams::managed(D, T));
    let restarted = Candidate {
        value: "web2".to_owned(),
        ..voter(4)
    };
    bench.advance(ms(20));
    bench.answer_group(20, vec![ours(), restarted, voter(3)], None);
    let contacts = bench.machine.core.voter_support.contacts();
    let ports: Vec<_> = contacts.map(|contact| contact.address.port()).collect();
    assert_eq!(ports, [4, 3]);
}

#[test]
fn leader_does_not_rely_on_heartbeats_if_any_standby_cannot_answer_them() {
    let mut bench = Bench::leading(vouching(), vec![ours(), voter(2), candidate("old", 0)]);
    bench.advance(ms(350));
    bench.step(vouches(2, bench.now));
    bench.answer_read(held(8, "ours"));
    bench.advance(ms(500));
    assert_eq!(written(&bench), None);
    let why = NoVotersReason::CannotVouch("old".to_owned());
    assert_eq!(
        bench.machine.status().voter_support,
        Some(VoterSupport::NoVoters(why))
    );
}

#[test]
fn leader_avoids_depending_on_the_host_that_runs_the_raft_leader() {
    for (others, expected) in [(vec![2, 3], ["web1", "web3"]), (vec![2], ["web1", "web2"])] {
        let mut bench = Bench::leading(vouching(), all());
        bench.advance(ms(350));
        for host in others {
            bench.step(Event::Vouched(vec![VoterAnswer {
                by: Secret([host; 32]),
                vouch_request: bench.now.sequence(),
                voter: kind(host == 2),
            }]));
        }
        bench.answer_read(held(8, "ours"));
        bench.advance(ms(100));
        assert_eq!(written(&bench).unwrap().1, expected);
    }
}

/// Losing a leader together with the store's own leader costs an election of the store.
#[test]
fn leader_avoids_handing_over_to_the_host_running_the_raft_leader() {
    for (on_raft_leader, expected) in [(2, "web3"), (3, "web2")] {
        let mut bench = Bench::leading(vouching(), all());
        for host in [2, 3] {
            bench.step(Event::Vouched(vec![VoterAnswer {
                by: Secret([host; 32]),
                vouch_request: bench.now.sequence(),
                voter: kind(host == on_raft_leader),
            }]));
        }
        bench.step(Event::Stop);
        bench.off();
        assert_eq!(successor(&bench).as_deref(), Some(expected));
    }
}

/// Returns a standby that has just read that the lock is abandoned, and guarded by a voter list
/// with `hosts`.
pub(super) fn after_a_loss(hosts: &[(&str, u64)]) -> Bench {
    let mut bench = Bench::with(vouching(), all());
    show_voters(&mut bench, 7, NUMBER, hosts);
    let lost = left(8, "web2", Some(NUMBER));
    bench.answer(Kind::Watch, Ok(Answer::Lock(lost.clone())));
    bench.answer_read(lost);
    bench
}

/// Responds to the watch of the group with a voter list that names `hosts`.
pub(super) fn show_voters(
    bench: &mut Bench,
    index: u64,
    number: ListNumber,
    hosts: &[(&str, u64)],
) {
    let read = listing(index, number, hosts, D);
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
}

pub(super) fn listing(
    index: u64,
    number: ListNumber,
    hosts: &[(&str, u64)],
    lock_delay: Duration,
) -> GroupRead {
    let host = |(value, machine): &(&str, u64)| Host {
        value: (*value).to_owned(),
        machine: MachineId(*machine),
        address: Some(contact(u8::try_from(*machine).unwrap()).address),
    };
    let voters = Voters {
        number,
        is_direct: false,
        unlisted_wait: UNLISTED_WAIT,
        lock_delay,
        hosts: hosts.iter().map(host).collect(),
    };
    // web2's candidate entry belongs to the session with which it leads.
    let mut candidates = all();
    candidates[1].session = SessionId::new("theirs");
    GroupRead {
        index,
        candidates,
        request: None,
        drained: Vec::new(),
        voters: Some(VotersRead {
            index,
            voters,
            since: None,
        }),
        witnesses: Vec::new(),
        versions: Vec::new(),
        reports: Vec::new(),
        vip_keys: Default::default(),
        pause: Default::default(),
        known: Vec::new(),
        members: Vec::new(),
        vips: Default::default(),
    }
}

pub(super) fn heartbeat(request_at: u64) -> Event {
    Event::Received {
        at: Timestamp::from_boot(Duration::MAX),
        from: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2),
        received: Datagram {
            from: SessionId::new("theirs"),
            leader: SessionId::new("theirs"),
            sequence: request_at,
            message: Message::Heartbeat {
                heartbeat_timeout: Duration::ZERO,
                vouch_request: request_at,
            },
        },
    }
}

#[test]
fn standby_waits_one_lock_delay_after_acknowledging_a_heartbeat() {
    let mut bench = after_a_loss(&[("web2", 2), ("web1", 1)]);
    bench.advance(ms(2_000));
    bench.step(heartbeat(77));
    assert_eq!(bench.vouched, [77]);
    bench.advance(ms(2_900));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(200));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn heartbeat_replies_bypass_the_state_machine_only_while_leader_is_stable() {
    let listening = |options| {
        let mut bench = Bench::with(options, all());
        assert!(!bench.machine.only_vouches(), "it has heard nobody");
        bench.step(heartbeat(1));
        bench
    };
    let no_voter = Options {
        machine: None,
        ..vouching()
    };
    assert!(!listening(no_voter).machine.only_vouches());

    let mut doubting = listening(vouching());
    assert!(doubting.machine.only_vouches());
    for _ in 0..1_000 {
        if doubting.sent.is_empty() {
            doubting.advance(ms(10));
        }
    }
    assert_eq!(doubting.sent[0].message, Message::LeaderQuery);
    assert!(!doubting.machine.only_vouches(), "a heartbeat is news");

    let mut left = after_a_loss(&[("web2", 2), ("web1", 1)]);
    left.step(heartbeat(2));
    assert!(!left.machine.only_vouches(), "its loyalty has an end");
}

#[test]
fn standby_that_leader_does_not_depend_on_waits_longer_before_takeover() {
    // A list entry with our name but another machine ID does not make this host a voter.
    for others in [[("web2", 2), ("web3", 3)], [("web2", 2), ("web1", 9)]] {
        let mut bench = after_a_loss(&others);
        bench.advance(UNLISTED_WAIT - ms(500));
        assert!(!bench.has_request(Kind::Acquire));
        bench.advance(ms(600));
        assert!(bench.has_request(Kind::Acquire));
    }
}

/// The leader may rely on the newer voter list, whatever the restored store shows.
#[test]
fn restoring_an_old_store_snapshot_does_not_shorten_the_takeover_delay() {
    let newer = ListNumber(NonZero::new(8).unwrap());
    for (hosts, wait) in [
        ([("web2", 2), ("web3", 3)], UNLISTED_WAIT),
        ([("web2", 2), ("web1", 1)], D),
    ] {
        let mut bench = after_a_loss(&[("web2", 2), ("web1", 1)]);
        bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
        show_voters(&mut bench, 20, newer, &hosts);
        let lost = left(21, "web2", Some(newer));
        bench.answer(Kind::Watch, Ok(Answer::Lock(lost.clone())));
        bench.answer_read(lost);
        bench.advance(ms(1_000));
        let restored = left(8, "web2", Some(NUMBER));
        bench.answer(Kind::Watch, Ok(Answer::Lock(restored.clone())));
        bench.answer_read(restored);
        let on_both = [("web2", 2), ("web1", 1)];
        show_voters(&mut bench, 7, NUMBER, &on_both);
        bench.advance(ms(100));
        show_voters(&mut bench, 7, NUMBER, &on_both);
        bench.advance(wait - ms(600));
        assert!(!bench.has_request(Kind::Acquire), "{hosts:?}");
        bench.advance(ms(700));
        assert!(bench.has_request(Kind::Acquire), "{hosts:?}");
    }
}

/// The restored store has forgotten the voter list, so no list guards the lock that replaces the
/// missing key.
#[test]
fn deleting_lock_key_does_not_let_a_non_voter_take_over_sooner() {
    let mut bench = Bench::with(vouching(), all());
    bench.answer(Kind::Watch, Ok(Answer::Lock(guarded(21, "theirs", NUMBER))));
    let shows = |bench: &mut Bench, read: LockRead| {
        bench.answer(Kind::Watch, Ok(Answer::Lock(read.clone())));
        bench.answer_read(read);
    };
    shows(&mut bench, abandoned(8));
    bench.advance(ms(300));
    shows(&mut bench, missing(30));
    bench.answer(Kind::MarkAbandoned, Ok(Answer::Done));
    bench.answer_read(LockRead {
        created: 31,
        ..abandoned(31)
    });
    bench.advance(UNLISTED_WAIT - ms(600));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(700));
    assert!(bench.has_request(Kind::Acquire));
}

/// The store was restored, and the key has changed since. So the key's index is higher than any
/// before, but it refers to a voter list from the snapshot.
#[test]
fn outdated_peer_list_in_the_store_does_not_shorten_the_takeover_delay() {
    let newer = ListNumber(NonZero::new(8).unwrap());
    let mut bench = Bench::with(vouching(), all());
    show_voters(&mut bench, 20, newer, &[("web2", 2), ("web3", 3)]);
    let held = guarded(21, "theirs", newer);
    bench.answer(Kind::Watch, Ok(Answer::Lock(held)));
    let lost = left(33, "web2", Some(NUMBER));
    bench.answer(Kind::Watch, Ok(Answer::Lock(lost.clone())));
    bench.answer_read(lost);
    let snapshot = listing(7, NUMBER, &[("web2", 2), ("web1", 1)], D);
    bench.answer(
        Kind::WatchGroup,
        Ok(Answer::Group(GroupRead {
            index: 33,
            ..snapshot
        })),
    );
    bench.advance(UNLISTED_WAIT - ms(500));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(600));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn unhealthy_host_frees_dead_leaders_lock_without_acquiring_it() {
    let mut bench = after_a_loss(&[("web2", 2), ("web1", 1)]);
    bench.step(Event::Health(Health::Bad("disk full".into())));
    bench.advance(D);
    assert!(
        !bench.has_request(Kind::Free),
        "those that can lead go first"
    );
    bench.advance(ms(400));
    assert!(bench.has_request(Kind::Free));
    assert!(!bench.has_request(Kind::Acquire));
}

#[test]
fn standby_stops_extending_lease_of_leader_without_session_after_grace_period() {
    let mut bench = after_a_loss(&[("web2", 2), ("web1", 1)]);
    let mut request_at = 0;
    for _ in 0..160 {
        request_at += 1;
        bench.step(heartbeat(request_at));
        if bench.has_request(Kind::Read) {
            bench.answer_read(left(8, "web2", Some(NUMBER)));
        }
        bench.advance(ms(1_000));
    }
    assert!(
        (145..155).contains(&bench.vouched.len()),
        "{:?}",
        bench.vouched
    );
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn standby_repairs_deleted_or_overwritten_lock_key_without_losing_its_metadata() {
    for read in [missing(9), left(9, "by hand", None)] {
        let mut bench = after_a_loss(&[("web2", 2), ("web3", 3)]);
        bench.answer(Kind::Watch, Ok(Answer::Lock(read.clone())));
        bench.answer_read(read.clone());
        let guards = bench.in_flight.iter().any(|(_, call)| {
            matches!(
                call,
                Call::Change(Change::MarkAbandoned {
                    voters: VotersChange::Kept {
                        number: NUMBER,
                        index: Some(7)
                    },
                    ..
                })
            )
        });
        assert!(guards, "{read:?}: {:?}", bench.in_flight);
    }
}

/// A sessionless leader's heartbeats still ask this host to vouch. A process with several groups
/// delivers to each group only the heartbeats of the leader that `listens_to` returns.
#[test]
fn standby_still_accepts_heartbeats_after_its_own_and_the_leaders_session_have_ended() {
    let mut bench = Bench::with(vouching(), all());
    let theirs = SessionId::new("theirs");
    bench.answer(Kind::Watch, Ok(Answer::Lock(guarded(7, "theirs", NUMBER))));
    assert_eq!(bench.machine.listens_to(), Some(&theirs));
    bench.advance(ms(100));
    bench.answer(Kind::Watch, Ok(Answer::Lock(left(8, "web1", Some(NUMBER)))));
    bench.answer_read(left(8, "web1", Some(NUMBER)));
    assert_eq!(bench.machine.listens_to(), Some(&theirs));
    bench.advance(T / 2);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    assert_eq!(bench.machine.listens_to(), Some(&theirs));
}

#[test]
fn host_that_stopped_replying_gets_no_handover() {
    for alive in [2, 3] {
        let (mut bench, _) = with_support();
        silence(&mut bench, ms(600), &[alive]);
        bench.step(Event::Stop);
        bench.off();
        answer_roll_call(&mut bench, alive);
        assert_eq!(successor(&bench), Some(format!("web{alive}")));
    }
}

#[test]
fn unresponsive_host_with_higher_priority_does_not_preempt_the_leader() {
    let options = Options {
        preempt_after: Some(ms(1_200)),
        ..vouching()
    };
    let better = Candidate {
        priority: 9,
        ..voter(3)
    };
    let lease_params = LeaseParams::managed(D, T);
    let mut bench = Bench::leading_by(lease_params, options, vec![ours(), voter(2), better]);
    silence(&mut bench, ms(300), &[2, 3]);
    silence(&mut bench, ms(1_100), &[2]);
    assert!(bench.leads());
    bench.step(vouches(3, bench.now));
    answer_roll_call(&mut bench, 3);
    assert!(!bench.leads(), "it is back");
}
