//! Tests of the follower's state machine, with one scenario each. The simulation in `tests/sim`
//! combines the scenarios.

mod heartbeats;
mod pings;
mod reads;

use core::time::Duration;

use super::patroni::Answer;
use super::*;
use crate::election::target::VipTarget;
use crate::election::time::Timestamp;

const OWN: Seen = Seen::Own { index: 7 };

/// A test harness for one follower, whose simulated kernel applies each desired state of the VIP
/// immediately.
struct Bench {
    /// Whether the simulated kernel reports a copy of the VIP that another program has added.
    is_bypassed: bool,
    machine: Machine,
    now: Timestamp,
    actions: Vec<Action>,
}

fn patroni_answer(status: u16, is_primary: bool) -> Option<Answer> {
    Some(Answer {
        status,
        is_primary,
        ..Answer::default()
    })
}

fn requester(request_id: u128) -> Requester {
    let address = "192.0.2.2:8547".parse().unwrap();
    Requester {
        address,
        request_id,
    }
}

impl Bench {
    fn new(source: Source) -> Self {
        let params = FollowerParams {
            source,
            lock_delay: LOCK_DELAY,
            interval: Duration::MAX,
            is_managed: true,
            broken: None,
        };
        Self {
            is_bypassed: false,
            machine: Machine::new(params, Abilities::default(), 0),
            now: Timestamp::from_boot(Duration::from_secs(100)),
            actions: Vec::new(),
        }
    }

    fn holder(source: Source) -> Self {
        let mut bench = Self::new(source);
        bench.run(4500, Some(OWN), patroni_answer(200, true));
        assert!(bench.holds());
        bench
    }

    fn step(&mut self, event: Event) {
        self.actions.extend(self.machine.step(self.now, event));
        let (version, held) = (self.machine.desired_vip_state().version, self.holds());
        self.actions.extend(self.machine.step(
            self.now,
            Event::Vip {
                version,
                held,
                is_bypassed: self.is_bypassed,
            },
        ));
    }

    /// Advances the clock by `milliseconds`. Every 250 ms, it delivers `seen` as the result of a
    /// read, and `answer` as the response of this host's Patroni.
    fn run(&mut self, milliseconds: u64, seen: Option<Seen>, answer: Option<Answer>) {
        for _ in 0..milliseconds / 250 {
            self.now = self.now + Duration::from_millis(250);
            let (sent, seen) = (self.now, seen.clone());
            self.step(Event::Read { sent, seen });
            self.step(Event::Patroni {
                sent,
                answer,
                is_failsafe: false,
            });
        }
    }

    fn holds(&self) -> bool {
        matches!(
            self.machine.desired_vip_state().target,
            VipTarget::HeldUntil(_)
        )
    }

    fn given(&self) -> Vec<u128> {
        let given = |action: &Action| {
            if let Action::Give(to) = action {
                Some(to.request_id)
            } else {
                None
            }
        };
        self.actions.iter().filter_map(given).collect()
    }
}

#[test]
fn new_leader_waits_for_lock_delay_unless_lease_is_handed_over() {
    let mut bench = Bench::new(Source::Key);
    bench.run(4000, Some(OWN), patroni_answer(200, true));
    assert!(!bench.holds());
    bench.run(250, Some(OWN), patroni_answer(200, true));
    assert!(bench.holds());

    let mut bench = Bench::new(Source::Key);
    bench.run(250, Some(OWN), patroni_answer(503, false));
    assert!(bench.actions.contains(&Action::RequestHandover(1)));
    bench.step(Event::HandedOver(2));
    assert!(!bench.holds());
    bench.step(Event::HandedOver(1));
    assert!(bench.holds());
}

