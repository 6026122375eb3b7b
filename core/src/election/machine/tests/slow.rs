//! Tests with a store that responds to every request, but always late.

use super::takeover::{self, options};
use super::*;

/// A machine whose requests get their response after `late`, unless they time out first. Watches
/// get no response.
struct Slow {
    bench: Bench,
    late: Duration,
    pending: Vec<(OpId, Timestamp)>,
}

impl Slow {
    fn new(bench: Bench, late: Duration) -> Self {
        let pending = Vec::new();
        Self {
            bench,
            late,
            pending,
        }
    }

    fn advance(&mut self, time: Duration) {
        let end = self.bench.now + time;
        while self.bench.now < end {
            self.take_up();
            while let Some((op, requested_at)) = self.due() {
                self.pending.retain(|(known, _)| *known != op);
                let place = self.bench.in_flight.iter().position(|(of, _)| *of == op);
                let (op, call) = self.bench.in_flight.remove(place.unwrap());
                let in_time = self.bench.now < requested_at + self.bench.timeouts[&op];
                let result = match in_time {
                    true => Ok(answer(&call).unwrap()),
                    false => Err(failure(FailureKind::Unavailable)),
                };
                self.bench.step(Event::Completed { op, result });
                self.take_up();
            }
            self.bench.advance(ms(2));
        }
    }

    fn take_up(&mut self) {
        for (op, call) in &self.bench.in_flight {
            let known = self.pending.iter().any(|(known, _)| known == op);
            if !known && answer(call).is_some() {
                self.pending.push((*op, self.bench.now));
            }
        }
    }

    fn due(&self) -> Option<(OpId, Timestamp)> {
        let due = |(op, at): &&(OpId, Timestamp)| {
            *at + self.late.min(self.bench.timeouts[op]) <= self.bench.now
        };
        self.pending.iter().find(due).copied()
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
fn leader_keeps_leading_while_store_latency_is_below_the_allowed_maximum() {
    for lease_params in [
        LeaseParams::managed(D, T),
        LeaseParams::managed(ms(5000), T),
        LeaseParams::managed(T, T),
        LeaseParams::managed(ms(1000), T),
        LeaseParams::managed(D, T).without_kernel_lease(),
        LeaseParams::companion(D, T),
    ] {
        for tenths in 1..=9 {
            let late = lease_params.longest_answer() * tenths / 10;
            let mut slow = Slow::new(Bench::leader(lease_params), late);
            for _ in 0..200 {
                slow.advance(ms(100));
                assert!(slow.bench.leads(), "{late:?} of {lease_params:?}");
            }
        }
    }
}

#[test]
fn leader_sends_next_lock_read_without_waiting_for_the_previous_response() {
    let mut bench = Bench::leader(LeaseParams::managed(D, T));
    let interval = LeaseParams::managed(D, T).confirm_interval();
    let reads = |bench: &Bench| {
        let all = bench.in_flight.iter();
        all.filter(|(_, call)| *call == Call::Read).count()
    };
    for sent in 1..=3 {
        bench.advance(interval);
        assert_eq!(reads(&bench), sent);
    }
    let newest = bench.now;
    let (op, _) = bench.in_flight.pop().unwrap();
    let result = Ok(Answer::Lock(held(9, "ours")));
    bench.step(Event::Completed { op, result });
    assert_eq!(bench.lease().confirmed_at(), newest);

    // A late response to an earlier request changes neither the lease nor the status.
    bench.advance(ms(100));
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
        slow.advance(ms(100));
        if slow.bench.has_request(Kind::PassLivenessCheck) {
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
    slow.advance(ms(700));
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
        slow.advance(ms(700));
        assert!(slow.bench.has_request(Kind::Read));
        slow.advance(ms(4000));
        let status = slow.bench.machine.status();
        assert!(!slow.bench.leads());
        if gives_up {
            let slow_consul = Some(StepDownReason::Blocked(Blocker::SlowConsul));
            assert_eq!(status.step_down_reason, slow_consul);
            assert!(slow.bench.has_request(Kind::HandOver));
        } else {
            assert_eq!(status.phase, Phase::Standby, "nobody else would have it");
            let problem = status.problem.unwrap().message;
            assert!(problem.starts_with("etcd takes "), "{problem}");
            assert!(
                problem.ends_with("why etcd is slow, or raise --lock-delay"),
                "{problem}"
            );
            slow.late = ms(100);
            slow.advance(ms(6000));
            assert!(slow.bench.leads());
        }
    }
}

#[test]
fn host_needs_working_nftables_to_lead_after_a_slow_lock_acquisition() {
    let plain = LeaseParams::managed(D, T);
    for (lease_params, works, leads) in [
        (plain.with_fence(), true, true),
        (plain.with_fence(), false, false),
        (plain, true, false),
    ] {
        let mut bench = Bench::standby(lease_params);
        bench.machine.observe(Observation::Fence { works });
        bench.answer_read(released(6));
        let requested_at = bench.now;
        bench.advance(ms(1000));
        bench.answer(Kind::Acquire, Ok(Answer::Done));
        assert_eq!(bench.leads(), leads, "{lease_params:?}, {works}");
        if leads {
            assert_eq!(bench.lease().confirmed_at(), requested_at);
            let mut slow = Slow::new(bench, ms(1000));
            for _ in 0..100 {
                slow.advance(ms(100));
                assert!(slow.bench.leads());
            }
        }
    }
}

/// Each lease ends before the next confirmation arrives, so the VIP would otherwise flap forever.
#[test]
fn leader_gives_up_lock_if_lease_keeps_expiring_before_store_responds() {
    let lease_params = LeaseParams::managed(D, T).with_fence();
    let mut bench = Bench::leading_by(lease_params, options(), takeover::others());
    bench.machine.observe(Observation::Fence { works: true });
    // The first lease expires before any confirmation arrives.
    let mut slow = Slow::new(bench, D);
    slow.advance(D);
    slow.late = ms(1800);
    slow.advance(ms(20_000));
    let reason = slow.bench.machine.status().step_down_reason;
    assert_eq!(reason, Some(StepDownReason::Blocked(Blocker::SlowConsul)));
}
