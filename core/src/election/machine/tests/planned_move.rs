//! Tests of a leader that refuses a planned move while vip-manager leaves the VIP on its host.

use super::takeover::{options, others, successor};
use super::*;
use crate::election::candidate::Request;

/// How long vip-manager may need to remove the VIP.
const REMOVAL_TIME: Duration = Duration::from_secs(2);

/// A leader alongside vip-manager, and a store that carries out its writes to the trigger key.
struct Leader {
    bench: Bench,
    index: u64,
    is_leaving: bool,
    /// The fields of [`Event::AddressChecked`].
    vip: (Option<Duration>, bool),
    /// The times at which the leader has removed its name from the trigger key.
    vacated_at: Vec<Timestamp>,
}

impl Leader {
    fn new(preempt_after: Option<Duration>) -> Self {
        let options = Options {
            probes: true,
            preempt_after,
            ..options()
        };
        let mut leader = Self {
            bench: Bench::leading_by(LeaseParams::companion(D, T), options, others()),
            index: 9,
            is_leaving: false,
            vip: (Some(REMOVAL_TIME), true),
            vacated_at: Vec::new(),
        };
        leader.run(3_000);
        leader
    }

    fn switching_over() -> Self {
        let mut leader = Self::new(None);
        let (index, to) = (100, Some("web2".to_owned()));
        let request = Some(Request { index, to });
        leader.bench.answer_group(100, others(), request);
        leader
    }

    fn draining() -> Self {
        let mut leader = Self::new(None);
        leader.bench.answer_drained(100, others(), &["web1"]);
        leader
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 25 {
            self.bench.advance(ms(25));
            if self.bench.probe.take().is_some() {
                let (stays_for, is_seen) = self.vip;
                self.bench
                    .step(Event::AddressChecked { stays_for, is_seen });
            }
            for (write, is_leaving) in [(Kind::Vacate, true), (Kind::Restore, false)] {
                if self.bench.has_request(write) {
                    (self.index, self.is_leaving) = (self.index + 1, is_leaving);
                    self.vacated_at.extend(is_leaving.then_some(self.bench.now));
                    self.bench.answer(write, Ok(Answer::Done));
                }
            }
            if self.bench.has_request(Kind::Read) {
                let mut read = held(self.index, "ours");
                if let LockState::Held { is_leaving, .. } = &mut read.state {
                    *is_leaving = self.is_leaving;
                }
                self.bench.answer_read(read);
            }
        }
    }

    fn pauses_in_seconds(&self) -> Vec<u64> {
        let pairs = self.vacated_at.windows(2);
        Vec::from_iter(pairs.map(|pair| (pair[1].since(pair[0]) - REMOVAL_TIME).as_secs()))
    }
}

#[test]
fn switchover_is_refused_if_vip_manager_does_not_remove_the_vip() {
    let mut leader = Leader::switching_over();
    leader.run(1_900);
    assert!(leader.is_leaving && !leader.bench.has_request(Kind::DropSwitchover));
    leader.run(300);
    assert!(!leader.is_leaving && leader.bench.has_request(Kind::DropSwitchover));
    leader.run(30_000);
    assert!(leader.bench.leads());
    assert_eq!(leader.vacated_at.len(), 1);
    assert_eq!(leader.bench.machine.status().overwritten, 0);
    let is_spent = |record| matches!(record, &SessionRecord::Spent { .. });
    assert!(!leader.bench.notes.iter().any(is_spent));
}

#[test]
fn switchover_hands_over_as_soon_as_vip_is_gone() {
    let mut leader = Leader::switching_over();
    leader.run(1_500);
    leader.vip = (None, false);
    leader.run(25);
    assert_eq!(successor(&leader.bench).as_deref(), Some("web2"));
}

#[test]
fn switchover_proceeds_after_brief_wait_if_leftover_vip_is_harmless() {
    let mut leader = Leader::switching_over();
    leader.vip = (Some(REMOVAL_TIME), false);
    leader.run(1_900);
    assert!(leader.bench.leads());
    leader.run(200);
    assert_eq!(successor(&leader.bench).as_deref(), Some("web2"));
}

#[test]
fn leader_keeps_lock_and_retries_if_write_that_starts_switchover_fails() {
    let mut leader = Leader::switching_over();
    let (stays_for, is_seen) = leader.vip;
    leader
        .bench
        .step(Event::AddressChecked { stays_for, is_seen });
    let lost = Err(failure(FailureKind::Unavailable));
    leader.bench.answer(Kind::Vacate, lost);
    leader.run(1_500);
    assert!(leader.bench.leads() && leader.is_leaving);
}

#[test]
fn drained_leader_retries_handover_until_vip_manager_removes_the_vip() {
    let mut leader = Leader::draining();
    leader.run(30_000);
    assert!(leader.bench.leads() && !leader.is_leaving);
    assert_eq!(leader.pauses_in_seconds(), [10, 10]);
    leader.vip = (None, false);
    leader.run(10_000);
    assert_eq!(successor(&leader.bench).as_deref(), Some("web3"));
}

#[test]
fn cancelling_and_reissuing_drain_retries_handover_immediately() {
    let mut leader = Leader::draining();
    leader.run(3_000);
    leader.bench.answer_drained(101, others(), &[]);
    leader.bench.answer_drained(102, others(), &["web1"]);
    leader.run(100);
    assert_eq!(leader.vacated_at.len(), 2);
}

#[test]
fn leader_retries_handover_with_backoff_while_vip_manager_fails_to_remove_vip() {
    let mut leader = Leader::new(Some(ms(4_000)));
    leader.run(90_000);
    assert!(leader.bench.leads());
    assert_eq!(leader.pauses_in_seconds(), [10, 20, 40]);
}

#[test]
fn stopping_or_unhealthy_leader_releases_lock_even_if_vip_is_not_removed() {
    let failed = Event::Health(Health::Bad("down".into()));
    for event in [Event::Stop, failed] {
        // Send the event while the leader waits for vip-manager, and after the leader has refused
        // the drain.
        for elapsed in [500, 3_000] {
            let mut leader = Leader::draining();
            leader.run(elapsed);
            leader.bench.step(event.clone());
            assert!(!leader.bench.leads());
            leader.run(2_200);
            assert!(leader.bench.has_request(Kind::Release), "{event:?}");
        }
    }
}

#[test]
fn leader_rewrites_its_key_if_a_delayed_write_marked_it_vacant() {
    let mut leader = Leader::new(None);
    (leader.index, leader.is_leaving) = (20, true);
    leader.run(3_000);
    assert!(leader.bench.leads() && !leader.is_leaving);
}
