//! Tests of a leader or standby that is cut off from the VIP's network.

use super::takeover::{confirmed_for, ours, successor};
use super::vouching::{NUMBER, all, heartbeat, listing, voter, vouches, vouching};
use super::*;
use crate::election::candidate::{Candidate, Member};
use crate::election::peer::{Datagram, GroupId, Message, Neighbours, Reachability};

fn leader(candidates: Vec<Candidate>) -> Bench {
    let options = Options {
        first_contact: ours().contact,
        ..vouching()
    };
    let mut bench = Bench::leading(options, candidates);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench
}

#[test]
fn leader_does_not_check_its_connectivity_while_a_standby_answers_heartbeats() {
    let (mut heard, mut alone) = (leader(all()), leader(vec![ours()]));
    for _ in 0..20 {
        heard.step(vouches(3, heard.now));
        confirmed_for(&mut heard, 500);
        confirmed_for(&mut alone, 500);
    }
    assert_eq!((heard.neighbour_probes, alone.neighbour_probes), (0, 0));
}

#[test]
fn leader_cut_off_from_lan_keeps_leading_but_withdraws_from_future_elections() {
    for (found, is_cut_off) in [
        (Neighbours::NoReplies, true),
        (Neighbours::Alone, true),
        (Neighbours::LeaderHost, false),
    ] {
        let mut bench = leader(all());
        confirmed_for(&mut bench, 5_200);
        assert!(bench.neighbour_probes > 0);
        bench.step(Event::Neighbours(found));
        confirmed_for(&mut bench, 500);
        assert!(bench.leads());
        assert_eq!(bench.has_request(Kind::UnregisterCandidate), is_cut_off);
        bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
        assert_eq!(
            bench.leads(),
            !is_cut_off,
            "it does not take its lock again"
        );
    }
}

/// Returns a standby. With `is_leader_cut_off`, its leader has replaced its candidate entry with a
/// member entry, as a leader does that finds itself cut off.
fn standby(is_leader_cut_off: bool) -> Bench {
    seeing_leader(Bench::with(vouching(), all()), is_leader_cut_off)
}

fn seeing_leader(mut bench: Bench, is_leader_cut_off: bool) -> Bench {
    let mut read = listing(7, NUMBER, &[], D);
    (read.voters, read.candidates) = (None, vec![ours()]);
    let Candidate {
        value,
        contact,
        machine,
        ..
    } = voter(2);
    match is_leader_cut_off {
        true => read.members.push(Member {
            value,
            index: 7,
            contact: contact.unwrap(),
            machine,
        }),
        false => read.candidates.push(Candidate {
            session: SessionId::new("theirs"),
            ..voter(2)
        }),
    }
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    bench
}

fn deposes(
    bench: &mut Bench,
    receives_heartbeats: bool,
    found: impl Fn(Timestamp) -> Neighbours,
) -> bool {
    deposes_within(bench, 3_000, receives_heartbeats, found)
}

fn deposes_within(
    bench: &mut Bench,
    millis: u64,
    receives_heartbeats: bool,
    found: impl Fn(Timestamp) -> Neighbours,
) -> bool {
    for _ in 0..millis / 50 {
        bench.advance(ms(50));
        if receives_heartbeats {
            bench.step(heartbeat(bench.now.sequence()));
        }
        if std::mem::take(&mut bench.neighbour_probes) > 0 {
            bench.step(Event::Neighbours(found(bench.now)));
        }
        if bench.has_request(Kind::Read) {
            bench.answer_read(held(5, "theirs"));
        }
    }
    bench.has_request(Kind::Depose)
}

#[test]
fn connected_standby_deposes_partitioned_leader_that_sent_no_heartbeats() {
    assert!(deposes(&mut standby(true), false, Neighbours::Others));
    assert!(!deposes(&mut standby(false), false, Neighbours::Others));
    for found in [
        Neighbours::NoReplies,
        Neighbours::Alone,
        Neighbours::LeaderHost,
    ] {
        assert!(!deposes(&mut standby(true), false, |_| found));
    }
    let mut ill = standby(true);
    ill.step(Event::Health(Health::Bad("disk full".into())));
    assert!(!deposes(&mut ill, false, Neighbours::Others));
}

#[test]
fn standby_evicts_unreachable_leader_even_if_its_heartbeats_still_arrive() {
    let mut bench = standby(true);
    assert!(!deposes(&mut bench, true, Neighbours::Others));
    let (leader, found) = (
        SessionId::new("theirs"),
        Some(Reachability::SilentSince(bench.now)),
    );
    bench.step(Event::Reachability {
        leader,
        found,
        is_isolated: false,
        is_missed: false,
        is_lost: false,
    });
    assert!(deposes(&mut bench, true, Neighbours::Others));
}

