//! Tests of the fast takeover, in which a voter takes the lock while the leader's session still
//! holds it.

use super::takeover::ours;
use super::vouching::{NUMBER, all, guarded, heartbeat, left, listing, vouching};
use super::*;
use crate::election::peer::Neighbours;

const DELAY: Duration = Duration::from_millis(850);

/// Returns a voter that has just vouched for the leader. `is_direct` decides whether the voter list
/// permits a fast takeover.
pub(super) fn voter(is_direct: bool) -> Bench {
    voter_among(&[("web2", 2), ("web1", 1)], is_direct, Vec::new())
}

fn voter_among(hosts: &[(&str, u64)], is_direct: bool, drained: Vec<String>) -> Bench {
    voter_with(vouching(), DELAY, hosts, is_direct, drained)
}

fn voter_with(
    options: Options,
    delay: Duration,
    hosts: &[(&str, u64)],
    is_direct: bool,
    drained: Vec<String>,
) -> Bench {
    let mut bench = Bench::with(options, all());
    let mut read = listing(7, NUMBER, hosts, delay);
    read.drained = drained;
    read.candidates[1].session = SessionId::new("theirs");
    read.voters.as_mut().unwrap().voters.is_direct = is_direct;
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    bench.answer(Kind::Watch, Ok(Answer::Lock(guarded(7, "theirs", NUMBER))));
    bench.advance(ms(100));
    bench.step(heartbeat(bench.now.sequence()));
    bench
}

/// Returns after how many milliseconds the takeover is sent, while the store shows the lock at
/// `index`. Returns `None` if none is sent within 3 s.
fn takes_over_after(bench: &mut Bench, index: u64) -> Option<u64> {
    (1..300).map(|step| step * 10).find(|_| {
        bench.advance(ms(10));
        while bench.has_request(Kind::Read) {
            bench.answer_read(guarded(index, "theirs", NUMBER));
        }
        bench.has_request(Kind::TakeOver)
    })
}

#[test]
fn standby_takes_over_one_lock_delay_after_last_acknowledged_heartbeat() {
    let mut bench = voter(true);
    assert_eq!(takes_over_after(&mut bench, 7), Some(860));
    assert!(!bench.has_request(Kind::Depose));
    bench.answer(Kind::TakeOver, Ok(Answer::Done));
    assert!(bench.leads());
}

#[test]
fn slow_read_of_lock_does_not_delay_takeover() {
    let hosts = [("web2", 2), ("web1", 1)];
    let mut bench = voter_with(vouching(), ms(2_000), &hosts, true, Vec::new());
    let mut sent_at = std::collections::BTreeMap::new();
    let took = (10..3_000).step_by(10).find(|_| {
        bench.advance(ms(10));
        for (op, call) in bench.in_flight.clone() {
            let is_due = bench.now >= *sent_at.entry(op).or_insert(bench.now) + ms(400);
            if matches!(call, Call::Read) && is_due {
                bench.answer_read(guarded(7, "theirs", NUMBER));
            }
        }
        bench.has_request(Kind::TakeOver)
    });
    assert_eq!(took, Some(2_010));
}

/// The voter's `peer-interval` is so long that the read before the takeover is due before the
/// voter's last promise. The leader's later heartbeats ask for no promise.
#[test]
fn takeover_waits_for_last_promise_even_if_lock_was_read_before_it() {
    let options = Options {
        peer_interval: Some(ms(1_000)),
        ..vouching()
    };
    let hosts = [("web2", 2), ("web1", 1)];
    let mut bench = voter_with(options, DELAY, &hosts, true, Vec::new());
    bench.answer_read(guarded(7, "theirs", NUMBER));
    bench.advance(ms(500));
    bench.step(heartbeat(bench.now.sequence()));
    bench.advance(ms(100));
    bench.step(heartbeat_without_request(bench.now));
    assert_eq!(takes_over_after(&mut bench, 7), Some(760));
}

fn heartbeat_without_request(now: Timestamp) -> Event {
    let mut event = heartbeat(0);
    if let Event::Received { received, .. } = &mut event {
        received.sequence = now.sequence();
    }
    event
}

#[test]
fn drained_standby_gives_other_standbys_time_to_take_dead_leaders_lock_first() {
    let hosts = [("web2", 2), ("web1", 1), ("web3", 3)];
    for (count, expected) in [(2, 860), (3, 1190)] {
        let mut bench = voter_among(&hosts[..count], true, vec!["web1".to_owned()]);
        assert_eq!(takes_over_after(&mut bench, 7), Some(expected));
    }
}

/// Other groups may share the leader's session and be close to their own fast takeovers. Ending the
/// session would restart their waits.
#[test]
fn standby_does_not_evict_leader_right_after_fast_takeover_is_disabled() {
    let mut bench = voter(true);
    for step in 0..80 {
        bench.advance(ms(10));
        bench.step(Event::Neighbours(Neighbours::Others(bench.now)));
        while bench.has_request(Kind::Read) {
            bench.answer_read(guarded(7, "theirs", NUMBER));
        }
        if step == 70 {
            bench.answer_group(20, all(), None);
        }
    }
    bench.advance(ms(100));
    assert!(!bench.has_request(Kind::Depose));
}

