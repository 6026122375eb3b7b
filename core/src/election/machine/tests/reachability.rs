//! Tests of a leader whose VIP the standbys cannot reach.

mod lost;

use super::peers::FROM;
use super::takeover::{candidate, confirmed_for, options, others, ours, successor};
use super::*;
use crate::election::peer::{Message, Reachability};
use crate::election::status::Unanswered;

const GROUP: GroupId = GroupId(1);

/// Returns the options of a host that uses heartbeats, and hands over if no standby reaches its
/// VIP.
fn giving_up() -> Options {
    Options {
        peer_interval: Some(ms(100)),
        gives_up: GiveUp::IfSilent,
        ..options()
    }
}

/// Delivers the report of the standby `by` that it has not reached this leader's VIP for `silence`
/// seconds. Zero means that it reaches the VIP.
fn receive_report(bench: &mut Bench, by: &str, silence: u64) {
    let sequence = bench.now.sequence();
    receive_raw_report(bench, by, sequence, GROUP, silence);
}

fn receive_raw_report(bench: &mut Bench, by: &str, sequence: u64, group: GroupId, silence: u64) {
    let silence = Duration::from_secs(silence);
    receive(bench, by, sequence, Message::ProbeReport { group, silence });
}

fn receive(bench: &mut Bench, by: &str, sequence: u64, message: Message) {
    bench.step(Event::Received {
        at: bench.now,
        from: FROM,
        received: Datagram {
            from: SessionId::new(by),
            leader: SessionId::new("ours"),
            sequence,
            message,
        },
    });
}

fn unanswered(bench: &Bench) -> Option<(usize, usize)> {
    let unanswered = bench.machine.status().unanswered;
    unanswered.map(
        |Unanswered {
             silent,
             probing: asking,
         }| (silent, asking),
    )
}

/// Returns the host to which this leader hands over once the VIP is removed, or `None` if it still
/// leads.
fn handed_to(bench: &mut Bench) -> Option<String> {
    if bench.leads() {
        return None;
    }
    bench.off();
    successor(bench)
}

/// Returns, for each report of this standby to `leader`, for how many whole seconds the VIP has
/// been unreachable.
fn sent_reports(bench: &Bench, leader: &str) -> Vec<u64> {
    let sent_reports = bench
        .sent
        .iter()
        .filter(|datagram| datagram.leader.as_str() == leader);
    let sent_reports = sent_reports.filter_map(|datagram| {
        if let Message::ProbeReport { silence, group } = datagram.message {
            return (group == GROUP).then_some(silence.as_secs());
        }
        None
    });
    sent_reports.collect()
}

fn finds(bench: &mut Bench, leader: &str, found: Option<Reachability>) {
    let leader = SessionId::new(leader);
    bench.step(Event::Reachability {
        leader,
        found,
        is_isolated: false,
        is_missed: false,
        is_lost: false,
    });
}

fn with_leader() -> Vec<crate::election::candidate::Candidate> {
    let leader = crate::election::candidate::Candidate {
        session: SessionId::new("theirs"),
        ..candidate("web2", 0)
    };
    vec![ours(), leader]
}

#[test]
fn standby_reports_vip_reachability_to_leader_periodically() {
    let mut bench = Bench::with(giving_up(), with_leader());
    finds(&mut bench, "theirs", Some(Reachability::Answers));
    assert_eq!(sent_reports(&bench, "theirs"), [0]);
    assert_eq!(bench.machine.status().address_answers, Some(true));
    bench.advance(ms(9_000));
    assert_eq!(sent_reports(&bench, "theirs"), [0, 0]);

    bench.sent.clear();
    let since = bench.now.before(ms(4_000));
    finds(&mut bench, "theirs", Some(Reachability::SilentSince(since)));
    bench.advance(ms(5_000));
    assert_eq!(sent_reports(&bench, "theirs"), [4, 9]);
    assert_eq!(bench.machine.status().address_answers, Some(false));
}

