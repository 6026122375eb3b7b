//! The machine's whole transition table, as one snapshot for review.

use std::fmt::Write as _;

use super::*;

type Make = fn() -> Bench;
type Do = fn(&mut Bench);

fn completed(bench: &mut Bench, request: Kind, result: Result<Answer, Failure>) {
    if let Some(op) = bench.remove(request) {
        bench.step(Event::Completed { op, result });
    }
}

fn group(bench: &mut Bench, drained: &[&str]) {
    if bench.has_request(Kind::WatchGroup) {
        bench.answer_drained(9, takeover::others(), drained);
    }
}

fn lease_params() -> LeaseParams {
    LeaseParams::managed(D, T)
}

const STATES: &[(&str, Make)] = &[
    ("adopting", || Bench::after(lease_params(), adoptable())),
    ("adopted, looking", || {
        let mut bench = Bench::after(lease_params(), adoptable());
        bench.on();
        bench.answer(
            Kind::FindSession,
            Ok(Answer::Found(Some(SessionId::new("ours")))),
        );
        bench
    }),
    ("joining, leftover", || {
        let name = "before-0".into();
        let before = PreviousSession::Leftover {
            name,
            session: None,
        };
        let mut bench = Bench::after(lease_params(), before);
        bench.off();
        bench.answer_read(missing(5));
        bench
    }),
    ("clearing", || Bench::start(lease_params())),
    ("preflight", || {
        let mut bench = Bench::start(lease_params());
        bench.off();
        bench
    }),
    ("joining", || {
        let mut bench = Bench::start(lease_params());
        bench.off();
        bench.answer_read(missing(5));
        bench
    }),
    ("joining, unanswered", || {
        let mut bench = Bench::start(lease_params());
        bench.off();
        bench.answer_read(missing(5));
        bench.answer(Kind::CreateSession, Err(failure(FailureKind::Unavailable)));
        bench.advance(ms(100));
        bench
    }),
    ("standby, looking", || Bench::standby(lease_params())),
    ("standby, held by another", || {
        let mut bench = Bench::standby(lease_params());
        bench.answer_read(held(6, "theirs"));
        bench
    }),
    ("standby, key missing", || {
        let mut bench = Bench::standby(lease_params());
        bench.answer_read(missing(6));
        bench
    }),
    ("standby, abandoned", || {
        let mut bench = Bench::standby(lease_params());
        bench.answer_read(abandoned(6));
        bench
    }),
    ("standby, not a lock", || {
        let mut bench = Bench::standby(lease_params());
        bench.answer_read(not_a_lock(6));
        bench
    }),
    ("standby, acquiring", || {
        let mut bench = Bench::standby(lease_params());
        bench.answer_read(released(6));
        bench
    }),
    ("leading", || Bench::leader(lease_params())),
    ("leading, confirming", || {
        let mut bench = Bench::leader(lease_params());
        bench.advance(ms(334));
        bench
    }),
    ("candidate, group unknown", || {
        let options = takeover::options();
        let mut bench = Bench::of(Params {
            options,
            ..params(lease_params())
        });
        bench.off();
        bench.answer_read(released(5));
        bench.answer(
            Kind::CreateSession,
            Ok(Answer::Created(SessionId::new("ours"))),
        );
        bench.answer_read(released(5));
        bench
    }),
    ("candidate, drained", || {
        let mut bench = Bench::with(takeover::options(), vec![]);
        bench.advance(ms(200));
        bench.answer_drained(7, vec![], &["web1"]);
        bench
    }),
    ("leading, with candidates", || {
        let mut bench = Bench::leading(takeover::options(), takeover::others());
        bench.advance(ms(100));
        bench
    }),
    ("resigning, address up", || {
        let mut bench = Bench::leader(lease_params());
        bench.step(Event::Stop);
        bench.on();
        bench
    }),
    ("resigning, releasing", || {
        let mut bench = Bench::leader(lease_params());
        bench.step(Event::Stop);
        bench.off();
        bench
    }),
    ("resigning, not remembered", || {
        let mut bench = Bench::leader(lease_params());
        bench.remembers = false;
        bench.step(Event::Stop);
        bench.off();
        bench
    }),
    ("resigning, destroying", || {
        let mut bench = Bench::leader(lease_params());
        bench.step(Event::Stop);
        bench.off();
        bench.answer(Kind::Release, Ok(Answer::Done));
        bench.advance(ms(50));
        bench
    }),
    ("resigning to join again, destroying", || {
        let mut bench = Bench::leader(lease_params());
        bench.blocked();
        bench.off();
        bench.answer(Kind::Release, Ok(Answer::Done));
        bench.advance(ms(50));
        bench
    }),
    ("stopped", || {
        let mut bench = Bench::start(lease_params());
        bench.off();
        bench.step(Event::Stop);
        bench
    }),
];

