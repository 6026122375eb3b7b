//! Runs the election's random schedules on Consul, to test that two hosts never have the VIP at
//! once, and that each disabled rule is detected.
//!
//! `cargo lab simulate` runs more of the same schedules.

use std::ops::Range;
use std::time::Duration;

use vip_core::election::rules::Rule;
use vip_sim::StoreKind;
use vip_sim::fault::Fault;
use vip_sim::rules;
use vip_sim::schedule::{HostPlan, Schedule, TTL};
use vip_sim::sweep::sweep;
use vip_sim::world::RunOptions;

use crate::busy_kernel::assert_kernels_were_busy;
use crate::scenarios::has_own_test;
use crate::{assert_no_violation, assert_repeatable, assert_seen};

/// The seeds that are run on each store with all rules enabled. The search for a disabled rule
/// covers as many seeds.
pub(crate) const SLICE: Range<u64> = 0..12_000;

/// The events that these runs must include, each with its minimum count, for the result to be
/// meaningful.
const MUST_BE_SEEN: [(&str, u64); 40] = [
    ("leaderships", 20_000),
    ("failovers", 7_000),
    ("adoptions", 700),
    ("starts with a session to adopt", 2_000),
    ("starts after a leftover session", 1_000),
    ("clean stops", 1_500),
    ("unclean endings waited out", 15_000),
    ("acquires refused by lock-delay", 1_500),
    ("sessions ended by ttl", 500),
    ("addresses ended by the kernel", 1_700),
    ("late or doubled answers", 20_000),
    ("commands carried out late", 700),
    ("renewals by a deposed leader", 2_500),
    ("raft leader changes", 4_000),
    ("nodes found dead by gossip", 1_500),
    ("notes that were not kept", 180),
    ("candidates registered", 10_000),
    ("handovers", 2_000),
    ("handovers refused", 100),
    ("switchovers", 200),
    ("switchover requests dropped", 400),
    ("leaders drained", 400),
    ("liveness checks that ran out", 5_000),
    ("services that were forgotten", 500),
    ("deposes", 700),
    ("datagrams sent again", 700),
    ("takeovers from a dead or frozen daemon alone", 100),
    ("fences put back", 900),
    ("old holders that answered", 1_000),
    ("losses of all data", 500),
    ("members registered", 5_000),
    ("locks freed by a voter", 200),
    ("failovers forced", 15),
    ("locks taken from their holder", 500),
    ("locks taken from their holder for others", 40),
    ("deaths under a direct list", 50),
    ("pauses that must move nothing", 50),
    ("held locks that must move nothing", 50),
    ("reports of the watchdog", 70),
    ("lifetimes shortened without a fence", 1),
];

#[test]
fn random_schedules_cause_no_split_brain() {
    // Run 1,000 extra seeds, because `SLICE` alone has too few of the rarest ordinary faults.
    let tally = assert_no_violation(SLICE.start..SLICE.end + 1_000, RunOptions::default());
    assert_kernels_were_busy(&tally);
    assert!(tally.longest_recovery > TTL, "{:?}", tally.longest_recovery);
    for cause in [
        ("fence removed", "a lost question"),
        ("two stores", "a lost question"),
    ] {
        assert!(tally.excused.contains_key(&cause), "{:?}", tally.excused);
    }
    assert_seen(
        &tally,
        (&Fault::kinds(StoreKind::Consul), 400),
        &MUST_BE_SEEN,
    );
}

#[test]
fn at_least_a_quarter_of_random_simulations_use_the_default_timeouts_of_the_init_command() {
    let times = [2_000, 150, 4_000].map(|millis| Some(Duration::from_millis(millis)));
    let has_them = |host: &HostPlan| [host.direct, host.peer_interval, host.liveness_ttl] == times;
    for store in [StoreKind::Consul, StoreKind::Etcd] {
        let sites = SLICE.filter(|seed| Schedule::draw_on(store, *seed).hosts.iter().all(has_them));
        let count = sites.count();
        assert!(count >= SLICE.count() / 4, "{count} on {store:?}");
    }
}

/// A process with many groups reads their locks before the groups start.
#[test]
fn no_split_brain_occurs_when_locks_are_prefetched_at_startup() {
    let options = RunOptions {
        looks_ahead: true,
        ..RunOptions::default()
    };
    let tally = assert_no_violation(0..2_000, options);
    let proven = tally.count("locks that were proven abandoned before the group ran");
    assert!(proven >= 500, "{proven}");
}

/// Rules that only few schedules detect when they are disabled, each with the seed at which the
/// search starts. `cargo lab simulate --rules` prints the first failing schedule for each.
const NOTICED_LATE: [(Rule, u64); 19] = [
    (Rule::ReleaseAfterVipRemoved, 179),
    (Rule::CutOffHostNeverDeposes, 443),
    (Rule::RestoredStateIsWaitedOut, 256),
    (Rule::LeaseWithinUnlistedWait, 187),
    (Rule::TakeoverWaitsForIndex, 507),
    (Rule::AcquireChecksIndex, 15_441),
    (Rule::LongestLockDelayWaited, 498),
    (Rule::LivenessOutlastsKernel, 3_059),
    (Rule::HeartbeatTimeoutOutlastsKernel, 236),
    (Rule::EveryListApplies, 292),
    (Rule::UnlistedWaitsLonger, 208),
    (Rule::StaleConfirmationIsIgnored, 617),
    (Rule::ShortListFollowsList, 3_169),
    (Rule::VouchNeedsLiveLease, 379),
    (Rule::TakeoverNeedsFastList, 361),
    (Rule::SecretHasOneHost, 1_777),
    (Rule::UnhealthyLeaderStepsDown, 345),
    (Rule::StaleLeaderStepsDown, 481),
    (Rule::SilenceFollowsAnswer, 150),
];

#[test]
fn simulation_finds_violation_when_any_election_safety_rule_is_disabled() {
    let is_caught = |rule: &Rule| {
        let late = NOTICED_LATE.iter().find(|(late, _)| late == rule);
        let begin = late.map_or(SLICE.start, |(_, begin)| *begin);
        let options = RunOptions {
            broken: Some(*rule),
            ..RunOptions::default()
        };
        let failures = sweep(begin..begin + SLICE.end, options, 1).failures;
        !failures.is_empty()
    };
    let missed: Vec<Rule> = rules::election::ALL
        .into_iter()
        .filter(|rule| !has_own_test(*rule) && !is_caught(rule))
        .collect();
    assert_eq!(missed, []);
}

#[test]
fn same_seed_gives_identical_run() {
    assert_repeatable([1, 7, 4711], RunOptions::default());
}