#[test]
fn standby_reports_no_vip_reachability_until_it_has_probed_current_leader() {
    let mut bench = Bench::with(giving_up(), with_leader());
    finds(&mut bench, "an earlier one", Some(Reachability::Answers));
    bench.advance(ms(1_000));
    finds(&mut bench, "theirs", Some(Reachability::Answers));
    bench.sent.clear();
    finds(&mut bench, "theirs", None);
    bench.advance(ms(20_000));
    let all = bench.sent.iter().map(|datagram| datagram.message);
    assert!(
        !all.into_iter()
            .any(|message| matches!(message, Message::ProbeReport { .. })),
        "{:?}",
        bench.sent
    );
    assert_eq!(bench.machine.status().address_answers, None);
}

#[test]
fn leader_status_shows_how_many_standbys_cannot_reach_the_vip() {
    let mut bench = Bench::leading(options(), others());
    assert_eq!(unanswered(&bench), None);
    // With heartbeats turned off, the leader ignores all datagrams.
    receive_report(&mut bench, "of web2", 5);
    assert_eq!(unanswered(&bench), None);

    let keeping = Options {
        gives_up: GiveUp::Never,
        ..giving_up()
    };
    let mut bench = Bench::leading(keeping, others());
    receive_report(&mut bench, "of web2", 0);
    assert_eq!(unanswered(&bench), None);
    receive_report(&mut bench, "of web3", 5);
    assert_eq!(unanswered(&bench), Some((1, 2)));
    confirmed_for(&mut bench, 10);
    receive_report(&mut bench, "of web2", 5);
    assert_eq!(unanswered(&bench), Some((2, 2)));
    // The leader ignores a replayed datagram, and one for another group.
    receive_raw_report(&mut bench, "of web2", 1, GROUP, 0);
    let sequence = bench.now.sequence() + 1;
    receive_raw_report(&mut bench, "of web2", sequence, GroupId(2), 0);
    assert_eq!(unanswered(&bench), Some((2, 2)));
    confirmed_for(&mut bench, 5_000);
    receive_report(&mut bench, "of web3", 0);
    assert_eq!(unanswered(&bench), Some((1, 2)));
    confirmed_for(&mut bench, 8_000);
    assert_eq!(unanswered(&bench), None, "web2 is silent itself");
}

#[test]
fn leader_hands_over_after_vip_stays_unreachable_for_all_standbys() {
    let mut bench = Bench::leading(giving_up(), others());
    receive_report(&mut bench, "of web2", 0);
    confirmed_for(&mut bench, 6_000);
    receive_report(&mut bench, "of web2", 5);
    receive_report(&mut bench, "of web3", 5);
    confirmed_for(&mut bench, 2_500);
    assert!(bench.leads(), "it may pass");
    confirmed_for(&mut bench, 1_000);
    assert_eq!(handed_to(&mut bench).as_deref(), Some("web3"));
    let step_down = bench.machine.status().step_down_reason;
    assert_eq!(
        step_down,
        Some(StepDownReason::Unanswered("web3".to_owned()))
    );
}

#[test]
fn leader_keeps_vip_if_one_standby_reaches_it_or_handover_is_impossible() {
    let mut bench = Bench::leading(giving_up(), others());
    for _ in 0..10 {
        receive_report(&mut bench, "of web2", 60);
        receive_report(&mut bench, "of web3", 0);
        confirmed_for(&mut bench, 1_000);
    }
    assert!(bench.leads(), "it answers web3");

    let keeping = Options {
        gives_up: GiveUp::Never,
        ..giving_up()
    };
    let mut bench = Bench::leading(keeping, others());
    receive_report(&mut bench, "of web2", 60);
    confirmed_for(&mut bench, 7_000);
    assert!(bench.leads(), "it was not asked to");

    let mut bench = Bench::leading(giving_up(), vec![ours()]);
    receive_report(&mut bench, "of web2", 60);
    confirmed_for(&mut bench, 7_000);
    assert!(bench.leads(), "web2 gets no answer, but could not lead");
}

/// The next leader must know that the VIP has moved for being unreachable, so that it does not move
/// the VIP again.
#[test]
fn leader_hands_over_to_standby_that_reports_vip_unreachable() {
    let mut bench = Bench::leading(giving_up(), others());
    receive_report(&mut bench, "of web2", 60);
    confirmed_for(&mut bench, 5_900);
    assert!(bench.leads(), "web3 may still have its say");
    confirmed_for(&mut bench, 200);
    assert_eq!(handed_to(&mut bench).as_deref(), Some("web2"));
}