/// The old holder's lease is known to have lasted only until the confirmation that preceded the
/// request. A lease that counted from the late reply could outlast a third host's wait.
#[test]
fn late_handover_reply_does_not_lengthen_the_new_leaders_lease() {
    for broken in [None, Some(Rule::HandoverCountsFromEarlierConfirmation)] {
        let mut bench = Bench::new(Source::Key);
        let params = FollowerParams {
            broken,
            ..*bench.machine.params()
        };
        bench.machine = Machine::new(params, Abilities::default(), 0);
        bench.run(250, Some(OWN), patroni_answer(503, false));
        let requested_by = bench.now;
        bench.now = bench.now + Duration::from_millis(500);
        bench.step(Event::HandedOver(1));
        let counts_from = bench.machine.lease().unwrap().confirmed_at();
        assert_eq!(counts_from <= requested_by, broken.is_none());
    }
}

/// Another host may have extended its lease with a 503 from this host's Patroni after this host
/// last queried that Patroni.
#[test]
fn host_does_not_take_vip_if_local_patroni_responds_503_at_end_of_wait() {
    let mut bench = Bench::new(Source::Key);
    bench.run(4000, Some(OWN), patroni_answer(200, true));
    bench.run(250, Some(OWN), patroni_answer(503, false));
    assert!(!bench.holds());
}

/// A starting Patroni briefly responds 503, and that may fall between two of this host's queries.
#[test]
fn delay_before_taking_vip_restarts_when_local_patroni_becomes_reachable_again() {
    let mut bench = Bench::new(Source::Key);
    bench.run(3000, Some(OWN), None);
    bench.run(4000, Some(OWN), patroni_answer(200, true));
    assert!(!bench.holds());
    bench.run(250, Some(OWN), patroni_answer(200, true));
    assert!(bench.holds());
}

/// During the gap, another member may have held a VIP for replicas, and Patroni's responses have no
/// index that would show it.
#[test]
fn takeover_delay_restarts_after_a_gap_in_patroni_responses() {
    let mut bench = Bench::new(Source::Patroni);
    bench.run(250, Some(OWN), None);
    bench.run(5000, None, None);
    bench.run(4000, Some(OWN), None);
    assert!(!bench.holds());
    bench.run(250, Some(OWN), None);
    assert!(bench.holds());
}

#[test]
fn host_named_in_leader_key_takes_vip_even_if_patroni_is_unreachable() {
    let mut bench = Bench::new(Source::Key);
    bench.run(4250, Some(OWN), None);
    assert!(bench.holds());
}

#[test]
fn vip_follows_primary_role_while_leader_key_is_missing() {
    let mut bench = Bench::holder(Source::Key);
    bench.run(20_000, Some(Seen::Vacant), patroni_answer(503, true));
    assert!(bench.holds());
    bench.run(20_000, Some(Seen::Vacant), patroni_answer(503, false));
    assert!(!bench.holds());
    bench.run(250, Some(Seen::Own { index: 8 }), patroni_answer(200, true));
    assert!(bench.holds());
}

#[test]
fn vip_is_dropped_on_leader_key_expiry_unless_patroni_is_paused() {
    for is_paused in [false, true] {
        let mut bench = Bench::holder(Source::Key);
        bench.step(Event::Paused(is_paused));
        bench.run(10_000, Some(OWN), None);
        assert!(bench.holds());
        bench.run(10_000, Some(Seen::Vacant), None);
        assert_eq!(bench.holds(), is_paused);
    }
}

#[test]
fn demoted_leader_hands_vip_over_only_to_the_first_requester() {
    let mut bench = Bench::holder(Source::Key);
    bench.step(Event::HandoverRequested(requester(1)));
    bench.run(250, Some(OWN), patroni_answer(200, true));
    bench.run(250, Some(Seen::Other(None)), patroni_answer(503, false));
    assert_eq!(bench.given(), []);
    for request_id in [2, 3, 2] {
        bench.step(Event::HandoverRequested(requester(request_id)));
    }
    assert_eq!(bench.given(), [2, 2]);
}

