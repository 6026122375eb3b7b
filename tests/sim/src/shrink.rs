//! Pure: reduces a failing schedule to the faults that it needs to fail.

use crate::simulation::Simulation;
use crate::trace::Trace;

/// A minimised failing schedule.
pub struct Shrunk<S: Simulation> {
    /// The schedule, with only the faults that it needs to fail.
    pub schedule: S::Schedule,
    /// The faults that were left out, by their numbers in the whole schedule.
    pub without: Vec<usize>,
    /// The violation that the reduced schedule still causes.
    pub violation: S::Violation,
}

/// Leaves out one fault after another as long as the schedule of this seed still fails with a
/// violation of the same kind. Returns `None` if the schedule does not fail at all.
pub fn shrink<S: Simulation>(seed: u64, simulation: S) -> Option<Shrunk<S>> {
    let mut shrunk = fails(seed, simulation, Vec::new())?;
    let faults = S::faults(&shrunk.schedule);
    // Removing one fault can make another unnecessary, so each round retries all remaining faults.
    loop {
        let mut kept = (0..faults)
            .rev()
            .filter(|index| !shrunk.without.contains(index));
        let smaller = kept.find_map(|fault| {
            let mut without = [shrunk.without.as_slice(), &[fault]].concat();
            without.sort_unstable();
            fails(seed, simulation, without)
                .filter(|smaller| S::kind(&smaller.violation) == S::kind(&shrunk.violation))
        });
        match smaller {
            Some(smaller) => shrunk = smaller,
            None => return Some(shrunk),
        }
    }
}

fn fails<S: Simulation>(seed: u64, simulation: S, without: Vec<usize>) -> Option<Shrunk<S>> {
    let schedule = simulation.schedule(seed, &without);
    let (_, violation) = simulation.run(&schedule, Trace::default()).violation?;
    Some(Shrunk {
        schedule,
        without,
        violation,
    })
}

#[cfg(test)]
mod tests {
    use vip_core::election::rules::Rule;

    use super::*;
    use crate::schedule::Schedule;
    use crate::world::RunOptions;

    #[test]
    fn removing_any_fault_from_a_minimised_schedule_makes_the_violation_disappear() {
        let options = RunOptions::breaking(Rule::LeaseWithinLockDelay);
        let (whole, shrunk) = (0..)
            .find_map(|seed| Some((Schedule::draw(seed), shrink(seed, options)?)))
            .unwrap();
        let (left, out) = (shrunk.schedule.faults.len(), shrunk.without.len());
        assert_eq!(left + out, whole.faults.len());
        for place in 0..left {
            let ended = options.run(&shrunk.schedule.without(&[place]), Trace::default());
            let seen = ended.violation.map(|(_, violation)| violation.kind());
            assert_ne!(seen, Some(shrunk.violation.kind()));
        }
    }
}
