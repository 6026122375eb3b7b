//! Tests of what makes a takeover fast: candidates, handovers, health and the liveness check.

use std::net::{Ipv4Addr, SocketAddr};

use super::*;
use crate::election::candidate::{AddressesId, Candidate, GroupRead, Request, Secret};
use crate::election::pacing::Pacing;

pub(super) fn options() -> Options {
    Options {
        candidates: true,
        ..Options::default()
    }
}

pub(super) fn candidate(value: &str, priority: i32) -> Candidate {
    Candidate {
        value: value.to_owned(),
        session: SessionId::new(format!("of {value}")),
        priority,
        lock_delay: D,
        contact: Some(Contact {
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 8547)),
            secret: Secret([0; 32]),
        }),
        machine: None,
        addresses: None,
    }
}

pub(super) fn ours() -> Candidate {
    Candidate {
        session: SessionId::new("ours"),
        ..candidate("web1", 0)
    }
}

pub(super) fn others() -> Vec<Candidate> {
    vec![ours(), candidate("web2", 0), candidate("web3", 5)]
}

/// Advances time for a leader, while the store confirms its lock at each read.
pub(super) fn confirmed_for(bench: &mut Bench, millis: u64) {
    for _ in 0..millis / 10 {
        bench.advance(ms(10));
        if bench.has_request(Kind::Read) {
            bench.answer_read(held(9, "ours"));
        }
    }
}

pub(super) fn successor(bench: &Bench) -> Option<String> {
    bench.in_flight.iter().find_map(|(_, call)| {
        if let Call::Change(Change::HandOver { successor, .. }) = call {
            Some(successor.value.clone())
        } else {
            None
        }
    })
}

#[test]
fn host_is_candidate_only_while_healthy() {
    let mut bench = Bench::with(options(), vec![]);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    assert!(bench.machine.status().candidate);
    bench.step(Event::Health(Health::Bad("disk full".into())));
    bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
    assert!(!bench.machine.status().candidate);
    bench.step(Event::Health(Health::Good));
    assert!(bench.has_request(Kind::RegisterCandidate));
}

#[test]
fn deleted_candidate_entry_is_rewritten() {
    let mut bench = Bench::with(options(), vec![]);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench.advance(ms(200));
    bench.answer_group(8, vec![ours()], None);
    assert!(!bench.has_request(Kind::RegisterCandidate));
    bench.answer_group(9, vec![candidate("web2", 0)], None);
    bench.advance(ms(100));
    assert!(bench.has_request(Kind::RegisterCandidate));
}

#[test]
fn host_can_lead_without_permission_to_register_as_candidate_in_store() {
    let mut bench = Bench::with(options(), vec![]);
    bench.answer(Kind::RegisterCandidate, Err(failure(FailureKind::Denied)));
    let lost = bench.machine.status().lost;
    assert!(lost.contains_key(&Feature::Candidates), "{lost:?}");
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(7))));
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    bench.on();
    bench.step(Event::Stop);
    bench.off();
    assert!(bench.has_request(Kind::Release));
    bench.advance(T);
    assert!(!bench.has_request(Kind::RegisterCandidate));
}

#[test]
fn host_backs_off_if_its_candidate_registration_never_shows_up_in_store() {
    let mut bench = Bench::with(options(), vec![]);
    let mut writes = 0;
    for index in 10..1000 {
        bench.advance(ms(20));
        if bench.has_request(Kind::RegisterCandidate) {
            bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
            writes += 1;
        }
        if bench.has_request(Kind::WatchGroup) {
            bench.answer_group(index, vec![candidate("web2", 0)], None);
        }
    }
    assert!(writes < 20, "{writes} in 20 s");
}

#[test]
fn host_reports_group_size_limit_and_registers_once_another_host_leaves() {
    let mut bench = Bench::with(options(), vec![]);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    let many = |number| -> Vec<_> {
        let names = (0..number).map(|number| format!("web{number:03}"));
        names.map(|name| candidate(&name, 0)).collect()
    };
    bench.advance(ms(200));
    bench.answer_group(10, many(GroupRead::MAX_CANDIDATES), None);
    bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
    for index in 11..100 {
        bench.advance(ms(200));
        bench.answer_group(index, many(GroupRead::MAX_CANDIDATES), None);
        assert!(!bench.has_request(Kind::RegisterCandidate), "{index}");
    }
    let status = bench.machine.status();
    let why = status
        .problem
        .map(|problem| problem.message)
        .unwrap_or_default();
    assert!(
        !status.candidate && why.contains("maximum of 256 hosts"),
        "{why}"
    );

    bench.advance(ms(200));
    bench.answer_group(100, many(GroupRead::MAX_CANDIDATES - 1), None);
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    let status = bench.machine.status();
    assert!(status.candidate && status.problem.is_none(), "{status:?}");
}

