//! Tests of a follower that exchanges heartbeats with one peer.

use core::time::Duration;

use super::{Bench, OWN, patroni_answer};
use crate::follow::Machine;
use crate::follow::heartbeat::{Claim, Heartbeat, PeerId, Roster, Times};
use crate::follow::patroni::Answer;
use crate::follow::{Abilities, Action, Event, Seen, Source};

const OTHER: PeerId = PeerId(2);
const IDLE: Claim = Claim::Idle(Duration::from_secs(60));

impl Bench {
    /// Returns a standby with the fence and one peer. It has run for long enough that the promise
    /// assumed at startup has ended.
    fn of_pair() -> Self {
        let mut bench = Self::new(Source::Key);
        bench.machine = Machine::new(
            *bench.machine.params(),
            Abilities {
                may_be_short: true,
                ..Abilities::default()
            },
            0,
        );
        bench.step(Event::Fence(true));
        bench.list(vec![OTHER]);
        bench.stand_by(21_000);
        bench
    }

    /// Returns a follower that holds a short lease, and has received no promise from its peer.
    fn with_short_lease() -> Self {
        let mut bench = Self::of_pair();
        assert_eq!(bench.wait(), 4000);
        assert!(bench.is_short());
        bench
    }

    fn list(&mut self, listed: Vec<PeerId>) {
        self.step(Event::Roster(Roster {
            listed,
            former: Vec::new(),
            has_us: true,
            times: Times::default(),
        }));
    }

    fn stand_by(&mut self, milliseconds: u64) {
        self.run(
            milliseconds,
            Some(Seen::Other(None)),
            patroni_answer(503, false),
        );
    }

    /// Delivers the peer's reply to a heartbeat that was sent just now. `promise` and `short_for`
    /// are in seconds.
    fn receive(&mut self, claim: Claim, promise: u64, short_for: u64) {
        let beat = Heartbeat {
            stamp: u128::MAX / 2,
            echo: self.now.since_boot().as_nanos(),
            is_reply: true,
            leads: claim == Claim::Lease,
            claim,
            promise: Duration::from_secs(promise),
            short_for: Duration::from_secs(short_for),
        };
        self.step(Event::Received(OTHER, beat));
    }

    /// Makes this host the leader, and returns the milliseconds from the first confirmation until
    /// it holds the VIP.
    fn wait(&mut self) -> u64 {
        let holds = |_: &u64| {
            self.run(250, Some(OWN), patroni_answer(200, true));
            self.holds()
        };
        (0..60_000).step_by(250).find(holds).unwrap()
    }

    fn is_short(&self) -> bool {
        self.machine.lease().unwrap().params().is_fenced()
    }
}

#[test]
fn vip_holder_survives_store_outage_as_long_as_peer_promises_not_to_take_over() {
    let mut bench = Bench::with_short_lease();
    bench.receive(IDLE, 20, 0);
    bench.run(19_000, None, patroni_answer(200, true));
    assert!(bench.holds() && !bench.is_short());
    bench.run(750, None, patroni_answer(200, true));
    assert!(!bench.holds());
}

#[test]
fn new_leader_waits_out_the_lease_it_granted_to_the_old_leader() {
    for (silence, short_for, wait) in [(0, 48, 19_750), (20_000, 48, 1000), (20_000, 0, 4000)] {
        let mut bench = Bench::of_pair();
        bench.receive(Claim::Lease, 0, short_for);
        bench.stand_by(silence);
        assert_eq!(bench.wait(), wait);
    }
}

#[test]
fn new_leader_takes_vip_early_once_old_leader_reports_releasing_it() {
    for (silence, holds) in [(0, true), (5000, false)] {
        let mut bench = Bench::of_pair();
        bench.receive(Claim::Lease, 0, 0);
        bench.run(silence, None, patroni_answer(503, false));
        bench.run(500, Some(OWN), patroni_answer(200, true));
        bench.receive(IDLE, 0, 0);
        assert_eq!(bench.holds(), holds);
    }
}

#[test]
fn leader_drops_vip_if_peer_also_claims_leadership_during_store_outage() {
    for seen in [None, Some(OWN)] {
        let mut bench = Bench::with_short_lease();
        bench.receive(IDLE, 20, 0);
        bench.run(2000, seen.clone(), patroni_answer(200, true));
        let (id, sent, answer) = (OTHER, bench.now, patroni_answer(200, true));
        bench.step(Event::Member { id, sent, answer });
        assert_eq!(bench.holds(), seen.is_some());
    }
}

