use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::FailureKind;
use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::session::SessionId;
use vip_core::election::status::{Holder, Occupant, PauseStatus, StepDownReason, StoreProblem};
use vip_core::election::target::Blocker;
use vip_core::election::time::Timestamp;
use vip_core::vip::announce::Announcing;

use super::*;
use crate::config::Vip;

const OWN: &str = "web1";

fn status(phase: Phase) -> Status {
    Status {
        phase,
        session: Some(SessionId::new("ours")),
        health: Health::Good,
        ..Status::default()
    }
}

fn leading() -> Status {
    let (three, ten) = (Duration::from_secs(3), Duration::from_secs(10));
    let lease = Lease::new(LeaseParams::managed(three, ten), Timestamp::from_boot(ten));
    status(Phase::Leading(lease))
}

fn standby(leader: Option<&str>) -> Status {
    let holder = leader.map(|value| Holder {
        session: SessionId::new("theirs"),
        value: value.to_owned(),
    });
    Status {
        holder,
        ..status(Phase::Standby)
    }
}

fn store_problem(doing: StoreOperation) -> Status {
    let store_problem = StoreProblem {
        operation: doing,
        kind: FailureKind::Unavailable,
        message: "no answer".to_owned(),
        causes: Vec::new(),
    };
    Status {
        problem: Some(store_problem),
        ..standby(None)
    }
}

/// Formats a state as one line.
fn reported(state: Option<HookState>) -> String {
    let Some(HookState {
        role,
        reason,
        term,
        leader,
    }) = state
    else {
        return "nothing".to_owned();
    };
    let term = term.map_or("-".to_owned(), |term| term.to_string());
    let leader = leader.unwrap_or("-".to_owned());
    format!("{} term={term} leader={leader}: {reason}", role.name())
}

#[test]
fn leader_hook_waits_until_term_is_known_and_vip_is_added() {
    let mut follower = Follower::default();
    let after =
        |follower: &mut Follower, term, held| reported(follower.take(OWN, &leading(), term, held));
    assert_eq!(after(&mut follower, None, Some(true)), "nothing");
    assert_eq!(after(&mut follower, Some(7), Some(false)), "nothing");
    let leads = "leader term=7 leader=web1: this host holds the lock";
    assert_eq!(after(&mut follower, Some(7), Some(true)), leads);
    // The state stays the same while an externally removed VIP is added again.
    assert_eq!(after(&mut follower, Some(7), Some(false)), leads);
    // The lock was lost and won again in between.
    assert_eq!(after(&mut follower, None, Some(false)), leads);
    let again = "leader term=9 leader=web1: this host holds the lock";
    assert_eq!(after(&mut follower, Some(9), Some(true)), again);
    assert_eq!(after(&mut Follower::default(), Some(7), None), leads);
}

#[test]
fn unhealthy_leader_runs_no_leader_hook_unless_group_is_paused() {
    let mut status = leading();
    status.health = Health::Bad("down".into());
    let mut follower = Follower::default();
    assert_eq!(follower.take(OWN, &status, Some(7), Some(true)), None);
    status.pause = Some(PauseStatus {
        index: 3,
        reserved_for: Some(OWN.into()),
        bars_this_host: false,
        excuses_health: true,
    });
    let state = follower.take(OWN, &status, Some(7), Some(true));
    assert_eq!(state.map(|state| state.role), Some(HookKind::Leader));
}

#[test]
fn former_leader_still_passes_its_last_election_term_to_hooks() {
    let mut follower = Follower::default();
    follower.take(OWN, &leading(), Some(7), None);
    let after = reported(follower.take(OWN, &standby(Some("web2")), None, None));
    assert_eq!(
        after,
        "standby term=7 leader=web2: this host is no longer the leader"
    );
    let after = reported(follower.take(OWN, &standby(Some("web3")), None, None));
    assert_eq!(after, "standby term=7 leader=web3: web3 is the leader");
}

#[test]
fn daemon_status_determines_the_role_and_reason_passed_to_hooks() {
    let blocked = Status {
        blocker: Some(Blocker::InterfaceDown),
        ..standby(Some("web2"))
    };
    let unwell = Status {
        health: Health::Bad("it broke".into()),
        ..standby(Some("web2"))
    };
    let lost = Status {
        step_down_reason: Some(StepDownReason::Stopping),
        ..status(Phase::Resigning)
    };
    let no_lock = Status {
        not_a_lock: Some(Arc::default()),
        ..standby(None)
    };
    let end = status(Phase::Stopped(Outcome::NotALock(Arc::default())));
    let rows = [
        (None, status(Phase::Joining), "nothing"),
        (None, standby(None), "nothing"),
        (
            None,
            standby(Some("web2")),
            "standby term=- leader=web2: web2 is the leader",
        ),
        (
            None,
            store_problem(StoreOperation::Reading),
            "fault term=- leader=-: no answer",
        ),
        (
            None,
            store_problem(StoreOperation::Joining),
            "fault term=- leader=-: no answer",
        ),
        (None, store_problem(StoreOperation::Living), "nothing"),
        (
            None,
            blocked,
            "fault term=- leader=web2: this host cannot hold the VIP: the interface is down or has no carrier",
        ),
        (
            None,
            unwell.clone(),
            "fault term=- leader=web2: this host is not healthy: it broke",
        ),
        (
            None,
            no_lock,
            "fault term=- leader=-: the trigger key is no longer a lock",
        ),
        (
            None,
            end,
            "fault term=- leader=-: the trigger key is not a lock",
        ),
        (
            Some(HookKind::Leader),
            lost,
            "standby term=- leader=-: stopping",
        ),
        // A leader that becomes unhealthy is reported as a standby first, not as a fault.
        (
            Some(HookKind::Leader),
            unwell,
            "standby term=- leader=web2: this host is no longer the leader",
        ),
        (
            Some(HookKind::Fault),
            standby(None),
            "standby term=- leader=-: the fault has cleared",
        ),
        (
            Some(HookKind::Standby),
            standby(None),
            "standby term=- leader=before: before",
        ),
    ];
    for (before, status, expected) in rows {
        let state = before.map(|role| state(role, 1, "before"));
        let state = state.map(|state| HookState {
            term: None,
            ..state
        });
        let mut follower = Follower {
            state,
            ..Follower::default()
        };
        assert_eq!(
            reported(follower.take(OWN, &status, None, Some(false))),
            expected,
            "after {before:?}: {status:?}"
        );
    }
}