#[test]
fn read_from_lagging_server_removes_no_candidates() {
    let mut bench = Bench::leading(options(), others());
    bench.answer_group(3, vec![], None);
    bench.step(Event::Stop);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
}

#[test]
fn stopping_leader_removes_vip_before_handing_lock_to_best_standby() {
    let mut bench = Bench::leading(options(), others());
    bench.step(Event::Stop);
    assert_eq!(successor(&bench), None);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
    bench.answer(Kind::HandOver, Ok(Answer::Done));
    assert_eq!(bench.machine.status().handed_to.as_deref(), Some("web3"));
    assert!(!bench.has_request(Kind::Release));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    assert_eq!(
        bench.machine.status().phase,
        Phase::Stopped(Outcome::Stopped)
    );
}

#[test]
fn leader_falls_back_to_releasing_lock_when_store_rejects_handover() {
    for kind in [
        FailureKind::Changed,
        FailureKind::SessionGone,
        FailureKind::Denied,
    ] {
        let mut bench = Bench::leading(options(), others());
        bench.step(Event::Stop);
        bench.off();
        bench.answer(Kind::HandOver, Err(failure(kind)));
        assert!(bench.has_request(Kind::Release), "{kind:?}");
    }
    let mut bench = Bench::leading(options(), others());
    bench.step(Event::Stop);
    bench.off();
    bench.answer(Kind::HandOver, Err(failure(FailureKind::Unavailable)));
    assert!(!bench.has_request(Kind::Release) && bench.has_request(Kind::DestroySession));
}

#[test]
fn unhealthy_leader_hands_over_and_does_not_reacquire() {
    let mut bench = Bench::leading(options(), others());
    bench.step(Event::Health(Health::Bad("no answer".into())));
    bench.off();
    bench.answer(Kind::HandOver, Ok(Answer::Done));
    assert_eq!(
        bench.machine.status().step_down_reason,
        Some(StepDownReason::Unhealthy("no answer".into()))
    );
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("next"))),
    );
    bench.answer_read(released(20));
    bench.answer_group(21, vec![], None);
    bench.advance(Duration::from_secs(60));
    assert!(!bench.has_request(Kind::Acquire), "not fit to lead");
    bench.step(Event::Health(Health::Good));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn unknown_health_prevents_election_and_does_not_depose_current_leader() {
    let unknown = Options {
        health: Health::Unknown,
        ..options()
    };
    let mut bench = Bench::with(unknown, vec![]);
    bench.answer(Kind::Watch, Ok(Answer::Lock(released(7))));
    assert!(!bench.has_request(Kind::Acquire) && !bench.has_request(Kind::RegisterCandidate));
    bench.step(Event::Health(Health::Good));
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    bench.on();
    bench.step(Event::Health(Health::Unknown));
    assert!(bench.leads());
}

#[test]
fn standby_confirms_a_handed_over_lock_with_one_read_before_leading() {
    let mut bench = Bench::with(options(), vec![]);
    bench.advance(ms(50));
    bench.answer(Kind::Watch, Ok(Answer::Lock(held(9, "ours"))));
    assert!(!bench.leads(), "a watch is no proof");
    bench.answer_read(held(9, "ours"));
    assert!(bench.leads());
}

