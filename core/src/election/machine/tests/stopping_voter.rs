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

fn receive_heartbeat(bench: &mut Bench, timeout: Duration) {
    heartbeat_from(bench, "theirs", timeout);
}

fn heartbeat_from(bench: &mut Bench, session: &str, timeout: Duration) {
    let request_id = bench.now.sequence();
    bench.step(Event::Received {
        at: bench.now,
        from: SocketAddr::from((Ipv4Addr::LOCALHOST, 2)),
        received: Datagram {
            from: SessionId::new(session),
            leader: SessionId::new(session),
            sequence: request_id,
            message: Message::Heartbeat {
                heartbeat_timeout: timeout,
                vouch_request: request_id,
            },
        },
    });
}

/// Returns a standby that has seen a voter list with `voter`, and a heartbeat with the timeout
/// `timeout`.
fn listening(voter: (&str, u64), timeout: Duration) -> Bench {
    let mut bench = standby();
    let read = listing(7, NUMBER, &[LEADER, voter], D);
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    receive_heartbeat(&mut bench, timeout);
    bench
}

#[test]
fn standby_delays_shutdown_if_leader_needs_its_heartbeat_replies_to_keep_the_vip() {
    let backs = |voter, timeout| listening(voter, timeout).machine.vouches_for_short_lease();
    assert!(backs(OURS, ms(400)));
    assert!(!backs(OURS, ms(600)));
    assert!(!backs(("web3", 3), ms(400)));
}

/// Heartbeats are late on a busy host, which is when the leader most needs time to switch to a long
/// lease.
#[test]
fn standby_assumes_leader_still_depends_on_it_when_a_heartbeat_is_late() {
    let mut bench = listening(OURS, ms(400));
    for _ in 0..35 {
        bench.advance(ms(10));
    }
    assert_eq!(bench.sent[0].message, Message::LeaderQuery);
    assert!(bench.machine.vouches_for_short_lease());
}

#[test]
fn former_leader_acknowledges_successors_heartbeats_unless_it_is_shutting_down() {
    let ill = Event::Health(Health::Bad("it is ill".into()));
    for (reason, vouches) in [(ill, 1), (Event::Stop, 0)] {
        let mut bench = Bench::leading(vouching(), all());
        bench.step(reason);
        bench.off();
        bench.answer(Kind::HandOver, Ok(Answer::Done));
        heartbeat_from(&mut bench, "next", ms(600));
        assert_eq!(bench.vouched.len(), vouches);
    }
}

#[test]
fn standby_keeps_extending_leaders_lease_while_shutting_down() {
    let mut bench = standby();
    bench.step(Event::Stop);
    receive_heartbeat(&mut bench, ms(400));
    assert_eq!(bench.vouched.len(), 1);
}

/// A drained host still vouches, but stores no heartbeat, so it must go by the voter list.
#[test]
fn drained_host_knows_whether_leader_depends_on_its_heartbeat_replies() {
    for (lock_delay, backs) in [(Duration::from_millis(500), true), (D, false)] {
        let mut bench = standby();
        let mut read = listing(7, NUMBER, &[LEADER, OURS], lock_delay);
        read.candidates
            .retain(|candidate| candidate.session != ours().session);
        bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
        receive_heartbeat(&mut bench, ms(400));
        assert_eq!(bench.machine.vouches_for_short_lease(), backs);
    }
}
