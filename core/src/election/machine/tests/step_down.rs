//! Tests of when a leader stops relying on its voters, or the voters stop extending its lease: the
//! leader is unhealthy, its health is stale, or its tenure is over.

use super::takeover::{ours, successor};
use super::vouching::{
    NUMBER, after_a_loss, all, end_session, guarded, heartbeat, left, listing, silence, vouching,
    with_support,
};
use super::*;
use crate::election::candidate::GroupRead;
use crate::election::lock::VACANT;
use crate::election::pacing::Pacing;
use crate::election::peer::{Message, Reachability};
use crate::election::rules::Rule;

const BOTH: [(&str, u64); 2] = [("web2", 2), ("web1", 1)];

fn vouches_for_theirs(bench: &mut Bench) -> bool {
    bench.vouched.clear();
    bench.step(heartbeat(bench.now.sequence()));
    !bench.vouched.is_empty()
}

fn receive_step_down(bench: &mut Bench) {
    let mut event = heartbeat(1);
    if let Event::Received {
        received: datagram, ..
    } = &mut event
    {
        datagram.message = Message::SteppingDown {
            group: bench.machine.core.params.group,
        };
    }
    bench.step(event);
}

#[test]
fn unhealthy_leader_steps_down_with_or_without_session() {
    for has_session in [true, false] {
        let leads = |broken| {
            let (mut bench, list) = with_support();
            bench.break_rule(broken);
            if !has_session {
                end_session(&mut bench, list);
            }
            silence(&mut bench, D * 2, &[2, 3]);
            bench.step(Event::Health(Health::Bad("refused".into())));
            bench.leads()
        };
        assert_eq!(
            [None, Some(Rule::UnhealthyLeaderStepsDown)].map(leads),
            [false, true]
        );
    }
}

#[test]
fn leader_with_stale_health_status_steps_down_only_after_store_outage_ends() {
    let (mut bench, list) = with_support();
    bench.step(Event::Health(Health::Stale));
    silence(&mut bench, Duration::from_secs(60), &[2, 3]);
    assert!(
        bench
            .sent
            .iter()
            .any(|datagram| matches!(datagram.message, Message::SteppingDown { .. }))
    );
    bench.lose(Kind::Read);
    let leads_after = [2, 4].map(|seconds| {
        for _ in 0..seconds * 10 {
            silence(&mut bench, ms(100), &[2, 3]);
            if bench.has_request(Kind::Read) {
                bench.answer_read(guarded(9, "ours", list));
            }
        }
        bench.leads()
    });
    assert_eq!(leads_after, [true, false], "it has time to see its check");
    bench.off();
    assert!(successor(&bench).is_some());
}

#[test]
fn healthy_standby_accepts_step_down_offer_by_no_longer_acknowledging_heartbeats() {
    for (is_well, store_answers) in [(true, true), (true, false), (false, true)] {
        let mut bench = after_a_loss(&BOTH);
        let alone = GroupRead {
            index: 9,
            candidates: vec![ours()],
            ..listing(7, NUMBER, &BOTH, D)
        };
        bench.answer(Kind::WatchGroup, Ok(Answer::Group(alone)));
        if !is_well {
            bench.step(Event::Health(Health::Bad("replica".into())));
        }
        for _ in 0..16 {
            assert!(vouches_for_theirs(&mut bench));
            bench.advance(ms(1_000));
        }
        receive_step_down(&mut bench);
        if store_answers && bench.has_request(Kind::Read) {
            bench.answer_read(left(8, "web2", Some(NUMBER)));
        }
        receive_step_down(&mut bench);
        assert_eq!(vouches_for_theirs(&mut bench), !(is_well && store_answers));
    }
}

#[test]
fn standby_stops_extending_old_leaders_lease_after_seeing_a_new_leader() {
    for (next, is_same_tenure) in [
        (held(9, "clone"), false),
        (guarded(9, "again", NUMBER), true),
    ] {
        let mut bench = Bench::with(vouching(), all());
        bench.answer(Kind::Watch, Ok(Answer::Lock(guarded(7, "theirs", NUMBER))));
        assert!(vouches_for_theirs(&mut bench));
        bench.answer(Kind::Watch, Ok(Answer::Lock(next)));
        assert_eq!(vouches_for_theirs(&mut bench), is_same_tenure);
    }
}

#[test]
fn standby_acknowledges_heartbeats_until_it_confirms_that_sender_lacks_the_lock() {
    let mut bench = Bench::of(Params {
        options: vouching(),
        ..params(LeaseParams::managed(D, T))
    });
    bench.off();
    assert!(vouches_for_theirs(&mut bench));
    bench.answer_read(held(5, "other"));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    bench.answer_read(held(5, "other"));
    bench.advance(ms(100));
    assert!(
        vouches_for_theirs(&mut bench),
        "it may have just got the lock"
    );
    bench.answer_read(held(5, "other"));
    assert!(!vouches_for_theirs(&mut bench));
}

#[test]
fn new_standby_ignores_heartbeats_if_expired_lock_names_no_peers() {
    for (list, vouches) in [(Some(NUMBER), true), (None, false)] {
        let mut bench = Bench::of(Params {
            options: vouching(),
            ..params(LeaseParams::managed(D, T))
        });
        bench.off();
        bench.answer_read(left(8, "web2", list));
        assert_eq!(vouches_for_theirs(&mut bench), vouches);
    }
}

