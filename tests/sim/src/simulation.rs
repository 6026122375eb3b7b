//! Pure: the interface shared by all kinds of simulation, so that the same code can run, minimise
//! and replay their schedules.

use std::fmt::Display;
use std::time::Duration;

use vip_core::election::rules::Rule;
use vip_store::access::StoreKind;

use crate::rules::ModelRule;
use crate::tally::Tally;
use crate::trace::{Trace, Who};

/// A kind of simulation, with its options.
pub trait Simulation: Copy + Sync {
    /// The hosts, and the faults that hit them.
    type Schedule: Display;
    /// A violated invariant.
    type Violation: Display + Send;

    /// Draws the schedule of a seed, and leaves out the faults with these numbers.
    fn schedule(self, seed: u64, without: &[usize]) -> Self::Schedule;

    /// Returns how many faults a schedule has.
    fn faults(schedule: &Self::Schedule) -> usize;

    /// Returns the name of a violation's kind.
    fn kind(violation: &Self::Violation) -> &'static str;

    /// Runs a schedule to its end or to the first violation.
    fn run(self, schedule: &Self::Schedule, trace: Trace) -> Ended<Self::Violation>;

    /// Returns the election rule that is deliberately disabled, if any.
    fn broken(self) -> Option<Rule> {
        None
    }

    /// Returns the rule that is deliberately disabled in the model of the daemon, if any.
    fn broken_in_model(self) -> Option<ModelRule> {
        None
    }

    /// Returns the simulated store. The default suits simulations that do not distinguish Consul
    /// from etcd.
    fn store(self) -> StoreKind {
        StoreKind::default()
    }

    /// Returns the flag with which `cargo lab simulate` runs this simulation, if it needs one.
    fn flag(self) -> Option<&'static str>;

    /// Runs the whole schedule of a seed.
    fn run_seed(self, seed: u64, trace: Trace) -> Ended<Self::Violation> {
        self.run(&self.schedule(seed, &[]), trace)
    }

    /// Returns the command that runs this seed again and prints its trace.
    fn replay(self, seed: u64, without: &[usize]) -> String {
        let mut words = vec!["cargo lab simulate".to_owned()];
        words.extend(self.flag().map(str::to_owned));
        if self.store() != StoreKind::default() {
            words.push(format!("--store {}", self.store().name()));
        }
        words.push(format!("--seed {seed}"));
        if !without.is_empty() {
            let numbers: Vec<String> = without.iter().map(usize::to_string).collect();
            words.push(format!("--without {}", numbers.join(",")));
        }
        words.extend(self.broken().map(|rule| format!("--break {rule:?}")));
        words.extend(self.broken_in_model().map(|rule| format!("--break {rule}")));
        words.push("--trace".to_owned());
        words.join(" ")
    }
}

/// The result of a simulation.
#[derive(Debug)]
pub struct Ended<V> {
    /// The first violation of an invariant, and when it happened.
    pub violation: Option<(Duration, V)>,
    /// Counts of what happened.
    pub tally: Tally,
    /// The lines of the trace; empty unless tracing was enabled.
    pub trace: Vec<String>,
}

impl<V: Display> Ended<V> {
    /// Returns the result of a simulation that has ended at `now`.
    pub(crate) fn new(
        now: Duration,
        violation: Option<(Duration, V)>,
        tally: Tally,
        mut trace: Trace,
    ) -> Self {
        if let Some((at, violation)) = &violation {
            trace.log(*at, Who::Fate, || format!("VIOLATION: {violation}"));
        }
        Self {
            violation,
            tally: Tally {
                schedules: 1,
                simulated: now,
                ..tally
            },
            trace: trace.into_lines(),
        }
    }
}