#[test]
fn old_leader_refuses_handover_while_another_program_keeps_the_vip_up() {
    let mut bench = Bench::holder(Source::Key);
    bench.is_bypassed = true;
    bench.run(250, Some(Seen::Other(None)), patroni_answer(503, false));
    for request_id in [2, 2] {
        bench.step(Event::HandoverRequested(requester(request_id)));
    }
    assert!(!bench.holds());
    assert_eq!(bench.given(), []);
}

#[test]
fn vip_holder_hands_over_on_request_when_its_patroni_is_unreachable() {
    for (source, gives) in [(Source::Patroni, true), (Source::Key, false)] {
        let mut bench = Bench::holder(source);
        bench.step(Event::HandoverRequested(requester(1)));
        bench.run(500, None, None);
        assert!(bench.holds());
        // A later confirmation shows that the handover request was outdated.
        bench.run(250, Some(OWN), None);
        bench.run(1000, None, None);
        assert!(bench.holds());
        bench.step(Event::HandoverRequested(requester(2)));
        assert_eq!(bench.holds(), !gives);
        assert_eq!(bench.given(), Vec::from_iter(gives.then_some(2)));
    }
}

/// Another replica may have begun its own wait while this host was not chosen.
#[test]
fn lease_is_not_resumed_after_another_leader_was_seen() {
    let mut bench = Bench::holder(Source::Patroni);
    bench.run(250, Some(Seen::Other(None)), None);
    bench.run(4000, Some(OWN), None);
    assert!(!bench.holds());
}

#[test]
fn old_leader_delays_shutdown_until_new_leader_requests_the_vip() {
    let mut bench = Bench::holder(Source::Key);
    bench.step(Event::Stop);
    assert_eq!(
        (bench.holds(), bench.machine.position(bench.now)),
        (false, Position::Stopped)
    );

    let mut bench = Bench::holder(Source::Key);
    bench.run(250, Some(Seen::Vacant), patroni_answer(503, true));
    bench.step(Event::Stop);
    assert_eq!(
        (bench.holds(), bench.machine.position(bench.now)),
        (false, Position::Standby)
    );
    bench.step(Event::HandoverRequested(requester(1)));
    assert_eq!(
        (bench.given(), bench.machine.position(bench.now)),
        (vec![1], Position::Stopped)
    );
}

#[test]
fn health_probe_can_remove_vip_but_never_grants_it() {
    let mut bench = Bench::holder(Source::Key);
    bench.step(Event::Fit(false));
    assert!(!bench.holds());
    bench.run(250, Some(Seen::Other(None)), None);
    bench.step(Event::Fit(true));
    assert!(!bench.holds());
}

#[test]
fn http_200_from_paused_patroni_without_leader_key_is_ignored() {
    let answer = Answer {
        status: 200,
        is_paused: true,
        ..Answer::default()
    };
    assert_eq!(answer.seen(), Some(Seen::Own { index: 0 }));
    assert_eq!(
        Answer {
            is_unlocked: true,
            ..answer
        }
        .seen(),
        None
    );
}

#[test]
fn at_most_two_requests_are_in_flight_when_patroni_hangs() {
    let mut bench = Bench::new(Source::Patroni);
    for _ in 0..100 {
        bench.now = bench.now + Duration::from_millis(100);
        bench.step(Event::ReleaseNotification);
    }
    assert_eq!(bench.actions, [Action::Read, Action::Read]);
}

/// A response may describe the moment just before it arrived, and another host may have extended
/// its lease until that moment.
#[test]
fn delay_before_taking_vip_starts_when_response_arrives_not_when_request_was_sent() {
    let mut bench = Bench::new(Source::Patroni);
    let (sent, seen) = (bench.now, Some(OWN));
    bench.now = bench.now + Duration::from_secs(1);
    bench.step(Event::Read { sent, seen });
    bench.run(3750, Some(OWN), None);
    assert!(!bench.holds());
    bench.run(250, Some(OWN), None);
    assert!(bench.holds());
}