const EVENTS: &[(&str, Do)] = &[
    ("stop", |b| b.step(Event::Stop)),
    ("address off", Bench::off),
    ("address on", Bench::on),
    ("address blocked", Bench::blocked),
    ("4 s pass", |b| b.advance(ms(4000))),
    ("read: missing", |b| {
        completed(b, Kind::Read, Ok(Answer::Lock(missing(9))))
    }),
    ("read: held by us", |b| {
        completed(b, Kind::Read, Ok(Answer::Lock(held(9, "ours"))))
    }),
    ("read: held by another", |b| {
        completed(b, Kind::Read, Ok(Answer::Lock(held(9, "theirs"))))
    }),
    ("read: released", |b| {
        completed(b, Kind::Read, Ok(Answer::Lock(released(9))))
    }),
    ("read: abandoned", |b| {
        completed(b, Kind::Read, Ok(Answer::Lock(abandoned(9))))
    }),
    ("read: not a lock", |b| {
        completed(b, Kind::Read, Ok(Answer::Lock(not_a_lock(9))))
    }),
    ("read: unavailable", |b| {
        completed(b, Kind::Read, Err(failure(FailureKind::Unavailable)))
    }),
    ("watch: missing", |b| {
        completed(b, Kind::AnyWatch, Ok(Answer::Lock(missing(9))))
    }),
    ("watch: held by us", |b| {
        completed(b, Kind::AnyWatch, Ok(Answer::Lock(held(9, "ours"))))
    }),
    ("watch: held by another", |b| {
        completed(b, Kind::AnyWatch, Ok(Answer::Lock(held(9, "theirs"))))
    }),
    ("watch: released", |b| {
        completed(b, Kind::AnyWatch, Ok(Answer::Lock(released(9))))
    }),
    ("watch: abandoned", |b| {
        completed(b, Kind::AnyWatch, Ok(Answer::Lock(abandoned(9))))
    }),
    ("watch: unavailable", |b| {
        completed(b, Kind::AnyWatch, Err(failure(FailureKind::Unavailable)))
    }),
    ("created", |b| {
        completed(
            b,
            Kind::CreateSession,
            Ok(Answer::Created(SessionId::new("next"))),
        )
    }),
    ("create: unavailable", |b| {
        completed(
            b,
            Kind::CreateSession,
            Err(failure(FailureKind::Unavailable)),
        )
    }),
    ("create: check critical", |b| {
        completed(
            b,
            Kind::CreateSession,
            Err(failure(FailureKind::CheckCritical)),
        );
    }),
    ("found", |b| {
        completed(
            b,
            Kind::FindSession,
            Ok(Answer::Found(Some(SessionId::new("next")))),
        )
    }),
    ("found, ours", |b| {
        completed(
            b,
            Kind::FindSession,
            Ok(Answer::Found(Some(SessionId::new("ours")))),
        )
    }),
    ("find: unavailable", |b| {
        completed(b, Kind::FindSession, Err(failure(FailureKind::Unavailable)))
    }),
    ("find: denied", |b| {
        completed(b, Kind::FindSession, Err(failure(FailureKind::Denied)))
    }),
    ("not found", |b| {
        completed(b, Kind::FindSession, Ok(Answer::Found(None)))
    }),
    ("acquired", |b| {
        completed(b, Kind::Acquire, Ok(Answer::Done))
    }),
    ("acquire: held", |b| {
        completed(b, Kind::Acquire, Err(failure(FailureKind::Held)))
    }),
    ("acquire: lock-delay", |b| {
        completed(b, Kind::Acquire, Err(failure(FailureKind::LockDelayed)))
    }),
    ("acquire: changed", |b| {
        completed(b, Kind::Acquire, Err(failure(FailureKind::Changed)))
    }),
    ("acquire: session gone", |b| {
        completed(b, Kind::Acquire, Err(failure(FailureKind::SessionGone)));
    }),
    ("acquire: unavailable", |b| {
        completed(b, Kind::Acquire, Err(failure(FailureKind::Unavailable)))
    }),
    ("marked", |b| {
        completed(b, Kind::MarkAbandoned, Ok(Answer::Done))
    }),
    ("released", |b| {
        completed(b, Kind::Release, Ok(Answer::Done))
    }),
    ("release: unavailable", |b| {
        completed(b, Kind::Release, Err(failure(FailureKind::Unavailable)))
    }),
    ("group: nobody is drained", |b| group(b, &[])),
    ("group: another is drained", |b| group(b, &["web2"])),
    ("group: this host is drained", |b| group(b, &["web1"])),
    ("group: unavailable", |b| {
        completed(b, Kind::WatchGroup, Err(failure(FailureKind::Unavailable)))
    }),
    ("group: denied", |b| {
        completed(b, Kind::WatchGroup, Err(failure(FailureKind::Denied)))
    }),
    ("destroyed", |b| {
        completed(b, Kind::DestroySession, Ok(Answer::Done))
    }),
    ("destroy: unavailable", |b| {
        completed(
            b,
            Kind::DestroySession,
            Err(failure(FailureKind::Unavailable)),
        )
    }),
];

