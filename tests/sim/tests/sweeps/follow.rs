//! Runs Patroni mode against a model of Patroni, to test that two hosts never have a lease at once,
//! and that each disabled rule is detected.
//!
//! `cargo lab simulate --follow` runs more schedules.

use vip_core::follow::Rule;
use vip_sim::follow::{Fault, RunOptions};
use vip_sim::rules;
use vip_sim::sweep::sweep;

use crate::busy_kernel::assert_kernels_were_busy;
use crate::{assert_no_violation, assert_repeatable, assert_seen};

#[test]
fn patroni_mode_never_has_overlapping_leases() {
    let tally = assert_no_violation(0..2_500, RunOptions::default());
    assert_kernels_were_busy(&tally);
    let others = [
        ("leases after a wait", 1_500),
        ("leases handed over", 1_500),
        ("leases inherited", 30),
        ("leases begun without a key", 10),
        ("short leases", 10_000),
        ("ordinary bad days", 100),
        ("leases prolonged by the members' word", 1_000),
        ("addresses ended by the kernel", 200),
    ];
    assert_seen(&tally, (&Fault::ALL.map(|(_, name)| name), 200), &others);
}

/// Rules that only few schedules detect when they are disabled, each with the seed at which the
/// search starts. `cargo lab simulate --follow --rules` prints the first failing schedule for each.
const NOTICED_LATE: [(Rule, u64); 7] = [
    (Rule::WaitEndsWithLaterConfirmation, 2_100),
    (Rule::WaitNeedsOwnPatroni, 10_000),
    (Rule::WaitHasNoGap, 900),
    (Rule::StartIsAnAnnouncement, 1_000),
    (Rule::IdleAfterVipRemoved, 1_900),
    (Rule::IdleCountsUntilEcho, 6_900),
    (Rule::NoKeyNeedsEveryFollower, 11_000),
];

#[test]
fn simulation_finds_violation_when_any_patroni_mode_safety_rule_is_disabled() {
    let is_missed = |rule: &Rule| {
        let begin = NOTICED_LATE
            .iter()
            .find(|entry| entry.0 == *rule)
            .map_or(0, |entry| entry.1);
        let broken = Some(*rule);
        sweep(
            begin..begin + 5_000,
            RunOptions {
                broken,
                ..RunOptions::default()
            },
            1,
        )
        .failures
        .is_empty()
    };
    // Other rules mask this one in the simulation, so the core's unit test
    // `late_handover_reply_does_not_lengthen_the_new_leaders_lease` covers it instead.
    let rules = rules::follower::ALL
        .into_iter()
        .filter(|rule| *rule != Rule::HandoverCountsFromEarlierConfirmation);
    assert_eq!(Vec::from_iter(rules.filter(is_missed)), []);
}

#[test]
fn same_seed_gives_identical_run() {
    assert_repeatable([1, 7, 4711], RunOptions::default());
}
