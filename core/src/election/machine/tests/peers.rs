//! Tests of how a leader sends heartbeats, and how a standby reacts when they stop.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::takeover::{options, others, ours};
use super::*;
use crate::election::candidate::Candidate;
use crate::election::pacing::Pacing;
use crate::election::peer::{Message, Neighbours};

const INTERVAL: Duration = Duration::from_millis(100);

/// The source address of all datagrams that the machine receives.
pub(super) const FROM: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7)), 8547);

fn listening() -> Options {
    Options {
        peer_interval: Some(INTERVAL),
        ..options()
    }
}

fn datagram(from: &str, sequence: u64, message: Message) -> Event {
    Event::Received {
        // `Bench::step` replaces this with the current time.
        at: Timestamp::from_boot(Duration::MAX),
        from: FROM,
        received: Datagram {
            from: SessionId::new(from),
            leader: SessionId::new("theirs"),
            sequence,
            message,
        },
    }
}

fn heartbeat(sequence: u64) -> Event {
    let timeout = Duration::ZERO;
    datagram(
        "theirs",
        sequence,
        Message::Heartbeat {
            heartbeat_timeout: timeout,
            vouch_request: 0,
        },
    )
}

#[test]
fn standby_stops_monitoring_heartbeats_when_its_group_watch_is_denied() {
    let mut bench = Bench::with(listening(), others());
    bench.step(heartbeat(1));
    bench.answer(Kind::WatchGroup, Err(failure(FailureKind::Denied)));
    bench.advance(ms(400));
    let (at, reason) = bench.machine.deadline().unwrap();
    assert!(at > bench.now, "{reason:?} is due for ever");
    assert!(!bench.has_request(Kind::Depose), "it is not sent any");
}

/// A new leader's first heartbeat arrives before Consul shows it as the lock's holder. If that
/// leader dies at once, no other heartbeat follows.
#[test]
fn standby_notices_new_leader_going_silent_after_one_early_heartbeat() {
    let mut bench = Bench::with(listening(), others());
    bench.step(Event::Received {
        at: bench.now,
        from: FROM,
        received: Datagram {
            from: SessionId::new("of web2"),
            leader: SessionId::new("of web2"),
            sequence: 1,
            message: Message::Heartbeat {
                heartbeat_timeout: Duration::ZERO,
                vouch_request: 0,
            },
        },
    });
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(7, "of web2"))));
    bench.sent.clear();
    bench.advance(ms(100));
    let queries = bench
        .sent
        .iter()
        .map(|datagram| (&datagram.leader, datagram.message));
    let query = (&SessionId::new("of web2"), Message::LeaderQuery);
    assert_eq!(queries.collect::<Vec<_>>(), [query]);
}

#[test]
fn leader_keeps_sending_heartbeats_after_store_denies_access_to_peer_list() {
    let mut bench = Bench::leading(listening(), others());
    bench.answer(Kind::WatchGroup, Err(failure(FailureKind::Denied)));
    bench.sent.clear();
    bench.advance(ms(300));
    assert_eq!(bench.sent.len(), 6);
}

#[test]
fn leader_sends_heartbeat_to_each_standby_every_interval() {
    let mut bench = Bench::leading(listening(), others());
    bench.sent.clear();
    bench.advance(ms(300));
    let ours = SessionId::new("ours");
    let own = bench
        .sent
        .iter()
        .filter(|datagram| datagram.from == ours && datagram.leader == ours);
    let beats = own.filter(|datagram| matches!(datagram.message, Message::Heartbeat { .. }));
    assert_eq!(beats.count(), 6, "three to each of two");
}

#[test]
fn leader_keeps_sending_heartbeats_to_a_deregistered_candidate_for_a_few_seconds() {
    let mut bench = Bench::leading(listening(), others());
    bench.answer_group(9, vec![ours()], None);
    bench.sent.clear();
    bench.advance(ms(300));
    assert_eq!(bench.sent.len(), 6);
    bench.advance(ms(5_000));
    bench.sent.clear();
    bench.advance(ms(300));
    assert!(bench.sent.is_empty());
}

/// Returns web2's reply to the newest query about the leader: web2 last heard the leader `ago`
/// earlier.
fn answered(bench: &Bench, ago: Duration) -> Event {
    let query = bench.sent.last().expect("a question").sequence;
    let message = Message::LeaderHeard { query, ago };
    datagram("of web2", 1, message)
}

