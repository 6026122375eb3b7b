//! The assertion, shared by all sweeps, that no schedule violates an invariant.

use std::ops::Range;

use vip_sim::shrink::shrink;
use vip_sim::simulation::Simulation;
use vip_sim::sweep::{Failed, sweep};
use vip_sim::tally::Tally;

/// Runs the schedules of `seeds`, and returns their statistics. If any fail, panics with each
/// violation, its minimised schedule, and the command that replays it.
pub(crate) fn assert_no_violation<S: Simulation>(seeds: Range<u64>, simulation: S) -> Tally {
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