#[test]
fn host_regains_vip_quickly_after_short_outage_if_leader_key_is_unchanged() {
    for (index, silence, wait) in [(7, 2000, 250), (6, 2000, 4000), (7, 4250, 4000)] {
        let mut bench = Bench::with_short_lease();
        bench.run(250, Some(Seen::Own { index }), None);
        bench.run(silence, None, None);
        assert!(!bench.holds());
        let sent = bench.now.before(Duration::from_millis(100));
        bench.step(Event::Read {
            sent,
            seen: Some(OWN),
        });
        assert!(!bench.holds());
        assert_eq!(bench.wait().max(250), wait);
    }
}

/// Before it promised, the peer may have waited out the short lease of 1 s and started a lease of
/// its own.
#[test]
fn late_heartbeat_reply_does_not_extend_the_leaders_lease() {
    for (delay, holds) in [(500, true), (1500, false)] {
        let mut bench = Bench::of_pair();
        bench.run(250, Some(OWN), None);
        assert!(bench.actions.contains(&Action::RequestHandover(1)));
        bench.run(delay, None, None);
        bench.receive(Claim::Pending, 20, 0);
        bench.run(1000, None, None);
        bench.step(Event::HandedOver(1));
        assert_eq!(bench.holds(), holds);
    }
}

#[test]
fn host_regains_vip_in_patroni_maintenance_mode_once_peer_reports_being_idle() {
    let mut bench = Bench::with_short_lease();
    bench.step(Event::Paused(true));
    bench.run(5000, None, None);
    bench.run(30_000, Some(Seen::Vacant), None);
    assert!(!bench.holds());
    bench.receive(IDLE, 0, 0);
    assert!(bench.holds());
}

#[test]
fn primary_without_replicas_keeps_vip_in_store_outage_unless_patroni_is_paused() {
    for is_paused in [false, true] {
        let mut bench = Bench::with_short_lease();
        bench.list(Vec::new());
        bench.run(
            5000,
            None,
            patroni_answer(200, true).map(|answer| Answer {
                is_paused,
                ..answer
            }),
        );
        assert_eq!(bench.holds(), !is_paused);
    }
}

#[test]
fn only_the_process_that_claimed_the_vip_can_withdraw_its_claim() {
    let (pending, idle, idle_of_another) = (
        (1 << 100, Claim::Pending),
        ((1 << 100) + 1, IDLE),
        (1 << 101, IDLE),
    );
    for (beats, wait) in [
        ([pending, idle], 4000),
        ([idle, pending], 4000),
        ([pending, idle_of_another], 19_750),
    ] {
        let mut bench = Bench::of_pair();
        let echo = bench.now.since_boot().as_nanos();
        bench.stand_by(250);
        for (stamp, claim) in beats {
            let beat = Heartbeat {
                stamp,
                echo,
                is_reply: false,
                leads: false,
                claim,
                promise: Duration::ZERO,
                short_for: Duration::ZERO,
            };
            bench.step(Event::Received(OTHER, beat));
        }
        assert_eq!(bench.wait(), wait);
    }
}

#[test]
fn primary_keeps_vip_during_store_outage_in_patroni_failsafe_mode() {
    // The first case meets all conditions for keeping the VIP. Each other case violates one.
    for case in [
        "all is so",
        "failsafe ends",
        "demoted",
        "replaced",
        "paused",
        "only a promise",
    ] {
        let answer = Some(Answer {
            status: 503,
            is_primary: case != "demoted",
            is_unlocked: case != "replaced",
            is_paused: case == "paused",
            run: 0,
        });
        let mut bench = Bench::with_short_lease();
        bench.receive(IDLE, 20, 0);
        for round in 0..20 {
            bench.now = bench.now + Duration::from_millis(250);
            let (id, sent) = (OTHER, bench.now);
            let is_failsafe = round == 0 || case != "failsafe ends";
            bench.step(Event::Patroni {
                sent,
                answer,
                is_failsafe,
            });
            let answer = patroni_answer(503, false).filter(|_| case != "only a promise");
            bench.step(Event::Member { id, sent, answer });
        }
        assert_eq!(bench.holds(), case == "all is so", "{case}");
    }
}