#[test]
fn leader_ignores_switchover_request_that_is_invalid_or_predates_its_election() {
    let request = |index, to: Option<&str>| {
        Some(Request {
            index,
            to: to.map(str::to_owned),
        })
    };
    let mut bench = Bench::leading(options(), others());
    bench.advance(ms(400));
    bench.answer_read(held(30, "ours"));
    bench.answer_group(32, others(), request(29, Some("web2")));
    bench.advance(ms(100));
    assert!(
        !bench.has_request(Kind::DropSwitchover),
        "the handover to us may have deleted it"
    );
    bench.advance(ms(900));
    assert!(bench.leads(), "it was not asked of us");
    bench.answer(Kind::DropSwitchover, Ok(Answer::Done));
    bench.answer_group(34, others(), request(33, Some("web9")));
    assert!(bench.leads());
    let refused = bench.machine.status().refused_request;
    assert_eq!(refused.as_deref(), Some("web9 is not a standby"));
    bench.answer(Kind::DropSwitchover, Ok(Answer::Done));
    bench.answer_group(36, others(), request(35, Some("web2")));
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
    assert!(
        bench.in_flight.iter().any(|(_, call)| matches!(
            call,
            Call::Change(Change::HandOver {
                requested: true,
                ..
            })
        )),
        "it is deleted with it"
    );
}

#[test]
fn switchover_waits_for_concurrency_permit() {
    let mut bench = Bench::paced_with(Pacing::SEVERAL, options(), others()).elected();
    bench.advance(ms(400));
    bench.answer_read(held(30, "ours"));
    let (index, to) = (35, Some("web2".to_owned()));
    bench.answer_group(36, others(), Some(Request { index, to }));
    assert!(bench.machine.wants_permit() && bench.leads());
    assert!(!bench.has_request(Kind::DropSwitchover));
    let (at, _) = bench.machine.deadline().unwrap();
    assert!(at > bench.now, "it would look again and again");
    bench.step(Event::Permit);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web2"));
}

#[test]
fn better_candidate_preempts_only_if_enabled_and_after_delay() {
    let patient = Bench::leading(options(), others());
    assert_ne!(
        patient.machine.deadline().map(|(_, why)| why),
        Some(DeadlineReason::Preempt)
    );
    let preempting = Options {
        preempt_after: Some(ms(300)),
        ..options()
    };
    let mut bench = Bench::leading(preempting.clone(), others());
    confirmed_for(&mut bench, 990);
    assert!(bench.leads(), "the better one may be gone already");
    bench.advance(ms(20));
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));

    // Two candidates have been available for long enough. The one with the higher priority gets the
    // lock.
    let mut three = others();
    three.insert(0, candidate("web4", 3));
    let mut bench = Bench::leading(preempting, three);
    confirmed_for(&mut bench, 1010);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
}

/// A new leader with `--preempt` may still see the candidate entry of the better host that has just
/// stopped.
#[test]
fn new_leader_does_not_hand_back_to_host_that_just_stopped() {
    let preempting = Options {
        preempt_after: Some(ms(300)),
        ..options()
    };
    let mut bench = Bench::leading(preempting, others());
    confirmed_for(&mut bench, 900);
    bench.answer_group(12, vec![ours(), candidate("web2", 0)], None);
    confirmed_for(&mut bench, 5000);
    assert!(bench.leads());
}

/// If the longest-running candidate got the lock, a rolling restart would move the VIP at every
/// restart.
#[test]
fn leader_breaks_priority_tie_by_handing_over_to_most_recently_joined_standby() {
    let mut hosts = vec![ours(), candidate("web2", 0), candidate("web3", 0)];
    let mut bench = Bench::leading(options(), hosts.clone());
    bench.advance(ms(100));
    hosts.push(candidate("web4", 0));
    bench.answer_group(12, hosts, None);
    bench.step(Event::Stop);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web4"));
}

/// Returns the successor after web3 has become a candidate once with each of `sessions`, each time
/// after being absent for `away` milliseconds. web2 has been a candidate throughout.
fn successor_after(sessions: &[&str], away: u64) -> Option<String> {
    let settled = vec![ours(), candidate("web2", 0)];
    let mut bench = Bench::leading(options(), settled.clone());
    for (index, session) in (12..).step_by(2).zip(sessions) {
        let again = Candidate {
            session: SessionId::new(*session),
            ..candidate("web3", 0)
        };
        confirmed_for(&mut bench, 1100);
        bench.answer_group(index, settled.clone(), None);
        confirmed_for(&mut bench, away);
        bench.answer_group(index + 1, [settled.clone(), vec![again]].concat(), None);
    }
    bench.step(Event::Stop);
    bench.off();
    successor(&bench)
}

#[test]
fn stable_host_is_preferred_to_flapping_host_as_successor() {
    let restarted = successor_after(&["a", "b", "c"], 1100);
    assert_eq!(restarted.as_deref(), Some("web2"));
    let briefly_ill = successor_after(&["a", "a", "a"], 300);
    assert_eq!(briefly_ill.as_deref(), Some("web2"));
}

