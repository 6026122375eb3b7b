//! Tests of the default, with which a leader hands over only a VIP that has stopped answering.

use super::*;
use crate::election::candidate::{Candidate, DEMOTION};

fn by_default() -> Options {
    Options {
        peer_interval: Some(ms(100)),
        ..options()
    }
}

/// Returns a leader whose VIP the standbys `by` have reached.
fn reached(options: Options, candidates: Vec<Candidate>, by: &[&str]) -> Bench {
    let mut bench = Bench::leading(options, candidates);
    by.iter().for_each(|by| receive_report(&mut bench, by, 0));
    confirmed_for(&mut bench, 6_000);
    bench
}

fn receive_loss(bench: &mut Bench, by: &str) {
    let sequence = bench.now.sequence();
    receive_report(bench, by, 9);
    receive(bench, by, sequence, Message::VipLost { group: GROUP });
}

const BOTH: [&str; 2] = ["of web2", "of web3"];

#[test]
fn standby_sends_loss_notice_only_while_vip_is_lost() {
    for is_lost in [false, true] {
        let mut bench = Bench::with(by_default(), with_leader());
        bench.step(Event::Reachability {
            leader: SessionId::new("theirs"),
            found: Some(Reachability::SilentSince(Timestamp::ZERO)),
            is_isolated: false,
            is_missed: true,
            is_lost,
        });
        let is_notice = |sent: &Datagram| sent.message == Message::VipLost { group: GROUP };
        assert_eq!(bench.sent.iter().any(is_notice), is_lost);
        assert_eq!(sent_reports(&bench, "theirs").len(), 1);
    }
}

#[test]
fn leader_hands_over_once_every_reporting_standby_has_lost_vip() {
    let mut bench = reached(by_default(), others(), &BOTH);
    receive_loss(&mut bench, "of web2");
    assert!(bench.leads(), "web3 reaches the VIP");
    // A standby of 0.9 sends only this report.
    receive_report(&mut bench, "of web3", 9);
    confirmed_for(&mut bench, 1_000);
    assert!(bench.leads(), "only the service may be silent for web3");
    receive_loss(&mut bench, "of web3");
    assert_eq!(handed_to(&mut bench).as_deref(), Some("web3"));
}

#[test]
fn loss_notice_counts_if_it_overtakes_its_report_but_not_for_later_reports() {
    for (later, leads) in [(0, false), (1, true)] {
        let mut bench = reached(by_default(), others(), &["of web2"]);
        let (sequence, lost) = (bench.now.sequence(), Message::VipLost { group: GROUP });
        receive(&mut bench, "of web2", sequence, lost);
        receive_raw_report(&mut bench, "of web2", sequence + later, GROUP, 9);
        assert_eq!(bench.leads(), leads);
    }
}

#[test]
fn leader_keeps_vip_that_standby_has_not_reached_in_this_tenure() {
    let mut bench = Bench::leading(by_default(), others());
    for _ in 0..20 {
        receive_loss(&mut bench, "of web2");
        confirmed_for(&mut bench, 1_000);
    }
    assert!(bench.leads());
}

#[test]
fn leader_keeps_vip_while_a_standby_has_stopped_repeating_its_loss_notice() {
    let mut bench = reached(by_default(), others(), &BOTH);
    receive_report(&mut bench, "of web3", 0);
    receive_loss(&mut bench, "of web2");
    confirmed_for(&mut bench, 6_100);
    receive_loss(&mut bench, "of web3");
    assert!(bench.leads());
}

#[test]
fn leader_keeps_lost_vip_if_giving_up_is_disabled() {
    let never = Options {
        gives_up: GiveUp::Never,
        ..by_default()
    };
    let mut bench = reached(never, others(), &["of web2"]);
    receive_loss(&mut bench, "of web2");
    assert!(bench.leads());
}

#[test]
fn lost_vip_does_not_move_to_standby_that_would_hand_it_back() {
    let candidates = vec![ours(), candidate("web2", -DEMOTION)];
    let mut bench = reached(by_default(), candidates, &["of web2"]);
    receive_loss(&mut bench, "of web2");
    assert!(bench.leads());
}

#[test]
fn successor_keeps_vip_that_is_lost_again_but_hands_over_if_its_prefer_check_fails() {
    let mut bench = takes_over(Reachability::SilentSince(Timestamp::ZERO), by_default());
    receive_report(&mut bench, "of web2", 0);
    confirmed_for(&mut bench, 6_000);
    receive_loss(&mut bench, "of web2");
    assert!(bench.leads());
    bench.step(Event::Health(Health::Failing {
        reason: "disk full".into(),
        interval: Some(ms(1_000)),
    }));
    confirmed_for(&mut bench, 3_000);
    assert!(!bench.leads());
}
