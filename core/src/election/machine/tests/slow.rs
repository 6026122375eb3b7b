//! Tests with a store that responds to every request, but always late.

use super::takeover::{self, options};
use super::*;

/// A machine whose requests get their response after `late`, unless they time out first. Watches
/// get no response.
struct Slow {
    bench: Bench,
    late: Duration,
    asked: Vec<(OpId, Timestamp)>,
}

impl Slow {
    fn new(bench: Bench, late: Duration) -> Self {
        let asked = Vec::new();
        Self { bench, late, asked }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.bench.now + time;
        while self.bench.now < end {
            self.take_up();
            while let Some((op, asked_at)) = self.due() {
                self.asked.retain(|(known, _)| *known != op);
                let place = self.bench.under_way.iter().position(|(of, _)| *of == op);
                let (op, call) = self.bench.under_way.remove(place.unwrap());
                let in_time = self.bench.now < asked_at + self.bench.timeouts[&op];
                let result = match in_time {
                    true => Ok(answer(&call).unwrap()),
                    false => Err(failure(FailureKind::Unavailable)),
                };
                self.bench.step(Event::Completed { op, result });
                self.take_up();
            }
            self.bench.pass(ms(2));
        }
    }

    fn take_up(&mut self) {
        for (op, call) in &self.bench.under_way {
            let known = self.asked.iter().any(|(known, _)| known == op);
            if !known && answer(call).is_some() {
                self.asked.push((*op, self.bench.now));
            }
        }
    }

    fn due(&self) -> Option<(OpId, Timestamp)> {
        let due = |(op, at): &&(OpId, Timestamp)| {
            *at + self.late.min(self.bench.timeouts[op]) <= self.bench.now
        };
        self.asked.iter().find(due).copied()
    }
}

fn answer(call: &Call) -> Option<Answer> {
    if *call == Call::Read {
        Some(Answer::Lock(held(9, "ours")))
    } else if let Call::FindSession { .. } = call {
        Some(Answer::Found(Some(SessionId::new("ours"))))
    } else {
        matches!(call, Call::RenewSession(_)).then_some(Answer::Done)
    }
}

#[test]
fn leader_survives_any_latency_within_lease_limit() {
    for terms in [
        LeaseParams::managed(D, T),
        LeaseParams::managed(ms(5000), T),
        LeaseParams::managed(T, T),
        LeaseParams::managed(ms(1000), T),
        LeaseParams::managed(D, T).without_kernel_lease(),
        LeaseParams::companion(D, T),
    ] {
        for tenths in 1..=9 {
            let late = terms.longest_answer() * tenths / 10;
            let mut slow = Slow::new(Bench::leader(terms), late);
            for _ in 0..200 {
                slow.pass(ms(100));
                assert!(slow.bench.leads(), "{late:?} of {terms:?}");
            }
        }
    }
}

#[test]
fn lost_lock_check_response_does_not_delay_next_check() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    let interval = LeaseParams::managed(D, T).confirm_interval();
    let reads = |bench: &Bench| {
        let all = bench.under_way.iter();
        all.filter(|(_, call)| *call == Call::Read).count()
    };
    for sent in 1..=3 {
        bench.pass(interval);
        assert_eq!(reads(&bench), sent);
    }
    let newest = bench.now;
    let (op, _) = bench.under_way.pop().unwrap();
    let result = Ok(Answer::Lock(held(9, "ours")));
    bench.step(Event::Completed { op, result });
    assert_eq!(bench.lease().confirmed_at(), newest);

    // A late response to an earlier request changes neither the lease nor the status.
    bench.pass(ms(100));
    bench.answer_read(held(9, "ours"));
    assert_eq!(bench.lease().confirmed_at(), newest);
    let op = bench.remove(Kind::Read).unwrap();
    let result = Err(failure(FailureKind::Unavailable));
    bench.step(Event::Completed { op, result });
    assert_eq!(bench.machine.status().problem, None);
}