#[test]
fn host_restarted_once_is_not_considered_flapping() {
    assert_eq!(successor_after(&["a", "b"], 1100).as_deref(), Some("web3"));
}

#[test]
fn quick_session_changes_do_not_stop_a_standby_from_becoming_next_leader() {
    let successor = successor_after(&["a", "b", "c", "d"], 300);
    assert_eq!(successor.as_deref(), Some("web3"));
}

#[test]
fn higher_priority_candidates_acquire_abandoned_lock_first() {
    let acquires_after = |candidates| {
        let mut bench = Bench::with(options(), candidates);
        bench.answer(Kind::Watch, Ok(Answer::Lock(abandoned(8))));
        bench.answer_read(abandoned(8));
        let since = bench.now;
        while !bench.has_request(Kind::Acquire) {
            bench.advance(ms(1));
        }
        bench.now.since(since)
    };
    let without_the_dead = vec![ours(), candidate("web3", 5)];
    let (first, second) = (acquires_after(vec![]), acquires_after(without_the_dead));
    assert!(
        first >= D && second >= first + ms(20),
        "{first:?} {second:?}"
    );
    assert!(second <= first + ms(50), "{second:?}");
}

#[test]
fn liveness_check_is_refreshed_only_after_session_renewal_succeeds() {
    let alive = Options {
        liveness_ttl: Some(D),
        ..options()
    };
    let mut bench = Bench::with(alive.clone(), vec![]);
    bench.advance(ms(1001));
    assert!(
        !bench.has_request(Kind::PassLivenessCheck),
        "no renewal was answered"
    );
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    bench.answer(Kind::PassLivenessCheck, Ok(Answer::Done));
    bench.advance(ms(1100));
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    bench.answer(
        Kind::PassLivenessCheck,
        Err(failure(FailureKind::CheckMissing)),
    );
    bench.advance(ms(1100));
    bench.answer(Kind::RenewSession, Ok(Answer::Done));
    bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));

    let mut leader = Bench::leading(alive, vec![]);
    leader.advance(ms(400));
    leader.answer_read(held(9, "ours"));
    leader.answer(
        Call::RegisterLivenessCheck { leads: true },
        Ok(Answer::Done),
    );
    leader.step(Event::Stop);
    leader.off();
    leader.answer(Kind::Release, Ok(Answer::Done));
    leader.answer(Kind::DestroySession, Ok(Answer::Done));
    leader.answer(Kind::DeregisterLivenessCheck, Ok(Answer::Done));
    assert_eq!(
        leader.machine.status().phase,
        Phase::Stopped(Outcome::Stopped)
    );
}

#[test]
fn liveness_check_is_registered_again_after_store_outage_during_step_down() {
    let alive = Options {
        liveness_ttl: Some(D),
        ..options()
    };
    let mut bench = Bench::leading(alive, vec![]);
    bench.blocked();
    bench.off();
    bench.lose(Kind::RegisterLivenessCheck);
    bench.answer(Kind::Release, Err(failure(FailureKind::Unavailable)));
    bench.answer(Kind::DestroySession, Err(failure(FailureKind::Unavailable)));
    bench.advance(ms(1_000));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
    assert!(bench.has_request(Kind::RegisterLivenessCheck));
    assert!(!bench.has_request(Kind::CreateSession));
}

#[test]
fn session_is_created_without_liveness_check_if_registering_the_check_is_denied() {
    let mut bench = Bench::of(Params {
        options: Options {
            liveness_ttl: Some(D),
            ..options()
        },
        ..params(LeaseParams::managed(D, T))
    });
    bench.off();
    bench.answer_read(held(5, "theirs"));
    bench.answer(
        Kind::RegisterLivenessCheck,
        Err(failure(FailureKind::Denied)),
    );
    assert!(bench.has_request(Call::CreateSession {
        name: "vip-elector key-0".into(),
        liveness: false
    }));
}

