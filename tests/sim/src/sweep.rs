//! Driver: runs many simulations, on all cores.

use std::num::NonZero;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use crate::simulation::{Ended, Simulation};
use crate::tally::Tally;
use crate::trace::Trace;

/// The number of seeds that a worker thread takes at a time.
const BATCH: u64 = 16;

/// The result of many simulations.
#[derive(Debug)]
pub struct Swept<V> {
    /// The summed statistics of all simulations.
    pub tally: Tally,
    /// The failures, in the order of their seeds.
    pub failures: Vec<Failed<V>>,
}

/// A seed whose simulation violates an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failed<V> {
    /// The seed, with which the simulation can be run again.
    pub seed: u64,
    /// When the violation happened.
    pub at: Duration,
    /// The violation.
    pub violation: V,
}

/// Runs the schedules of `seeds` in parallel, and stops early once one thread has seen `max_failures`
/// failures. The lowest failing seed is the same in every run.
pub fn sweep<S: Simulation>(
    seeds: Range<u64>,
    simulation: S,
    max_failures: usize,
) -> Swept<S::Violation> {
    let next = AtomicU64::new(seeds.start);
    let enough = AtomicBool::new(false);
    let none = || Swept {
        tally: Tally::default(),
        failures: Vec::new(),
    };
    let worker = || {
        let mut swept = none();
        while !enough.load(Ordering::Relaxed) {
            let first = next.fetch_add(BATCH, Ordering::Relaxed);
            if first >= seeds.end {
                break;
            }
            for seed in first..(first + BATCH).min(seeds.end) {
                let Ended {
                    tally, violation, ..
                } = simulation.run_seed(seed, Trace::default());
                swept.tally.add(&tally);
                if let Some((at, violation)) = violation {
                    swept.failures.push(Failed {
                        seed,
                        at,
                        violation,
                    });
                    if swept.failures.len() >= max_failures {
                        enough.store(true, Ordering::Relaxed);
                    }
                }
            }
        }
        swept
    };
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let mut all = none();
    thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(worker)).collect();
        for worker in workers {
            // A simulation that panics ends the whole sweep.
            match worker.join() {
                Ok(swept) => {
                    all.tally.add(&swept.tally);
                    all.failures.extend(swept.failures);
                }
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
    });
    all.failures.sort_by_key(|failed| failed.seed);
    all
}
