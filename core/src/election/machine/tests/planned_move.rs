//! Tests of a leader that refuses a planned move while vip-manager leaves the VIP on its host,
//! and of hosts whose vip-manager is stopped.

use super::takeover::{candidate, options, others, ours, successor};
use super::*;
use crate::election::candidate::{DEMOTION, Demotion, Request, is_demoted};
use crate::election::machine::VipManagerState;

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

    fn report(&mut self, state: VipManagerState) {
        self.bench.step(Event::VipManager(state));
    }

    /// Replaces the standbys web2 and web3 by hosts that publish these priorities.
    fn see_standbys(&mut self, [second, third]: [i32; 2], request: Option<Request>) {
        let all = vec![ours(), candidate("web2", second), candidate("web3", third)];
        self.bench.answer_group(100, all, request);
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

/// Returns the priority that a healthy host publishes while its vip-manager is stopped.
fn stopped(configured: i32) -> i32 {
    let demotion = Demotion {
        lacks_vip_manager: true,
        is_failing: false,
    };
    configured - demotion.amount()
}

#[test]
fn priority_of_host_with_stopped_vip_manager_is_not_mistaken_for_a_failing_check() {
    for configured in [-1000, 0, 1000] {
        for (lacks_vip_manager, is_failing) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let demotion = Demotion {
                lacks_vip_manager,
                is_failing,
            };
            let published = configured - demotion.amount();
            assert_eq!(Demotion::of(published), demotion);
            assert_eq!(is_demoted(published), is_failing);
            assert_eq!(published < -1000, !demotion.is_none());
        }
    }
}

#[test]
fn host_with_stopped_vip_manager_lowers_its_priority_unless_it_has_the_vip() {
    use VipManagerState::*;
    for (state, is_lowered) in [
        (NotStopped, false),
        (StoppedWithVip, false),
        (StoppedWithoutVip, true),
        (StoppedVipUnknown, true),
    ] {
        let mut bench = Bench::with(options(), vec![]);
        bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
        bench.step(Event::VipManager(state));
        assert_eq!(
            bench.has_request(Kind::RegisterDemoted),
            is_lowered,
            "{state:?}"
        );
    }
}

#[test]
fn standby_with_stopped_vip_manager_is_the_last_choice_as_successor() {
    for (second, expected) in [
        (-1000, "web2"),
        (-1000 - DEMOTION, "web2"),
        (stopped(0), "web3"),
    ] {
        let mut leader = Leader::new(None);
        leader.vip = (None, false);
        leader.see_standbys([second, stopped(1000)], None);
        leader.bench.step(Event::Stop);
        leader.run(100);
        assert_eq!(successor(&leader.bench).as_deref(), Some(expected));
    }
}

#[test]
fn leader_with_vip_does_not_yield_to_standby_with_stopped_vip_manager() {
    let failing = Health::Failing {
        reason: "disk full".into(),
        interval: None,
    };
    for health in [Health::Good, failing] {
        let mut leader = Leader::new(Some(ms(4_000)));
        let (index, to) = (100, Some("web3".to_owned()));
        leader.see_standbys([stopped(0), stopped(1000)], Some(Request { index, to }));
        leader.bench.step(Event::Health(health));
        leader.run(30_000);
        assert!(leader.bench.leads() && leader.vacated_at.is_empty());
    }
}

#[test]
fn leader_with_stopped_vip_manager_hands_over_after_vip_is_absent_for_ten_seconds() {
    // The refused preemptions have paused further ones for longer than this test lasts.
    let mut leader = Leader::new(Some(ms(4_000)));
    leader.report(VipManagerState::StoppedWithVip);
    leader.run(90_000);
    leader.vip = (None, false);
    leader.report(VipManagerState::StoppedWithoutVip);
    leader.run(9_900);
    assert!(leader.bench.leads());
    leader.run(200);
    assert_eq!(successor(&leader.bench).as_deref(), Some("web3"));
    let reason = leader.bench.machine.status().step_down_reason;
    assert_eq!(reason, Some(StepDownReason::VipManagerStopped));
}

#[test]
fn leader_with_stopped_vip_manager_stays_unless_a_handover_would_restore_the_vip() {
    use VipManagerState::*;
    for (states, standby) in [
        ([StoppedWithVip; 2], 0),
        ([StoppedVipUnknown; 2], 0),
        ([StoppedWithoutVip, NotStopped], 0),
        ([StoppedWithoutVip; 2], stopped(1000)),
    ] {
        let mut leader = Leader::new(None);
        leader.vip = (None, false);
        leader.see_standbys([standby; 2], None);
        for state in states {
            leader.report(state);
            leader.run(9_000);
        }
        assert!(leader.bench.leads(), "{states:?}");
    }
}

#[test]
fn handover_for_absent_vip_is_refused_if_the_vip_has_returned_unnoticed() {
    let mut leader = Leader::new(None);
    leader.report(VipManagerState::StoppedWithoutVip);
    leader.run(20_000);
    assert!(leader.bench.leads() && !leader.vacated_at.is_empty());
}
