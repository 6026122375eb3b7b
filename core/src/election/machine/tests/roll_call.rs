//! Tests of the roll call, in which a leader asks its possible successors whether they are there.

use super::takeover::{ours, successor};
use super::vouching::{all, contact, leading_with_voters, silence, voter, vouches, with_support};
use super::*;
use crate::election::candidate::Request;
use crate::election::peer::Message;

/// Lets the host with this number answer the leader's last query.
pub(super) fn answer_roll_call(bench: &mut Bench, number: u8) {
    let mut sent = bench.sent.iter();
    let query = sent.rfind(|sent| sent.message == Message::LeaderQuery);
    let message = Message::LeaderHeard {
        query: query.expect("a query").sequence,
        ago: Duration::ZERO,
    };
    let (from, leader) = (voter(number).session, ours().session);
    bench.step(Event::Received {
        at: bench.now,
        from: contact(number).address,
        received: Datagram::new(bench.now, &from, &leader, message),
    });
}

/// Returns a leader whose standbys, web2 and web3, have replied to its last heartbeat.
fn answered_leader() -> Bench {
    let (mut bench, _) = with_support();
    bench.step(vouches(2, bench.now));
    bench.step(vouches(3, bench.now));
    bench.advance(ms(1));
    bench
}

fn stopped(mut bench: Bench) -> Bench {
    bench.step(Event::Stop);
    bench.off();
    bench
}

fn request_switchover(bench: &mut Bench, to: Option<&str>) {
    let to = to.map(str::to_owned);
    bench.answer_group(20, all(), Some(Request { index: 20, to }));
}

#[test]
fn stopping_leader_removes_vip_at_once_and_hands_over_after_answer() {
    let mut bench = stopped(answered_leader());
    assert!(!bench.leads());
    assert_eq!(successor(&bench), None);
    answer_roll_call(&mut bench, 2);
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn stopping_leader_hands_over_to_second_standby_if_first_does_not_answer() {
    let mut bench = stopped(answered_leader());
    answer_roll_call(&mut bench, 3);
    bench.advance(ms(398));
    assert_eq!(successor(&bench), None);
    bench.advance(ms(1));
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
}

#[test]
fn leader_without_carrier_releases_lock_if_no_standby_answers() {
    let mut bench = answered_leader();
    bench.blocked();
    bench.off();
    bench.advance(ms(400));
    assert!(bench.has_request(Kind::Release));
}

#[test]
fn leader_with_one_standby_asks_twice_and_releases_lock_after_one_interval() {
    let mut bench = answered_leader();
    bench.answer_group(20, vec![ours(), voter(2)], None);
    let mut bench = stopped(bench);
    bench.advance(ms(100));
    let sent = bench.sent.iter();
    assert_eq!(
        sent.filter(|sent| sent.message == Message::LeaderQuery)
            .count(),
        2
    );
    assert!(bench.has_request(Kind::Release));
}

#[test]
fn answer_with_session_of_another_group_counts_for_its_sender() {
    let mut bench = stopped(answered_leader());
    let message = Message::LeaderHeard {
        query: bench.now.sequence(),
        ago: Duration::ZERO,
    };
    let other = SessionId::new("of another group");
    bench.step(Event::Received {
        at: bench.now,
        from: voter(2).contact.unwrap().address,
        received: Datagram::new(bench.now, &other, &ours().session, message),
    });
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn reply_to_earlier_heartbeat_is_no_answer() {
    let mut bench = answered_leader();
    let before = bench.now;
    bench.advance(ms(1));
    let mut bench = stopped(bench);
    bench.step(vouches(2, before));
    assert_eq!(successor(&bench), None);
}

#[test]
fn distant_standby_gets_more_time_to_answer() {
    let mut bench = answered_leader();
    let sent_at = bench.now;
    bench.advance(ms(250));
    bench.step(vouches(2, sent_at));
    let mut bench = stopped(bench);
    bench.advance(ms(400));
    answer_roll_call(&mut bench, 2);
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn standby_that_has_never_replied_gets_lock_without_question() {
    let bench = stopped(leading_with_voters(LeaseParams::managed(D, T)));
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn leader_without_candidate_entry_hands_over_without_question() {
    let mut bench = answered_leader();
    bench.answer_group(20, vec![voter(2), voter(3)], None);
    assert_eq!(successor(&stopped(bench)).as_deref(), Some("web2"));
}

#[test]
fn switchover_keeps_vip_and_request_until_target_answers() {
    let mut bench = answered_leader();
    request_switchover(&mut bench, Some("web2"));
    silence(&mut bench, ms(1_000), &[3]);
    assert!(bench.leads() && !bench.has_request(Kind::DropSwitchover));
    bench.step(vouches(2, bench.now));
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn switchover_without_target_goes_to_standby_that_answers() {
    let mut bench = answered_leader();
    request_switchover(&mut bench, None);
    answer_roll_call(&mut bench, 3);
    assert!(bench.leads());
    silence(&mut bench, ms(400), &[3]);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
}
