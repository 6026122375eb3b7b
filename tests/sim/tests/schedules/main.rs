//! Tests that run thousands of simulated schedules. They need nothing but time on the processor.
#![expect(
    clippy::unwrap_used,
    reason = "in a test, what must be there is unwrapped"
)]

use std::io::Write;
use std::ops::Range;

use vip_sim::shrink::shrink;
use vip_sim::simulation::Simulation;
use vip_sim::sweep::{Failed, sweep};
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;

mod busy_kernel;
mod etcd;
mod follow;
mod inputs;
mod neighbours;
mod reboots;
mod regressions;
mod scenarios;
mod sharing;
mod simulation;
mod slow_store;

/// The kinds of fault that few schedules have.
const RARE_FAULTS: [&str; 12] = [
    "address on a stranger",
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
];

/// Runs the schedules of these seeds, and returns their counts. For each one that fails, it shows the
/// violation, the smallest schedule that still causes it, and the command that runs it again.
fn assert_no_violation<S: Simulation>(seeds: Range<u64>, simulation: S) -> Tally {
    let swept = sweep(seeds.clone(), simulation, 3);
    let shown = |failed: &Failed<S::Violation>| {
        let shrunk = shrink(failed.seed, simulation).unwrap();
        let line = simulation.replay(failed.seed, &shrunk.without);
        format!("{}\n{}{line}", shrunk.violation, shrunk.schedule)
    };
    let shown: Vec<String> = swept.failures.iter().map(shown).collect();
    assert!(shown.is_empty(), "{}", shown.join("\n"));
    assert_eq!(swept.tally.schedules, seeds.end - seeds.start);
    swept.tally
}

fn assert_repeatable(seeds: [u64; 3], simulation: impl Simulation) {
    for seed in seeds {
        let play = || simulation.run_seed(seed, Trace::kept());
        let (first, second) = (play(), play());
        assert!(first.trace.len() > 100, "{} lines", first.trace.len());
        assert_eq!(first.trace, second.trace);
        assert_eq!(first.tally, second.tally);
    }
}

/// Prints the counts, and checks that each thing has happened at least so often. Otherwise, schedules
/// without a violation would mean nothing.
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