fn state(role: HookKind, term: u64, leader: &str) -> HookState {
    HookState {
        role,
        reason: "before".to_owned(),
        term: Some(term),
        leader: Some(leader.to_owned()),
    }
}

#[test]
fn role_transition_determines_which_hook_runs_next() {
    let (leader, standby, fault) = (HookKind::Leader, HookKind::Standby, HookKind::Fault);
    let rows = [
        (None, (fault, 1, "a"), Some(fault)),
        (Some((leader, 1, "a")), (leader, 1, "a"), None),
        // A new term also reports standby first, to end the previous leadership.
        (Some((leader, 1, "a")), (leader, 2, "a"), Some(standby)),
        (Some((leader, 1, "a")), (standby, 2, "b"), Some(standby)),
        // A leader never goes straight to fault, because `on-standby` must undo `on-leader`.
        (Some((leader, 1, "a")), (fault, 1, "a"), Some(standby)),
        (Some((standby, 1, "a")), (fault, 1, "a"), Some(fault)),
        (Some((standby, 1, "a")), (standby, 2, "a"), None),
        (Some((standby, 1, "a")), (standby, 2, "b"), Some(standby)),
        (Some((standby, 1, "a")), (leader, 2, "a"), Some(leader)),
        (Some((fault, 1, "a")), (fault, 2, "b"), None),
        (Some((fault, 1, "a")), (standby, 2, "b"), Some(standby)),
        (Some((fault, 1, "a")), (leader, 2, "b"), Some(leader)),
    ];
    for (reported, newest, expected) in rows {
        let of = |(role, term, leader)| state(role, term, leader);
        let next = next(reported.map(of).as_ref(), of(newest));
        assert_eq!(
            next.map(|next| next.role),
            expected,
            "{newest:?} after {reported:?}"
        );
    }
}

fn snapshot() -> Snapshot {
    let about = crate::status::snapshot::About {
        group: "key".to_owned(),
        is_witness: false,
        value: OWN.to_owned(),
        priority: 0,
        lease_params: LeaseParams::companion(Duration::from_secs(1), Duration::from_secs(10)),
        vips: Vec::new(),
        address_counters: std::sync::Arc::default(),
        hooks: std::sync::Arc::default(),
        obstacles: crate::status::takeover::Obstacles::default(),
    };
    Snapshot::new(about, std::time::UNIX_EPOCH, Timestamp::ZERO)
}

#[test]
fn leader_and_standby_hooks_are_suppressed_while_vip_added_by_another_program_is_present() {
    let address = [192, 0, 2, 7].into();
    let overtaken = Status {
        occupant: Some(Occupant {
            address,
            mac: [2; 6],
        }),
        ..standby(None)
    };
    let faulty = || store_problem(StoreOperation::Reading);
    for (end, role) in [
        (leading(), HookKind::Leader),
        (standby(Some("web2")), HookKind::Standby),
        (overtaken, HookKind::Standby),
        (faulty(), HookKind::Fault),
    ] {
        let (mut group, mut follower) = (snapshot(), Follower::default());
        group.about.vips.push(Vip {
            address,
            prefix: 24,
            interface: "eth0".to_owned(),
            label: None,
            announcing: Announcing::of(address),
        });
        for (is_foreign, status, expected) in [
            (false, faulty(), Some(HookKind::Fault)),
            (true, faulty(), None),
            (true, standby(Some("web2")), None),
            (true, status(Phase::Stopped(Outcome::Stopped)), None),
            (false, standby(None), None),
            (false, faulty(), Some(HookKind::Fault)),
            (false, standby(None), None),
            (false, end, Some(role)),
        ] {
            group.held = matches!(status.phase, Phase::Leading(_));
            group.term = group.held.then_some(7);
            (group.has_foreign_address, group.status) = (is_foreign, status);
            let role = follower.follow(&group).map(|state| state.role);
            assert_eq!(role, expected, "{is_foreign} {:?}", group.status);
        }
    }
}

#[test]
fn failed_group_is_reported_as_fault() {
    let (mut group, at) = (snapshot(), std::time::UNIX_EPOCH);
    let mut follower = Follower::default();
    assert_eq!(follower.follow(&group), None);
    group.fail("the kernel is gone".to_owned(), at);
    let failed = follower.follow(&group).unwrap();
    assert_eq!(
        (failed.role, failed.reason.as_str()),
        (HookKind::Fault, "the kernel is gone")
    );
    let led = HookState {
        role: HookKind::Leader,
        term: Some(7),
        ..failed.clone()
    };
    let reported = next(Some(&led), failed).unwrap();
    assert_eq!(
        reported.role,
        HookKind::Standby,
        "what was begun is ended first"
    );
}