/// Aligned instants let the process batch the reads of many groups.
#[test]
fn groups_align_their_lock_checks_to_the_same_instants() {
    let many = Pacing {
        confirm_slots: 4,
        ..Pacing::SEVERAL
    };
    let interval = LeaseParams::managed(D, T).confirm_interval();
    for late in [0, 7, 61, 139] {
        let mut bench = Bench::paced_with(many.clone(), options(), vec![]);
        bench.advance(ms(late));
        bench.answer(Kind::Watch, Ok(Answer::Lock(released(7))));
        bench.answer(Kind::Acquire, Ok(Answer::Done));
        bench.on();
        let mut confirmed_at = bench.now;
        for _ in 0..3 {
            let requested_at = bench.now;
            while !bench.has_request(Kind::Read) {
                bench.advance(ms(1));
                assert!(
                    bench.now.since(requested_at) <= interval + ms(1),
                    "later than it may be"
                );
            }
            assert!(bench.now.since(confirmed_at) >= interval / 2);
            confirmed_at = bench.now;
            let past = bench.now.since_boot().as_nanos() % (interval / 4).as_nanos();
            assert!(past < 1_000_000, "{past} ns beside it");
            bench.answer_read(held(9, "ours"));
        }
    }
}

/// All hosts may stop their groups at once, for example because they all reload a changed
/// configuration.
#[test]
fn stopping_candidate_gives_up_lock_handed_to_it() {
    let mut bench = Bench::with(options(), others());
    bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
    bench.step(Event::Stop);
    assert!(!bench.has_request(Kind::DestroySession));
    bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
    bench.answer_read(held(9, "ours"));
    bench.answer(Kind::HandOver, Err(failure(FailureKind::Changed)));
    bench.answer(Kind::Release, Ok(Answer::Done));
    bench.answer(Kind::DestroySession, Ok(Answer::Done));
}

#[test]
fn host_that_does_not_hold_lock_destroys_its_session_on_shutdown_and_releases_nothing() {
    for read in [
        Ok(Answer::Lock(held(9, "theirs"))),
        Err(failure(FailureKind::Unavailable)),
    ] {
        let mut bench = Bench::with(options(), others());
        bench.answer(Kind::RegisterCandidate, Ok(Answer::Done));
        bench.step(Event::Stop);
        bench.answer(Kind::UnregisterCandidate, Ok(Answer::Done));
        bench.answer(Kind::Read, read);
        assert!(!bench.has_request(Kind::Release) && !bench.has_request(Kind::HandOver));
        bench.answer(Kind::DestroySession, Ok(Answer::Done));
    }
}

#[test]
fn shutdown_deregisters_liveness_check_even_if_no_session_was_created() {
    let outcomes = [
        (FailureKind::CheckCritical, Ok(Answer::Done)),
        (
            FailureKind::CheckCritical,
            Err(failure(FailureKind::Unavailable)),
        ),
        // The missing check may be the operator's health check, so our liveness check may still
        // exist.
        (FailureKind::CheckMissing, Ok(Answer::Done)),
    ];
    for (refused, answer) in outcomes {
        let mut bench = Bench::of(Params {
            options: Options {
                liveness_ttl: Some(D),
                ..options()
            },
            ..params(LeaseParams::managed(D, T))
        });
        bench.off();
        bench.answer_read(held(5, "theirs"));
        bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));
        bench.answer(Kind::CreateSession, Err(failure(refused)));
        bench.step(Event::Stop);
        bench.answer(Kind::DeregisterLivenessCheck, answer);
        assert_eq!(
            bench.machine.status().phase,
            Phase::Stopped(Outcome::Stopped)
        );
    }
}

/// An operator has mistyped the VIP in one host's config file.
#[test]
fn host_with_different_vips_gets_no_handover() {
    let ours = Some(AddressesId(1));
    let with = |value, addresses| Candidate {
        addresses,
        ..candidate(value, 9)
    };
    let all = vec![
        super::takeover::ours(),
        with("web2", Some(AddressesId(2))),
        Candidate {
            priority: 0,
            ..with("web3", ours)
        },
    ];
    let options = Options {
        addresses: ours,
        ..options()
    };
    let mut bench = Bench::leading(options, all.clone());
    confirmed_for(&mut bench, 1_000);
    let request = Request {
        index: 35,
        to: Some("web2".to_owned()),
    };
    bench.answer_group(36, all, Some(request));
    let refused = bench.machine.status().refused_request;
    assert_eq!(
        refused.as_deref(),
        Some("web2 has different VIPs configured for this group")
    );
    bench.step(Event::Stop);
    bench.off();
    assert_eq!(successor(&bench).as_deref(), Some("web3"));
}