#[test]
fn connectivity_result_arriving_after_session_loss_causes_no_busy_loop() {
    let mut bench = leader(all());
    confirmed_for(&mut bench, 5_200);
    bench.answer(Kind::RenewSession, Err(failure(FailureKind::SessionGone)));
    bench.step(Event::Neighbours(Neighbours::NoReplies));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.now = bench.now + ms(1_100);
    bench.step(Event::DeadlineReached);
    assert!(bench.leads() && bench.machine.deadline().unwrap().0 > bench.now);
}

#[test]
fn deposed_leader_probes_its_neighbours() {
    let mut bench = leader(all());
    bench.advance(ms(600));
    assert_eq!(bench.neighbour_probes, 0);
    bench.answer_read(abandoned(10));
    assert_eq!(bench.neighbour_probes, 1);
}

#[test]
fn isolated_host_deregisters_even_if_its_registration_seemed_to_fail() {
    let mut bench = Bench::with(vouching(), Vec::new());
    bench.answer(
        Kind::RegisterCandidate,
        Err(failure(FailureKind::Unavailable)),
    );
    bench.step(Event::Neighbours(Neighbours::NoReplies));
    bench.advance(ms(1_000));
    bench.answer_group(9, all(), None);
    assert!(bench.has_request(Kind::UnregisterCandidate));
}

#[test]
fn standby_status_shows_network_isolation_even_if_leaders_heartbeats_still_arrive() {
    let mut bench = standby(false);
    bench.step(isolation(true));
    assert!(!bench.machine.status().cut_off, "that leader may be dead");
    for is_isolated in [true, false] {
        bench.step(heartbeat(bench.now.sequence()));
        bench.step(isolation(is_isolated));
        assert!(!deposes(&mut bench, true, |_| Neighbours::NoReplies));
        assert_eq!(bench.machine.status().cut_off, is_isolated);
    }
}

#[test]
fn standby_considers_itself_cut_off_while_no_neighbour_answers_its_probes() {
    // Without a third machine to probe, this host cannot tell whether its own network port or the
    // leader's is dead.
    for (found, stays) in [(Neighbours::NoReplies, true), (Neighbours::Alone, false)] {
        let mut bench = standby(false);
        bench.step(Event::Neighbours(Neighbours::NoReplies));
        assert!(!deposes(&mut bench, true, |_| found));
        assert_eq!(bench.machine.status().cut_off, stays, "{found:?}");
        let (leader, found) = (SessionId::new("theirs"), Some(Reachability::Answers));
        bench.step(Event::Reachability {
            leader,
            found,
            is_isolated: false,
            is_missed: false,
            is_lost: false,
        });
        bench.advance(ms(50));
        bench.step(heartbeat(bench.now.sequence()));
        assert!(!bench.machine.status().cut_off, "the address answers");
    }
}

#[test]
fn leader_stops_reporting_itself_partitioned_when_a_neighbour_replies() {
    let mut bench = leader(all());
    bench.machine.core.connectivity.set_isolated(true, true);
    confirmed_for(&mut bench, 2_000);
    assert!(bench.machine.status().cut_off && bench.neighbour_probes > 0);
    bench.step(Event::Neighbours(Neighbours::Others(bench.now)));
    assert!(!bench.machine.status().cut_off);
}

#[test]
fn leader_probes_its_neighbours_once_when_a_standby_suspects_it_has_failed() {
    let mut bench = leader(all());
    confirmed_for(&mut bench, 1_100);
    for _ in 0..3 {
        let datagram = Datagram {
            from: voter(2).session,
            leader: ours().session,
            sequence: 1,
            message: Message::LeaderQuery,
        };
        let (at, from) = (bench.now, voter(2).contact.unwrap().address);
        bench.step(Event::Received {
            at,
            from,
            received: datagram,
        });
    }
    assert_eq!(bench.neighbour_probes, 1);
}

#[test]
fn partitioned_leader_is_deposed_after_a_single_unanswered_vip_probe() {
    for (is_missed, is_leader_cut_off) in [(true, true), (true, false), (false, true)] {
        let mut bench = standby(is_leader_cut_off);
        assert!(!deposes(&mut bench, true, Neighbours::Others));

        let (leader, found) = (SessionId::new("theirs"), Some(Reachability::Answers));
        bench.step(Event::Reachability {
            leader,
            found,
            is_isolated: false,
            is_missed,
            is_lost: false,
        });
        assert_eq!(
            deposes(&mut bench, true, Neighbours::Others),
            is_missed && is_leader_cut_off
        );
        bench.machine.core.reachability.begin_tenure();
        assert_eq!(
            bench.machine.core.reachability.came_unanswered(),
            is_missed && is_leader_cut_off,
            "preemption"
        );
    }
}