/// Returns a standby whose leader's heartbeats have stopped, and that has just asked the other
/// candidates about them for the first time.
fn in_doubt() -> Bench {
    let mut bench = Bench::with(listening(), others());
    bench.step(heartbeat(1));
    bench.advance(ms(99));
    assert!(bench.sent.is_empty());
    bench.advance(ms(1));
    bench
}

#[test]
fn standby_does_not_query_its_own_stale_candidate_entry_as_a_peer() {
    let before = Candidate {
        session: SessionId::new("ours before"),
        ..ours()
    };
    let mut bench = Bench::with(listening(), [vec![before], others()].concat());
    bench.step(heartbeat(1));
    bench.advance(ms(100));
    assert_eq!(bench.sent.len(), 2, "{:?}", bench.sent);
}

#[test]
fn leader_is_deposed_if_other_candidate_also_misses_heartbeats() {
    let mut bench = in_doubt();
    let queries = bench.sent.iter().map(|datagram| datagram.message);
    assert_eq!(
        queries.collect::<Vec<_>>(),
        [Message::LeaderQuery, Message::LeaderQuery]
    );
    bench.answer_read(held(6, "theirs"));
    bench.step(answered(&bench, ms(100)));
    bench.advance(ms(199));
    assert!(!bench.has_request(Kind::Depose));
    bench.advance(ms(1));
    assert!(bench.has_request(Call::Depose(SessionId::new("theirs"))));
    bench.answer(Kind::Depose, Ok(Answer::Done));
    assert!(bench.machine.status().deposed.is_some());
    assert!(bench.has_request(Kind::Read), "it looks at once");
}

#[test]
fn isolated_standby_does_not_evict_leader() {
    let mut bench = in_doubt();
    for _ in 0..20 {
        if bench.has_request(Kind::Read) {
            bench.answer_read(held(6, "theirs"));
        }
        bench.advance(ms(250));
        assert!(
            !bench.has_request(Kind::Depose),
            "it is the one that is cut off"
        );
    }
    assert!(bench.neighbour_probes > 5, "it goes on asking");
    // This host is connected again, and the leader is dead.
    for _ in 0..10 {
        bench.step(Event::Neighbours(Neighbours::Others(bench.now)));
        if bench.has_request(Kind::Read) {
            bench.answer_read(held(6, "theirs"));
        }
        bench.advance(ms(100));
    }
    assert!(bench.has_request(Kind::Depose));
}

#[test]
fn sole_standby_evicts_leader_only_after_confirming_its_own_connectivity() {
    for connected in [true, false] {
        let mut bench = Bench::with(listening(), vec![ours()]);
        bench.step(heartbeat(1));
        bench.advance(ms(100));
        assert!(bench.sent.is_empty(), "there is nobody to ask");
        assert_eq!(bench.neighbour_probes, 1);
        bench.answer_read(held(6, "theirs"));
        let at = bench.now;
        bench.advance(ms(150));
        if connected {
            bench.step(Event::Neighbours(Neighbours::Others(at)));
        }
        bench.advance(ms(49));
        assert!(!bench.has_request(Kind::Depose));
        bench.advance(ms(1));
        assert_eq!(bench.has_request(Kind::Depose), connected);
    }
}

#[test]
fn partitioned_standby_withdraws_candidacy_until_a_neighbour_replies() {
    let mut bench = in_doubt();
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench.step(Event::Neighbours(Neighbours::LeaderHost));
    assert!(!bench.has_request(Kind::UnregisterCandidate));
    bench.step(Event::Neighbours(Neighbours::NoReplies));
    bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
    assert!(bench.machine.status().cut_off);
    let queries = bench.neighbour_probes;
    bench.advance(ms(1_000));
    assert_eq!(bench.neighbour_probes, queries + 1, "it looks again");
    bench.step(Event::Neighbours(Neighbours::Others(bench.now)));
    assert!(bench.has_request(Kind::RegisterCandidate));
}

#[test]
fn standby_checks_its_own_connectivity_if_no_heartbeat_ever_arrives() {
    let mut bench = Bench::with(listening(), others());
    bench.advance(ms(999));
    assert_eq!(bench.neighbour_probes, 0);
    bench.advance(ms(1));
    assert_eq!(bench.neighbour_probes, 1);
    bench.step(Event::Neighbours(Neighbours::LeaderHost));
    bench.advance(Duration::from_secs(59));
    assert_eq!(bench.neighbour_probes, 1, "heartbeats may be kept away");
    bench.advance(Duration::from_secs(1));
    assert_eq!(bench.neighbour_probes, 2);
    bench.step(Event::Neighbours(Neighbours::NoReplies));
    assert!(bench.machine.status().cut_off);
    bench.advance(Duration::from_secs(1));
    assert_eq!(bench.neighbour_probes, 3);
}