#[test]
fn standby_does_not_destroy_leaders_session_while_taking_over_the_lock() {
    let mut bench = voter(true);
    while !bench.has_request(Kind::TakeOver) {
        bench.advance(ms(10));
        bench.step(Event::Neighbours(Neighbours::Others(bench.now)));
        while bench.has_request(Kind::Read) {
            bench.answer_read(guarded(7, "theirs", NUMBER));
        }
    }
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(8, "ours"))));
    assert!(!bench.has_request(Kind::Depose));
}

#[test]
fn standby_status_names_leader_whose_heartbeats_are_missing() {
    // A standby that has published no UDP address cannot expect heartbeats.
    for (contact, expected) in [(fixtures::voter(1).contact, &["web2"][..]), (None, &[])] {
        let mut bench = voter(false);
        bench.step(Event::Moved(contact));
        assert_eq!(bench.machine.status().unreachable_hosts, [""; 0]);
        bench.advance(ms(2_500));
        assert_eq!(bench.machine.status().unreachable_hosts, expected);
    }
}

#[test]
fn standby_does_not_seize_lock_from_leader_unless_fast_takeover_is_enabled() {
    assert_eq!(takes_over_after(&mut voter(false), 7), None);
}

#[test]
fn standby_restarts_failover_timer_when_leader_updates_the_lock_key() {
    let mut bench = voter(true);
    bench.advance(ms(500));
    assert_eq!(takes_over_after(&mut bench, 8), Some(870));
}

/// The whole network was down, and the voter's first reads still hang when it recovers.
#[test]
fn standby_postpones_takeover_if_leaders_heartbeats_resume_after_network_wide_outage() {
    for (is_heard, expected) in [(false, 200), (true, 850)] {
        let mut bench = voter(true);
        bench.advance(ms(2_000));
        bench.lose(Kind::Read);
        while !bench.has_request(Kind::Read) {
            bench.advance(ms(10));
        }
        bench.answer_read(guarded(7, "theirs", NUMBER));
        if is_heard {
            bench.step(heartbeat_without_request(bench.now));
        }
        assert_eq!(takes_over_after(&mut bench, 7), Some(expected));
    }
}

/// All hosts were paused and their sessions have ended. With `is_back`, the last leader has a new
/// session after half a second.
#[test]
fn standby_lets_previous_leader_acquire_first_if_it_returns_with_new_session() {
    for (is_heard, was_answered_by_socket, is_back, expected) in [
        (false, false, false, 860),
        (true, false, false, 860),
        (false, false, true, 1030),
        (true, false, true, 1530),
        // The socket strips the vouch request from a heartbeat that it has answered. That must not
        // be mistaken for a leader that was paused and has lost its lease.
        (true, true, true, 1030),
    ] {
        let mut bench = voter(true);
        let group = |index, candidates| {
            let mut read = listing(index, NUMBER, &[("web2", 2), ("web1", 1)], DELAY);
            read.voters.as_mut().unwrap().voters.is_direct = true;
            read.candidates = candidates;
            Ok(Answer::Group(read))
        };
        bench.answer(Kind::WatchGroup, group(8, vec![ours()]));
        bench.answer(Kind::Watch, Ok(Answer::Lock(left(8, "web2", Some(NUMBER)))));
        bench.answer_read(left(8, "web2", Some(NUMBER)));
        if was_answered_by_socket {
            bench
                .machine
                .observe(Observation::Vouched { at: bench.now });
        }
        if is_heard {
            bench.step(heartbeat(0));
        }
        let acquires_after = (1..300).map(|step| step * 10).find(|passed| {
            bench.advance(ms(10));
            if is_back && *passed == 500 {
                bench.answer(Kind::WatchGroup, group(9, all()));
            }
            bench.has_request(Kind::Acquire)
        });
        assert_eq!(
            acquires_after,
            Some(expected),
            "{is_heard}, {was_answered_by_socket}, {is_back}"
        );
    }
}

/// The last leader's network port may receive but not send. The leader then reaches the store
/// through another network, but no client reaches the leader.
#[test]
fn previous_leader_gets_no_priority_in_next_election_if_its_heartbeats_are_missing() {
    // A standby whose own probe got no reply was cut off itself, so the missing heartbeats say
    // nothing about the leader.
    for (is_answered, is_heard_again, has_head_start) in [
        (true, false, false),
        (true, true, true),
        (false, false, true),
    ] {
        let mut bench = voter(false);
        while bench.neighbour_probes == 0 {
            assert!(bench.now.since_boot() < ms(1_010_000), "it is never missed");
            bench.advance(ms(50));
        }
        if is_answered {
            bench.step(Event::Neighbours(Neighbours::Others(bench.now)));
        }
        bench.answer_read(guarded(7, "theirs", NUMBER));
        for _ in 0..8 {
            bench.advance(ms(50));
        }
        if !bench.has_request(Kind::Read) {
            bench.answer(Kind::Watch, Ok(Answer::Lock(left(8, "web2", Some(NUMBER)))));
        }
        bench.answer_read(left(8, "web2", Some(NUMBER)));
        if is_heard_again {
            bench.step(heartbeat(0));
        }
        let mut back = listing(9, NUMBER, &[("web2", 2), ("web1", 1)], DELAY);
        back.candidates = all();
        bench.answer(Kind::WatchGroup, Ok(Answer::Group(back)));
        bench.advance(DELAY + ms(50));
        assert_eq!(bench.has_request(Kind::Acquire), !has_head_start);
    }
}
