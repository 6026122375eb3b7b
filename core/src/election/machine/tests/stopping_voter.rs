//! Tests of a voter that is about to stop: whether it still vouches, and whether it must first give
//! its leader time to switch to a long lease.

use std::net::{Ipv4Addr, SocketAddr};

use super::takeover::ours;
use super::vouching::{NUMBER, all, listing, vouching};
use super::*;
use crate::election::health::Health;
use crate::election::peer::Message;

const OURS: (&str, u64) = ("web1", 1);
const LEADER: (&str, u64) = ("web2", 2);

fn standby() -> Bench {
    let mut bench = Bench::with(vouching(), all());
    // Use a short interval. With a longer one, short and long leases would have the same heartbeat
    // timeout.
    bench.machine.core.params.options.peer_interval = Some(ms(50));
    bench
}

fn hear(bench: &mut Bench, patience: Duration) {
    hear_from(bench, "theirs", patience);
}

fn hear_from(bench: &mut Bench, session: &str, patience: Duration) {
    let question = bench.now.sequence();
    bench.step(Event::Heard {
        at: bench.now,
        from: SocketAddr::from((Ipv4Addr::LOCALHOST, 2)),
        said: Datagram {
            from: SessionId::new(session),
            leader: SessionId::new(session),
            sequence: question,
            message: Message::Heartbeat { patience, question },
        },
    });
}

/// Returns a standby that has seen a voter list with `voter`, and a heartbeat with the timeout
/// `patience`.
fn hearing(voter: (&str, u64), patience: Duration) -> Bench {
    let mut bench = standby();
    let read = listing(7, NUMBER, &[LEADER, voter], D);
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    hear(&mut bench, patience);
    bench
}

#[test]
fn only_listed_voter_of_short_lease_delays_its_stop() {
    let backs = |voter, patience| hearing(voter, patience).machine.backs_quick_leader();
    assert!(backs(OURS, ms(400)));
    assert!(!backs(OURS, ms(600)));
    assert!(!backs(("web3", 3), ms(400)));
}

/// Heartbeats are late on a busy host, which is when the leader most needs time to switch to a long
/// lease.
#[test]
fn voter_still_backs_short_lease_if_heartbeat_is_late() {
    let mut bench = hearing(OURS, ms(400));
    for _ in 0..35 {
        bench.pass(ms(10));
    }
    assert_eq!(bench.sent[0].message, Message::Question);
    assert!(bench.machine.backs_quick_leader());
}

#[test]
fn former_leader_vouches_for_successor_unless_stopping() {
    let ill = Event::Health(Health::Bad("it is ill".into()));
    for (reason, vouches) in [(ill, 1), (Event::Stop, 0)] {
        let mut bench = Bench::leading(vouching(), all());
        bench.step(reason);
        bench.off();
        bench.answer(Kind::HandOver, Ok(Answer::Done));
        hear_from(&mut bench, "next", ms(600));
        assert_eq!(bench.vouched.len(), vouches);
    }
}

#[test]
fn stopping_standby_keeps_vouching() {
    let mut bench = standby();
    bench.step(Event::Stop);
    hear(&mut bench, ms(400));
    assert_eq!(bench.vouched.len(), 1);
}

/// A drained host still vouches, but stores no heartbeat, so it must go by the voter list.
#[test]
fn non_candidate_voter_detects_short_lease_from_voter_list() {
    for (lock_delay, backs) in [(Duration::from_millis(500), true), (D, false)] {
        let mut bench = standby();
        let mut read = listing(7, NUMBER, &[LEADER, OURS], lock_delay);
        read.candidates
            .retain(|candidate| candidate.session != ours().session);
        bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
        hear(&mut bench, ms(400));
        assert_eq!(bench.machine.backs_quick_leader(), backs);
    }
}
