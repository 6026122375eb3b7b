//! Tests that run thousands of simulated schedules. They take minutes of CPU time, so
//! `cargo test-real` runs them and plain `cargo test` does not.
#![expect(
    clippy::unwrap_used,
    reason = "in a test, what must be there is unwrapped"
)]

use std::io::Write;

use vip_sim::simulation::Simulation;
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;

use crate::violations::assert_no_violation;

mod busy_kernel;
mod etcd;
mod follow;
mod neighbours;
mod reboots;
mod scenarios;
mod sharing;
mod simulation;
mod sites;
mod slow_store;
#[path = "../schedules/violations.rs"]
mod violations;

/// The kinds of fault that few schedules have.
const RARE_FAULTS: [&str; 16] = [
    "address edited",
    "address given away",
    "address on a stranger",
    "address retired",
    "foreign address",
    "host moved",
    "keys copied",
    "nftables held",
    "preferred check fails",
    "reboot",
    "restart",
    "restored as a new cluster",
    "second address taken",
    "slow store",
    "store silent",
    "whole network out",
];

fn assert_repeatable(seeds: [u64; 3], simulation: impl Simulation) {
    for seed in seeds {
        let play = || simulation.run_seed(seed, Trace::kept());
        let (first, second) = (play(), play());
        assert!(first.trace.len() > 100, "{} lines", first.trace.len());
        assert_eq!(first.trace, second.trace);
        assert_eq!(first.tally, second.tally);
    }
}

/// Prints the statistics, and asserts that each listed fault and event occurred at least the given
/// number of times. Otherwise, the absence of violations would prove nothing.
fn assert_seen(tally: &Tally, faults: (&[&str], u64), others: &[(&str, u64)]) {
    // To stderr directly, because the test runner hides the output of a test that passes.
    let _ = writeln!(std::io::stderr(), "\n{tally}");
    let (kinds, at_least) = faults;
    for kind in kinds {
        let count = tally.faults.get(kind).copied().unwrap_or_default();
        let share = if RARE_FAULTS.contains(kind) { 10 } else { 1 };
        assert!(count >= at_least / share, "{kind}: {count}");
    }
    for (what, at_least) in others {
        let count = tally.count(what);
        assert!(count >= *at_least, "{what}: {count}");
    }
}
