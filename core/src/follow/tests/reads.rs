//! Tests of how often a follower reads, and of which reads are consistent.

use alloc::collections::VecDeque;
use core::cell::Cell;
use core::time::Duration;

use super::{Bench, OWN, patroni_answer};
use crate::follow::Abilities;
use crate::follow::heartbeat::{Roster, Times};
use crate::follow::{Action, Event, FollowerParams, LOCK_DELAY, Machine, Rule, Seen, Source};

/// How many stale reads (`stale_reads`) and consistent reads (`confirmations`) were sent.
#[derive(Debug, Default, PartialEq)]
struct Sent {
    stale_reads: u32,
    confirmations: u32,
}

impl Bench {
    /// Runs the follower for `seconds` against a store that responds after `took` milliseconds.
    /// `seen` returns each read's result, given whether it is a stale read.
    fn serve(&mut self, seconds: u32, took: u64, seen: impl Fn(bool) -> Option<Seen>) -> Sent {
        let (mut all, mut open) = (Sent::default(), VecDeque::new());
        for _ in 0..seconds * 100 {
            self.step(Event::DeadlineReached);
            let sent = self.now;
            while let Some(action) = self.actions.pop() {
                if action == Action::Read {
                    let is_stale = self.machine.is_stale_read(sent);
                    *(if is_stale {
                        &mut all.stale_reads
                    } else {
                        &mut all.confirmations
                    }) += 1;
                    open.push_back((sent, seen(is_stale)));
                } else if action == Action::QueryPatroni {
                    let answer = patroni_answer(200, true);
                    self.step(Event::Patroni {
                        sent,
                        answer,
                        is_failsafe: false,
                    });
                }
            }
            self.now = self.now + Duration::from_millis(10);
            let is_due = open
                .front()
                .is_some_and(|(at, _)| self.now.since(*at) >= Duration::from_millis(took));
            if is_due && let Some((sent, seen)) = open.pop_front() {
                self.step(Event::Read { sent, seen });
            }
        }
        for (sent, seen) in open {
            self.step(Event::Read { sent, seen });
        }
        all
    }

    fn standby() -> Self {
        let mut bench = Self::new(Source::Key);
        bench.serve(1, 10, |_| Some(Seen::Other(None)));
        bench
    }
}

#[test]
fn standby_sends_only_stale_reads() {
    let sent = Bench::standby().serve(20, 10, |_| Some(Seen::Other(None)));
    assert_eq!(
        sent,
        Sent {
            stale_reads: 10,
            confirmations: 0
        }
    );
}

#[test]
fn stale_reads_alone_grant_no_lease() {
    let mut bench = Bench::standby();
    bench.serve(20, 10, |is_stale| is_stale.then_some(OWN));
    assert!(!bench.holds());
    bench.serve(5, 10, |_| Some(OWN));
    assert!(bench.holds());
}

#[test]
fn stale_store_reads_are_not_enough_to_accept_a_vip_handover() {
    let mut bench = Bench::standby();
    bench.serve(3, 10, |is_stale| is_stale.then_some(OWN));
    bench.step(Event::HandedOver(1));
    assert!(!bench.holds());
}

#[test]
fn slower_store_gets_fewer_consistent_reads() {
    let confirmations = |took, has_us| {
        let mut bench = Bench::standby();
        let (listed, former, times) = (Vec::new(), Vec::new(), Times::default());
        bench.step(Event::Roster(Roster {
            listed,
            former,
            has_us,
            times,
        }));
        bench.serve(10, 10, |_| Some(OWN));
        let sent = bench.serve(60, took, |_| Some(OWN));
        assert!(bench.holds());
        (sent.confirmations, sent.stale_reads)
    };
    assert_eq!(
        [10, 200].map(|took| confirmations(took, true)),
        [(240, 0), (150, 0)]
    );
    // Only a host that Patroni lists as a member can extend its lease without the store, and so
    // save consistent reads.
    let ((spared, stale_reads), (needed, _)) =
        (confirmations(2000, true), confirmations(2000, false));
    assert!(spared < 14 && needed < 100, "{spared} and {needed}");
    assert!(
        spared + stale_reads >= 30,
        "a read every 2 s shows another leader"
    );
}

#[test]
fn new_leader_takes_vip_even_if_every_third_read_from_a_slow_store_fails() {
    let (mut bench, reads) = (Bench::standby(), Cell::new(0_u32));
    bench.serve(3, 500, |_| Some(Seen::Other(None)));
    bench.serve(12, 500, |_| {
        reads.set(reads.get() + 1);
        Some(OWN).filter(|_| !reads.get().is_multiple_of(3))
    });
    assert!(bench.holds());
}

/// The store may have served the first read immediately, and the second one just before its
/// response arrived.
#[test]
fn takeover_delay_restarts_after_a_long_gap_between_store_reads() {
    for (took, holds) in [(2400, true), (2600, false)] {
        let mut bench = Bench::new(Source::Key);
        bench.run(4000, Some(OWN), patroni_answer(200, true));
        let (sent, seen) = (bench.now + Duration::from_millis(1500), Some(OWN));
        bench.now = sent + Duration::from_millis(took);
        bench.step(Event::Patroni {
            sent,
            answer: patroni_answer(200, true),
            is_failsafe: false,
        });
        bench.step(Event::Read { sent, seen });
        assert_eq!(bench.holds(), holds, "{took}");
    }
}

#[test]
fn host_rereads_leader_key_after_takeover_delay_before_adding_vip() {
    for broken in [None, Some(Rule::WaitEndsWithLaterConfirmation)] {
        let params = FollowerParams {
            source: Source::Key,
            lock_delay: LOCK_DELAY,
            interval: Duration::MAX,
            is_managed: true,
            broken,
        };
        let mut bench = Bench::new(Source::Key);
        bench.machine = Machine::new(params, Abilities::default(), 0);
        bench.run(3750, Some(OWN), patroni_answer(200, true));
        let (sent, seen) = (bench.now + Duration::from_millis(250), Some(OWN));
        bench.now = sent + Duration::from_secs(1);
        bench.step(Event::Read { sent, seen });
        let (sent, answer) = (bench.now, patroni_answer(200, true));
        bench.step(Event::Patroni {
            sent,
            answer,
            is_failsafe: false,
        });
        assert_eq!(bench.holds(), broken.is_some());
    }
}