fn phase(bench: &Bench) -> String {
    let held = match bench.machine.desired_vip_state().unwrap().target {
        VipTarget::Absent => "",
        VipTarget::Kept => " VIP kept",
        VipTarget::HeldUntil(_) => " VIP",
    };
    let status = bench.machine.status();
    match status.phase {
        Phase::Leading(_) => format!("Leading{held}"),
        Phase::Stopped(Outcome::NotALock(_)) => format!("Stopped(NotALock){held}"),
        Phase::Clearing
        | Phase::Adopting
        | Phase::Preflight
        | Phase::Joining
        | Phase::Standby
        | Phase::Resigning
        | Phase::Stopped(_) => format!("{:?}{held}", status.phase),
    }
}

/// Lists each distinct request once, with the number of times that it was sent.
fn counted(requests: &[String]) -> String {
    let mut calls: Vec<(&str, u32)> = Vec::new();
    for call in requests {
        match calls.iter_mut().find(|(known, _)| known == call) {
            Some((_, times)) => *times += 1,
            None => calls.push((call, 1)),
        }
    }
    let text = |(call, times): &(&str, u32)| match times {
        1 => (*call).to_owned(),
        _ => format!("{call} ({times} times)"),
    };
    calls.iter().map(text).collect::<Vec<_>>().join(", ")
}

#[test]
fn state_transition_table_matches_snapshot() {
    let mut table = String::new();
    for (state, make) in STATES {
        let bench = make();
        let calls: Vec<String> = bench
            .in_flight
            .iter()
            .map(|(_, call)| call.to_string())
            .collect();
        writeln!(table, "\n{state}: {} {calls:?}", phase(&bench)).unwrap();
        for (name, event) in EVENTS {
            let mut bench = make();
            let before = (phase(&bench), bench.in_flight.clone());
            event(&mut bench);
            let requests: Vec<String> = bench
                .in_flight
                .iter()
                .filter(|requests| !before.1.contains(requests))
                .map(|(_, call)| call.to_string())
                .collect();
            let after = phase(&bench);
            if before.0 != after || !requests.is_empty() {
                writeln!(table, "  {name:<24} -> {after:<28} {}", counted(&requests)).unwrap();
            }
        }
    }
    insta::assert_snapshot!(table);
}