/// Returns a standby with a lock-delay of 2 s whose leader is cut off, but still sends heartbeats.
/// A probe of the VIP has just timed out.
fn standby_of_dead_port() -> Bench {
    let lease_params = LeaseParams::managed(D, T).with_fence();
    let lease_params = lease_params.with_direct_lock_delay(ms(2_000));
    let bench = Bench::with_lease_params(lease_params, Pacing::SINGLE, vouching(), all());
    let mut bench = seeing_leader(bench, true);
    assert!(!deposes(&mut bench, true, Neighbours::Others));
    bench.step(vip_probed(true));
    bench
}

fn vip_probed(is_missed: bool) -> Event {
    Event::Reachability {
        leader: SessionId::new("theirs"),
        found: Some(Reachability::Answers),
        is_isolated: false,
        is_missed,
        is_lost: false,
    }
}

fn requests_for_lock(bench: &Bench) -> usize {
    let is_request = |sent: &&Datagram| matches!(sent.message, Message::SteppingDown { .. });
    bench.sent.iter().filter(is_request).count()
}

#[test]
fn standby_asks_cut_off_leader_for_lock_and_deposes_it_only_if_it_stays() {
    let mut bench = standby_of_dead_port();
    assert!(!deposes_within(&mut bench, 1_150, true, Neighbours::Others));
    assert_eq!(requests_for_lock(&bench), 0);
    assert!(!deposes_within(&mut bench, 200, true, Neighbours::Others));
    assert!(requests_for_lock(&bench) > 0);
    bench.sent.clear();
    assert!(!deposes_within(&mut bench, 200, true, Neighbours::Others));
    assert_eq!(requests_for_lock(&bench), 4, "one for each heartbeat");
    assert!(deposes_within(&mut bench, 1_100, true, Neighbours::Others));
}

#[test]
fn standby_stops_asking_for_lock_once_it_is_cut_off_too() {
    let mut bench = standby_of_dead_port();
    assert!(!deposes_within(&mut bench, 1_400, true, Neighbours::Others));
    assert!(requests_for_lock(&bench) > 0);
    bench.step(Event::Neighbours(Neighbours::NoReplies));
    bench.sent.clear();
    assert!(!deposes(&mut bench, true, |_| Neighbours::NoReplies));
    assert_eq!(requests_for_lock(&bench), 0);
}

#[test]
fn port_that_returns_within_lock_delay_keeps_vip() {
    let mut bench = standby_of_dead_port();
    assert!(!deposes_within(&mut bench, 1_000, true, Neighbours::Others));
    bench.step(vip_probed(false));
    assert!(!deposes(&mut bench, true, Neighbours::Others));
    assert_eq!(requests_for_lock(&bench), 0);
}

/// Returns the successor that a leader chooses when `web3` asks for the lock of `group`.
fn successor_on_request(mut bench: Bench, found: Neighbours, group: GroupId) -> Option<String> {
    bench.step(Event::Neighbours(found));
    let (from, message) = (voter(3).session, Message::SteppingDown { group });
    bench.step(Event::Received {
        at: bench.now,
        from: voter(3).contact?.address,
        received: Datagram::new(bench.now, &from, &ours().session, message),
    });
    if !bench.leads() {
        bench.off();
    }
    successor(&bench)
}

/// A standby probes the VIPs of a process in turn, so it asks for the first that it misses.
#[test]
fn leader_hands_over_on_request_for_any_of_its_groups_only_if_it_is_cut_off() {
    let own = leader(all()).machine.core.params.group;
    for group in [own, GroupId(own.0 ^ 1)] {
        let next = |found| successor_on_request(leader(all()), found, group);
        assert!(next(Neighbours::NoReplies).is_some());
        assert_eq!(next(Neighbours::LeaderHost), None);
    }
}

/// The other standby may be behind the same dead switch as the leader.
#[test]
fn cut_off_leader_prefers_standby_that_asked_unless_another_has_higher_priority() {
    for (priority, expected) in [(0, "web3"), (1, "web2")] {
        let other = Candidate {
            priority,
            ..voter(2)
        };
        let bench = leader(vec![ours(), other, voter(3)]);
        let group = bench.machine.core.params.group;
        let next = successor_on_request(bench, Neighbours::NoReplies, group);
        assert_eq!(next.as_deref(), Some(expected));
    }
}

fn isolation(is_isolated: bool) -> Event {
    Event::Reachability {
        leader: SessionId::new("theirs"),
        found: None,
        is_isolated,
        is_missed: false,
        is_lost: false,
    }
}