#[test]
fn liveness_check_is_still_refreshed_when_every_session_renewal_is_slow() {
    let alive = Options {
        liveness_ttl: Some(D),
        ..options()
    };
    let mut bench = Bench::of(Params {
        options: alive,
        ..params(LeaseParams::managed(ms(5000), T))
    });
    bench.off();
    bench.answer_read(held(5, "theirs"));
    bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    bench.answer_read(held(5, "theirs"));
    let mut slow = Slow::new(bench, ms(1500));
    let mut fed = 0;
    for _ in 0..200 {
        slow.pass(ms(100));
        if slow.bench.asks(Kind::PassLivenessCheck) {
            slow.bench.answer(Kind::PassLivenessCheck, Ok(Answer::Done));
            fed += 1;
        }
    }
    assert!(fed >= 10, "passed {fed} times in 20 s");
}

#[test]
fn restarted_daemon_reuses_its_session_even_if_lookup_is_slow() {
    let bench = Bench::after(LeaseParams::managed(D, T), adoptable());
    let mut slow = Slow::new(bench, ms(600));
    slow.pass(ms(700));
    assert_eq!(slow.bench.machine.status().phase, Phase::Standby);
}

/// Our session holds the lock, but each confirmation arrives too late for holding the VIP.
#[test]
fn lock_holder_hands_over_to_standby_if_store_responses_are_always_too_late() {
    let others = takeover::others();
    for (candidates, gives_up) in [(others, true), (vec![takeover::ours()], false)] {
        let mut bench = Bench::with(options(), candidates);
        bench.answer(Kind::Watch, Ok(Answer::Lock(held(9, "ours"))));
        let mut slow = Slow::new(bench, ms(800));
        slow.bench.machine.core.params.nouns = &StoreNouns {
            store: "etcd",
            ..StoreNouns::CONSUL
        };
        slow.pass(ms(700));
        assert!(slow.bench.asks(Kind::Read));
        slow.pass(ms(4000));
        let status = slow.bench.machine.status();
        assert!(!slow.bench.leads());
        if gives_up {
            let slow_consul = Some(StepDownReason::Blocked(Blocker::SlowConsul));
            assert_eq!(status.step_down_reason, slow_consul);
            assert!(slow.bench.asks(Kind::HandOver));
        } else {
            assert_eq!(status.phase, Phase::Standby, "nobody else would have it");
            let trouble = status.problem.unwrap().message;
            assert!(trouble.starts_with("etcd takes "), "{trouble}");
            assert!(
                trouble.ends_with("why etcd is slow, or raise --lock-delay"),
                "{trouble}"
            );
            slow.late = ms(100);
            slow.pass(ms(6000));
            assert!(slow.bench.leads());
        }
    }
}

#[test]
fn slow_acquire_makes_host_leader_only_if_nftables_fence_works() {
    let plain = LeaseParams::managed(D, T);
    for (terms, works, leads) in [
        (plain.with_fence(), true, true),
        (plain.with_fence(), false, false),
        (plain, true, false),
    ] {
        let mut bench = Bench::standby(terms);
        bench.machine.observe(Observation::Fence { works });
        bench.answer_read(released(6));
        let asked_at = bench.now;
        bench.pass(ms(1000));
        bench.answer(Kind::Acquire, Ok(Answer::Done));
        assert_eq!(bench.leads(), leads, "{terms:?}, {works}");
        if leads {
            assert_eq!(bench.lease().confirmed_at(), asked_at);
            let mut slow = Slow::new(bench, ms(1000));
            for _ in 0..100 {
                slow.pass(ms(100));
                assert!(slow.bench.leads());
            }
        }
    }
}

/// Each lease ends before the next confirmation arrives, so the VIP would otherwise flap forever.
#[test]
fn leader_gives_up_lock_if_lease_keeps_expiring_before_store_responds() {
    let terms = LeaseParams::managed(D, T).with_fence();
    let mut bench = Bench::leading_by(terms, options(), takeover::others());
    bench.machine.observe(Observation::Fence { works: true });
    // The first lease expires before any confirmation arrives.
    let mut slow = Slow::new(bench, D);
    slow.pass(D);
    slow.late = ms(1800);
    slow.pass(ms(20_000));
    let ending = slow.bench.machine.status().step_down_reason;
    assert_eq!(ending, Some(StepDownReason::Blocked(Blocker::SlowConsul)));
}