/// This host's session holds the lock again, so the host will lead without an acquire. It could not
/// keep a promise not to take the lock.
#[test]
fn standby_ignores_heartbeats_after_snapshot_restore_makes_it_the_lock_holder() {
    let mut bench = Bench::with(vouching(), all());
    bench.answer(Kind::Watch, Ok(Answer::Lock(guarded(7, "theirs", NUMBER))));
    assert!(vouches_for_theirs(&mut bench));
    bench.advance(ms(100));
    bench.answer(Kind::SessionLockDelay, Ok(Answer::LockDelay(Some(D))));
    let list = listing(7, NUMBER, &BOTH, D);
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(list)));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(3, "ours"))));
    // The first read was sent before the watch showed the restore, so the machine discards its
    // response.
    bench.answer_read(held(3, "ours"));
    bench.answer_read(held(3, "ours"));
    assert!(!bench.leads());
    assert!(!vouches_for_theirs(&mut bench));
}

#[test]
fn standby_stops_extending_leaders_lease_after_lock_key_is_deleted() {
    let mut bench = after_a_loss(&BOTH);
    bench.answer(Kind::Watch, Ok(Answer::Lock(missing(9))));
    bench.answer_read(missing(9));
    bench.answer(Kind::MarkAbandoned, Err(failure(FailureKind::Unavailable)));
    assert!(!vouches_for_theirs(&mut bench));
}

/// The leader may have relied on this host before this host's restart, so this process has never
/// seen the leader's session in the lock.
#[test]
fn standby_ignores_old_leaders_heartbeats_after_another_host_takes_the_lock() {
    for (holder, vouches) in [("next", false), ("theirs", true)] {
        let mut bench = Bench::of(Params {
            options: vouching(),
            ..params(LeaseParams::managed(D, T))
        });
        bench.off();
        bench.answer_read(left(8, VACANT, None));
        assert!(!vouches_for_theirs(&mut bench));
        bench.answer(
            Kind::CreateSession,
            Ok(Answer::Created(SessionId::new("ours"))),
        );
        bench.answer_read(held(9, holder));
        bench.advance(ms(100));
        assert_eq!(vouches_for_theirs(&mut bench), vouches, "{holder}");
    }
}

#[test]
fn standby_counts_lock_delay_from_arrival_time_of_last_heartbeat() {
    let mut bench = after_a_loss(&BOTH);
    let mut late = heartbeat(1);
    if let Event::Received { at, .. } = &mut late {
        *at = bench.now + ms(500);
    }
    bench.step(late);
    bench.advance(D + ms(500));
    assert!(!bench.has_request(Kind::Acquire));
    bench.advance(ms(100));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn leader_of_several_groups_notifies_peers_after_giving_up_one_group() {
    let (mut bench, list) = with_support();
    *bench.pacing() = Pacing::SEVERAL;
    end_session(&mut bench, list);
    bench.blocked();
    bench.sent.clear();
    silence(&mut bench, ms(2_900), &[2]);
    assert_eq!(bench.sent, [], "it may lead again");
    silence(&mut bench, ms(300), &[2]);
    assert!(matches!(
        bench.sent[0].message,
        Message::SteppingDown { .. }
    ));
    assert_eq!(bench.sent[0].leader.as_str(), "ours");
}

/// Reports the given probe result for the VIP of a sessionless leader, then delivers that leader's
/// heartbeats for 5 s.
fn after_finding(mut bench: Bench, found: Reachability, is_missed: bool) -> Bench {
    let (leader, found) = (SessionId::new("theirs"), Some(found));

    bench.step(Event::Reachability {
        leader,
        found,
        is_isolated: false,
        is_missed,
        is_lost: false,
    });
    for _ in 0..20 {
        bench.step(heartbeat(bench.now.sequence()));
        if bench.has_request(Kind::Read) {
            bench.answer_read(left(8, "web2", Some(NUMBER)));
        }
        bench.advance(ms(250));
    }
    bench
}

#[test]
fn standby_ignores_heartbeats_from_leader_with_expired_session_and_dead_link() {
    let silent = Reachability::SilentSince(Timestamp::ZERO);
    for (found, is_missed, health, vouches) in [
        (silent, true, Health::Good, false),
        (silent, false, Health::Good, true),
        (Reachability::Answers, true, Health::Good, true),
        (silent, true, Health::Bad("refused".into()), true),
    ] {
        let mut bench = after_a_loss(&BOTH);
        bench.step(Event::Health(health));
        let mut bench = after_finding(bench, found, is_missed);
        assert_eq!(
            vouches_for_theirs(&mut bench),
            vouches,
            "{found:?}, {is_missed}"
        );
    }
}

#[test]
fn standby_notifies_peers_when_the_leaders_network_link_is_dead() {
    for is_missed in [true, false] {
        let bench = after_a_loss(&[("web2", 2), ("web3", 3)]);
        let bench = after_finding(bench, Reachability::SilentSince(Timestamp::ZERO), is_missed);
        let announces = bench.sent.iter().any(|datagram| {
            matches!(datagram.message, Message::SteppingDown { .. })
                && datagram.leader.as_str() == "theirs"
        });
        assert_eq!(announces, is_missed);
    }
}