#[test]
fn standby_that_reaches_no_neighbour_delays_acquiring_an_abandoned_lock() {
    for (neighbours, last) in [
        (Neighbours::NoReplies, true),
        (Neighbours::LeaderHost, false),
    ] {
        let mut bench = in_doubt();
        bench.answer_read(held(6, "theirs"));
        bench.step(Event::Neighbours(neighbours));
        bench.answer(Kind::Watch, Ok(Answer::Lock(abandoned(7))));
        bench.answer_read(abandoned(7));
        bench.advance(D + ms(500));
        assert_eq!(bench.has_request(Kind::Acquire), !last);
        bench.advance(ms(2_000));
        assert!(bench.has_request(Kind::Acquire), "it may be wrong");
    }
}

#[test]
fn standby_that_reaches_no_neighbour_delays_acquiring_a_released_lock() {
    for (neighbours, last) in [
        (Neighbours::NoReplies, true),
        (Neighbours::LeaderHost, false),
    ] {
        let mut bench = in_doubt();
        bench.answer_read(held(6, "theirs"));
        bench.step(Event::Neighbours(neighbours));
        bench.answer(Kind::Watch, Ok(Answer::Lock(released(7))));
        bench.advance(ms(1_900));
        assert_eq!(bench.has_request(Kind::Acquire), !last);
        bench.advance(ms(200));
        assert!(bench.has_request(Kind::Acquire), "it may be wrong");
    }
}

#[test]
fn reconnected_standby_waits_two_heartbeat_intervals_before_evicting_leader() {
    let mut bench = Bench::with(listening(), vec![ours()]);
    bench.step(heartbeat(1));
    bench.advance(ms(100));
    bench.answer_read(held(6, "theirs"));
    bench.advance(ms(150));
    bench.step(Event::Neighbours(Neighbours::Others(bench.now)));
    bench.advance(ms(199));
    assert!(!bench.has_request(Kind::Depose));
    bench.step(heartbeat(2));
    bench.advance(ms(99));
    assert!(!bench.has_request(Kind::Depose));
}

#[test]
fn standby_does_not_evict_leader_based_on_outdated_connectivity_check() {
    let mut bench = Bench::with(listening(), vec![ours()]);
    bench.step(heartbeat(1));
    let before = bench.now;
    bench.advance(ms(100));
    bench.answer_read(held(6, "theirs"));
    bench.step(Event::Neighbours(Neighbours::Others(before)));
    bench.advance(ms(200));
    assert!(!bench.has_request(Kind::Depose));
}

#[test]
fn leader_is_not_deposed_while_other_candidate_hears_it() {
    let mut bench = in_doubt();
    bench.answer_read(held(6, "theirs"));
    bench.advance(ms(100));
    assert_eq!(bench.sent.len(), 4, "each is asked twice");
    bench.step(answered(&bench, ms(10)));
    bench.advance(ms(190));
    assert!(!bench.has_request(Kind::Depose));
    if bench.has_request(Kind::Read) {
        bench.answer_read(held(6, "theirs"));
    }
    bench.step(answered(&bench, ms(300)));
    bench.advance(ms(300));
    if bench.has_request(Kind::Read) {
        bench.answer_read(held(6, "theirs"));
        bench.advance(ms(250));
    }
    assert!(bench.has_request(Kind::Depose), "nobody says so any more");
}

#[test]
fn reply_with_wrong_query_id_is_ignored() {
    let mut bench = in_doubt();
    bench.answer_read(held(6, "theirs"));
    let query = bench.sent[0].sequence;
    for other in [query - 1, query + 1] {
        let message = Message::LeaderHeard {
            query: other,
            ago: ms(300),
        };
        bench.step(datagram("of web2", 1, message));
    }
    bench.advance(ms(250));
    assert!(!bench.has_request(Kind::Depose));
}

#[test]
fn standby_does_not_depose_leader_for_heartbeats_missed_after_own_address_change() {
    let mut bench = in_doubt();
    bench.answer_read(held(6, "theirs"));
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench.step(answered(&bench, ms(100)));
    bench.step(Event::Moved(None));
    assert!(
        bench.has_request(Kind::RegisterCandidate),
        "the others must know where it is"
    );
    bench.advance(Duration::from_secs(5));
    assert!(
        !bench.has_request(Kind::Depose),
        "the leader speaks to the old address"
    );
    bench.step(heartbeat(2));
    bench.advance(ms(100));
    assert_eq!(bench.sent.last().unwrap().message, Message::LeaderQuery);
}

