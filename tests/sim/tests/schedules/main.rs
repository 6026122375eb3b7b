//! Tests that run thousands of simulated schedules. They need nothing but time on the processor.
#![expect(
    clippy::unwrap_used,
    reason = "in a test, what must be there is unwrapped"
)]

use std::io::Write;

use vip_sim::tally::Tally;

mod sharing;
mod simulation;

/// Prints the counts, and checks that each thing has happened at least so often. Otherwise, schedules
/// without a violation would mean nothing.
fn assert_seen(tally: &Tally, faults: (&[&str], u64), others: &[(&str, u64)]) {
    // To stderr directly, because the test runner hides the output of a test that passes.
    let _ = writeln!(std::io::stderr(), "\n{tally}");
    let (kinds, at_least) = faults;
    for kind in kinds {
        let count = tally.faults.get(kind).copied().unwrap_or_default();
        assert!(count >= at_least, "{kind}: {count}");
    }
    for (what, at_least) in others {
        let count = tally.count(what);
        assert!(count >= *at_least, "{what}: {count}");
    }
}
