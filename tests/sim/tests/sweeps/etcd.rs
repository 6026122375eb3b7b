//! Runs the election's random schedules on etcd, to test that two hosts never have the VIP at once,
//! and that each disabled rule is detected.
//!
//! `cargo lab simulate --store etcd` runs more of them.

use vip_core::election::rules::Rule;
use vip_sim::StoreKind;
use vip_sim::fault::Fault;
use vip_sim::rules;
use vip_sim::simulation::Simulation;
use vip_sim::trace::Trace;
use vip_sim::world::{self, why_never_noticed};

use crate::busy_kernel::assert_kernels_were_busy;
use crate::scenarios::has_own_test;
use crate::simulation::SLICE;
use crate::{assert_no_violation, assert_repeatable, assert_seen};

const STORE: StoreKind = StoreKind::Etcd;

fn one(broken: Option<Rule>) -> world::RunOptions {
    world::RunOptions {
        store: STORE,
        broken,
        ..world::RunOptions::default()
    }
}

fn several(broken: Option<Rule>) -> world::RunOptions {
    world::RunOptions {
        has_several_groups: true,
        ..one(broken)
    }
}

#[test]
fn random_schedules_cause_no_split_brain() {
    let tally = assert_no_violation(SLICE, one(None));
    assert_kernels_were_busy(&tally);
    let others = [
        ("leaderships", 24_000),
        ("adoptions", 800),
        ("handovers", 4_000),
        ("deposes", 800),
        ("locks taken from their holder", 640),
        ("locks taken again by their leader", 800),
        ("unclean endings waited out", 20_000),
        ("sessions ended by ttl", 6_400),
        ("commands carried out late", 800),
        ("raft leader changes", 5_600),
        ("renewals by a deposed leader", 8_000),
        ("live leases revoked after a stall", 400),
        ("writes refused for lack of space", 3_200),
        ("restores from a snapshot", 800),
        ("indexes that came a second time", 8),
        ("losses of all data", 480),
        ("answers of another cluster", 8_000),
        ("old holders that answered", 1_600),
        ("takeovers from a dead or frozen daemon alone", 160),
    ];
    assert_seen(&tally, (&Fault::kinds(STORE), 240), &others);
}

#[test]
fn reading_lock_state_early_during_startup_causes_no_split_brain() {
    let options = world::RunOptions {
        looks_ahead: true,
        ..one(None)
    };
    let tally = assert_no_violation(0..200, options);
    let proven = tally.count("locks that were proven abandoned before the group ran");
    assert!(proven >= 30, "{proven}");
}

#[test]
fn groups_sharing_sessions_and_requests_violate_no_invariant() {
    let tally = assert_no_violation(0..250, several(None));
    let others = [
        ("leaderships", 1_200),
        ("handovers", 200),
        ("sessions left with a proof", 150),
        ("changes of several groups", 500),
    ];
    assert_seen(&tally, (&crate::sharing::FAULTS, 30), &others);
}

/// Rules that only few schedules detect when they are disabled, each with the seed at which the
/// search starts. `cargo lab simulate --store etcd --rules` prints the first failing schedule for
/// each.
const NOTICED_LATE: [(Rule, u64); 11] = [
    (Rule::ReleaseAfterVipRemoved, 179),
    (Rule::CutOffHostNeverDeposes, 443),
    (Rule::RestoredStateIsWaitedOut, 256),
    (Rule::LeaseWithinUnlistedWait, 187),
    (Rule::TakeoverWaitsForIndex, 507),
    (Rule::HeartbeatTimeoutOutlastsKernel, 420),
    (Rule::StaleConfirmationIsIgnored, 89),
    (Rule::ShortListFollowsList, 433),
    (Rule::VouchNeedsLiveLease, 699),
    (Rule::SecretHasOneHost, 593),
    (Rule::UnhealthyLeaderStepsDown, 1_179),
];

fn is_caught(simulation: impl Simulation) -> bool {
    let is_broken = |(rule, _): &&(Rule, u64)| Some(*rule) == simulation.broken();
    let begin = NOTICED_LATE
        .iter()
        .find(is_broken)
        .map_or(0, |entry| entry.1);
    let fails = |seed| simulation.run_seed(seed, Trace::default()).violation;
    (begin..begin + 10_000).find_map(fails).is_some()
}

#[test]
fn simulation_on_etcd_finds_violation_when_any_safety_rule_is_disabled() {
    let applies = |rule: &Rule| why_never_noticed(STORE, *rule).is_none() && !has_own_test(*rule);
    let of_one = rules::election::ALL.into_iter().filter(applies);
    let of_several = rules::election::SHARED.into_iter();
    let missed: Vec<Rule> = of_one
        .filter(|rule| !is_caught(one(Some(*rule))))
        .chain(of_several.filter(|rule| !is_caught(several(Some(*rule)))))
        .collect();
    assert_eq!(missed, []);
}

#[test]
fn same_seed_gives_identical_run() {
    assert_repeatable([1, 7, 4711], one(None));
    assert_repeatable([1, 7, 47], several(None));
}