#[test]
fn standby_gives_silent_leader_another_chance_after_store_outage() {
    for is_back in [true, false] {
        let mut bench = in_doubt();
        bench.step(answered(&bench, ms(100)));
        bench.answer(Kind::Read, Err(failure(FailureKind::Unavailable)));
        bench.advance(ms(700));
        bench.sent.clear();
        bench.answer_read(held(6, "theirs"));
        let queries = bench.sent.first().map(|datagram| datagram.message);
        assert_eq!(queries, Some(Message::LeaderQuery));
        bench.answer_read(held(6, "theirs"));
        bench.step(answered(&bench, ms(800)));
        bench.advance(ms(190));
        let why = "what kept consul away may have kept the leader away";
        assert!(!bench.has_request(Kind::Depose), "{why}");
        if is_back {
            bench.step(heartbeat(2));
        }
        bench.advance(ms(20));
        assert_eq!(bench.has_request(Kind::Depose), !is_back);
    }
}

#[test]
fn standby_does_not_mistake_its_own_startup_or_freeze_for_leader_failure() {
    let mut bench = Bench::with(listening(), others());
    bench.advance(Duration::from_secs(60));
    assert!(!bench.has_request(Kind::Depose) && bench.sent.is_empty());

    bench.step(heartbeat(1));
    // Simulate a frozen process by skipping all deadlines on the way.
    bench.now = bench.now + Duration::from_secs(30);
    bench.step(Event::DeadlineReached);
    assert!(!bench.has_request(Kind::Depose) && bench.sent.is_empty());
    bench.step(heartbeat(2));
    bench.advance(ms(99));
    assert!(bench.sent.is_empty());
}

#[test]
fn replayed_heartbeat_does_not_keep_leader_alive() {
    let mut bench = Bench::with(listening(), others());
    bench.step(heartbeat(7));
    for _ in 0..2 {
        bench.advance(ms(100));
        bench.step(heartbeat(7));
        bench.step(heartbeat(6));
    }
    bench.answer_read(held(6, "theirs"));
    bench.step(answered(&bench, ms(200)));
    bench.advance(ms(100));
    assert!(bench.has_request(Kind::Depose));
}

#[test]
fn standby_tells_asking_peer_how_long_ago_leaders_last_heartbeat_arrived() {
    let mut bench = Bench::with(listening(), others());
    bench.step(datagram("of web2", 3, Message::LeaderQuery));
    assert!(bench.sent.is_empty(), "it does not hear it");
    bench.step(heartbeat(1));
    bench.advance(ms(40));
    bench.step(datagram("of web2", 4, Message::LeaderQuery));
    bench.step(datagram("of web2", 4, Message::LeaderQuery));
    bench.step(datagram("of nobody", 5, Message::LeaderQuery));
    let answers = bench
        .sent
        .iter()
        .map(|datagram| datagram.message)
        .collect::<Vec<_>>();
    let (query, ago) = (4, ms(40));
    assert_eq!(answers, [Message::LeaderHeard { query, ago }]);
}

#[test]
fn standby_does_not_depose_a_leader_again_during_cooldown() {
    let mut bench = Bench::with(listening(), others());
    let misses = |bench: &mut Bench, sequence| {
        if bench.has_request(Kind::Read) {
            bench.answer_read(held(12, "theirs"));
        }
        bench.step(heartbeat(sequence));
        bench.advance(ms(100));
        bench.answer_read(held(12, "theirs"));
        bench.step(answered(bench, ms(100)));
        bench.advance(ms(200));
        bench.has_request(Kind::Depose)
    };
    assert!(misses(&mut bench, 1));
    bench.answer(Kind::Depose, Ok(Answer::Done));
    bench.answer_read(held(12, "theirs"));
    for second in 0..9 {
        assert!(!misses(&mut bench, 2 + second), "after {second} s");
        bench.advance(ms(700));
    }
    bench.advance(Duration::from_secs(1));
    assert!(misses(&mut bench, 20));
}

