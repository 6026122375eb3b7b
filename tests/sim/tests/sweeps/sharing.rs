//! Tests with several groups in each process: the invariants hold for each group although the
//! groups share sessions and requests, and each disabled rule about that sharing is detected.
//!
//! `cargo lab simulate --many` runs more of the same schedules.

use std::ops::Range;

use vip_core::election::rules::Rule;
use vip_sim::rules;
use vip_sim::sweep::sweep;
use vip_sim::world::RunOptions;

use crate::busy_kernel::assert_kernels_were_busy;
use crate::{assert_no_violation, assert_repeatable, assert_seen};

/// The seeds that are run with all rules enabled, and with each rule disabled.
const SLICE: Range<u64> = 0..1_500;

/// The events that these runs must include, each with its minimum count, for the result to be
/// meaningful.
const MUST_BE_SEEN: [(&str, u64); 13] = [
    ("leaderships", 8_000),
    ("handovers", 900),
    ("locks taken from their holder", 50),
    ("members registered", 200),
    ("starts with a session to adopt", 1_500),
    ("starts after a leftover session", 100),
    ("sessions left with a proof", 1_000),
    ("reads of several groups", 50_000),
    ("changes of several groups", 2_000),
    ("restores from a snapshot", 100),
    ("sessions ended by ttl", 200),
    ("late or doubled answers", 20_000),
    ("acquires refused by lock-delay", 2_000),
];

/// The kinds of fault that the multi-group schedules must include, on either store.
pub(crate) const FAULTS: [&str; 17] = [
    "kill",
    "freeze",
    "clean stop",
    "group stopped",
    "host unfit",
    "host drained",
    "switchover request",
    "session destroyed",
    "daemon cut from agent",
    "store silent",
    "bad weather",
    "runtime directory broken",
    "store restored",
    "raft leader change",
    "freeze raft leader",
    "host crash",
    "port cut",
];

fn several() -> RunOptions {
    RunOptions {
        has_several_groups: true,
        ..RunOptions::default()
    }
}

#[test]
fn groups_sharing_sessions_and_requests_violate_no_invariant() {
    let tally = assert_no_violation(SLICE, several());
    assert_kernels_were_busy(&tally);
    assert_seen(&tally, (&FAULTS, 200), &MUST_BE_SEEN);
    // Check that sessions really are shared: there must be fewer sessions than groups.
    let (groups, sessions) = (
        tally.count("in the end: groups"),
        tally.count("in the end: sessions"),
    );
    assert!(sessions * 3 < groups * 2, "{sessions} of {groups}");
}

/// `cargo lab simulate --many --rules` prints the first failing schedule for each rule.
#[test]
fn simulation_finds_violation_when_any_multi_group_safety_rule_is_disabled() {
    let is_caught = |rule: &Rule| {
        let broken = Some(*rule);
        let swept = sweep(
            SLICE,
            RunOptions {
                broken,
                ..several()
            },
            1,
        );
        !swept.failures.is_empty()
    };
    let missed: Vec<Rule> = rules::election::SHARED
        .into_iter()
        .filter(|rule| !is_caught(rule))
        .collect();
    assert_eq!(missed, []);
}

#[test]
fn same_seed_gives_identical_run_with_several_groups() {
    assert_repeatable([1, 7, 47], several());
}