/// Returns a host that was handed the lock, after its probe of the previous leader's VIP had the
/// result `found`.
fn takes_over(found: Reachability, options: Options) -> Bench {
    let mut bench = Bench::with(options, others());
    finds(&mut bench, "theirs", Some(found));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(7, "ours"))));
    bench.answer_read(held(7, "ours"));
    bench.on();
    assert!(bench.leads());
    bench
}

#[test]
fn unreachable_vip_moves_even_to_standby_with_failing_check() {
    let failing = candidate("web2", -crate::election::candidate::DEMOTION);
    let mut bench = Bench::leading(giving_up(), vec![ours(), failing]);
    receive_report(&mut bench, "of web2", 60);
    confirmed_for(&mut bench, 6_100);
    assert_eq!(handed_to(&mut bench).as_deref(), Some("web2"));

    let mut bench = takes_over(Reachability::SilentSince(Timestamp::ZERO), giving_up());
    bench.step(Event::Health(Health::Failing {
        reason: "disk full".into(),
        interval: None,
    }));
    confirmed_for(&mut bench, 1_500);
    assert!(bench.leads());
}

#[test]
fn unreachable_vip_does_not_move_again_until_it_was_reachable_for_ten_minutes() {
    let silent = Reachability::SilentSince(Timestamp::ZERO);
    let mut bench = takes_over(silent, giving_up());
    for _ in 0..30 {
        receive_report(&mut bench, "of web2", 60);
        receive_report(&mut bench, "of web3", 60);
        confirmed_for(&mut bench, 1_000);
    }
    assert!(bench.leads(), "it did not answer elsewhere either");
    assert!(bench.machine.status().came_unanswered);

    // The VIP is reachable only intermittently.
    for silence in [0, 60, 0, 60] {
        receive_report(&mut bench, "of web2", silence);
        receive_report(&mut bench, "of web3", silence);
        confirmed_for(&mut bench, 1_000);
    }
    assert!(bench.leads(), "it does not go round");

    for _ in 0..121 {
        receive_report(&mut bench, "of web2", 0);
        receive_report(&mut bench, "of web3", 0);
        confirmed_for(&mut bench, 5_000);
    }
    receive_report(&mut bench, "of web2", 60);
    receive_report(&mut bench, "of web3", 60);
    confirmed_for(&mut bench, 100);
    assert!(!bench.leads(), "this is another fault");
}

#[test]
fn new_leader_steps_down_if_previously_reachable_vip_becomes_unreachable() {
    let mut bench = takes_over(Reachability::Answers, giving_up());
    receive_report(&mut bench, "of web2", 60);
    confirmed_for(&mut bench, 6_100);
    assert!(!bench.leads());
}

#[test]
fn restarted_leader_keeps_leading_despite_reports_that_vip_is_unreachable() {
    let mut bench = Bench::of(Params {
        options: giving_up(),
        previous_session: adoptable(),
        ..params(LeaseParams::managed(D, T))
    });
    bench.on();
    bench.answer(
        Kind::FindSession,
        Ok(Answer::Found(Some(SessionId::new("ours")))),
    );
    bench.answer_read(held(5, "ours"));
    bench.answer_group(6, others(), None);
    bench.on();
    receive_report(&mut bench, "of web2", 60);
    confirmed_for(&mut bench, 7_000);
    assert!(bench.leads());
}

#[test]
fn vip_does_not_fail_back_after_being_moved_for_unreachability() {
    let preempting = Options {
        preempt_after: Some(ms(1_000)),
        ..giving_up()
    };
    let silent = Reachability::SilentSince(Timestamp::ZERO);
    let mut bench = takes_over(silent, preempting.clone());
    confirmed_for(&mut bench, 5_000);
    assert!(bench.leads(), "web3 has a higher priority");

    let mut bench = takes_over(Reachability::Answers, preempting);
    confirmed_for(&mut bench, 5_000);
    assert!(!bench.leads());
}