#[test]
fn standby_does_not_evict_leader_while_store_is_unreachable() {
    let mut bench = Bench::with(listening(), others());
    bench.step(heartbeat(1));
    for _ in 0..20 {
        bench.advance(ms(500));
        if bench.has_request(Kind::Read) {
            bench.answer(Kind::Read, Err(failure(FailureKind::Unavailable)));
        }
        assert!(!bench.has_request(Kind::Depose));
    }
    // Consul responds again. The leader still holds the lock, but its heartbeats are still missing.
    bench.advance(ms(5_000));
    for _ in 0..10 {
        if bench.has_request(Kind::Read) {
            bench.answer_read(held(6, "theirs"));
        }
        bench.step(Event::Neighbours(Neighbours::Others(bench.now)));
        bench.advance(ms(100));
    }
    assert!(bench.has_request(Kind::Depose));
}

#[test]
fn heartbeat_timeout_grows_as_lock_delay_shrinks() {
    for (lock_delay, timeout, liveness_ttl) in [
        // The heartbeat timeout is 1 s of VIP lifetime, plus 1.3 s by which the kernel may be late,
        // plus one interval, minus the lock-delay.
        (1_000, 1_400, 2_000),
        (1_500, 900, 1_500),
        (2_400, 600, 600),
        // From this lock-delay on, the kernel removes the VIP in time however the session ends.
        (2_500, 600, 500),
        (3_000, 600, 0),
        (10_000, 600, 0),
    ] {
        let lease_params = LeaseParams::managed(ms(lock_delay), T);
        assert_eq!(
            lease_params.heartbeat_timeout(INTERVAL),
            ms(timeout),
            "{lock_delay} ms"
        );
        assert_eq!(
            lease_params.min_liveness_ttl(),
            ms(liveness_ttl),
            "{lock_delay} ms"
        );
    }
    assert_eq!(
        LeaseParams::managed(D, T).heartbeat_timeout(ms(50)),
        ms(600)
    );
    assert_eq!(
        LeaseParams::managed(D, T).heartbeat_timeout(ms(500)),
        ms(3_000)
    );
}

#[test]
fn handover_notification_makes_successor_read_the_lock_before_leading() {
    let given = |from: &str, to: &str, group| Event::Received {
        at: Timestamp::from_boot(Duration::MAX),
        from: FROM,
        received: Datagram {
            from: SessionId::new(from),
            leader: SessionId::new(to),
            sequence: 9,
            message: Message::HandedOver {
                group: GroupId(group),
            },
        },
    };
    let mut bench = Bench::with(listening(), others());
    for datagram in [
        given("theirs", "ours", 2),
        given("theirs", "of web2", 1),
        given("of web2", "ours", 1),
    ] {
        bench.step(datagram.clone());
        assert!(!bench.has_request(Kind::Read), "{datagram:?}");
    }
    bench.step(given("theirs", "ours", 1));
    assert!(!bench.leads());
    bench.answer_read(held(9, "ours"));
    assert!(bench.leads());
    bench.step(given("theirs", "ours", 1));
    assert!(!bench.has_request(Kind::Read), "it was heard before");
}

#[test]
fn leader_notifies_successor_after_handover() {
    let mut bench = Bench::leading(listening(), others());
    bench.step(Event::Stop);
    bench.off();
    bench.sent.clear();
    bench.answer(Kind::HandOver, Ok(Answer::Done));
    let datagram: Vec<_> = bench
        .sent
        .iter()
        .map(|datagram| (datagram.leader.as_str(), datagram.message))
        .collect();
    let group = GroupId(1);
    assert_eq!(datagram, [("of web3", Message::HandedOver { group })]);
}

#[test]
fn resigning_leader_keeps_sending_heartbeats_briefly_if_its_session_is_shared() {
    let beats = |bench: &Bench| {
        let beat = |datagram: &&Datagram| matches!(datagram.message, Message::Heartbeat { .. });
        bench.sent.iter().filter(beat).count()
    };
    for (pacing, has_others) in [(Pacing::SEVERAL, true), (Pacing::SINGLE, false)] {
        let mut bench = Bench::paced_with(pacing, listening(), others()).elected();
        bench.step(Event::Stop);
        if has_others {
            bench.advance(ms(500));
            assert!(bench.machine.wants_permit() && bench.leads());
            bench.step(Event::Permit);
        }
        assert!(!bench.machine.wants_permit() && !bench.leads());
        bench.sent.clear();
        bench.advance(ms(1_000));
        let first = beats(&bench);
        assert_eq!(first > 0, has_others);
        bench.off();
        bench.advance(ms(1_500));
        assert!(!has_others || beats(&bench) > first);
        bench.advance(ms(500));
        bench.sent.clear();
        bench.advance(ms(3_000));
        assert_eq!(beats(&bench), 0, "it may be cut off");
    }
}
