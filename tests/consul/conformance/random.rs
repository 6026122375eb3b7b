//! Applies the same random operations to two implementations of Consul, which must return the same
//! results.
//!
//! No time passes during a sequence: each lock-delay is either zero or longer than the whole run.
//! Each implementation assigns its own session IDs and raft indexes, so sessions are compared by
//! creation order, and indexes only by their relative order.

mod step;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Range;

use fastrand::Rng;
use step::{Side, Step};
use vip_core::election::call::FailureKind;

use super::interface::Consul;
use super::model::Model;
use super::real::Real;

/// The seeds that every run uses.
pub(crate) const SEEDS: Range<u64> = 0..100;

/// How many operations a sequence has.
const STEPS: usize = 40;

/// The environment variable that restricts the test to a single seed.
const SEED: &str = "CONFORMANCE_SEED";

pub(crate) async fn operations() {
    let given = std::env::var(SEED).ok().map(|seed| seed.parse().unwrap());
    let seeds = given.map_or(SEEDS, |seed: u64| seed..seed + 1);
    let mut real = Real::start();
    let mut refusals = BTreeSet::new();
    for seed in seeds {
        match compare(&mut Model::new(), &mut real, seed).await {
            Ok(met) => refusals.extend(met),
            Err(difference) => panic!(
                "the model and the real consul differ\n{difference}\n\
                 again: {SEED}={seed} cargo test --test consul conformance::random_operations"
            ),
        }
    }
    // Check that the sequences produced every kind of error; one that never occurred has not been
    // compared.
    let met: Vec<&str> = refusals.iter().map(String::as_str).collect();
    let all = [
        FailureKind::Changed,
        FailureKind::CheckCritical,
        FailureKind::CheckMissing,
        FailureKind::Held,
        FailureKind::LockDelayed,
        FailureKind::SessionGone,
    ];
    if given.is_none() {
        assert_eq!(met, all.map(|kind| format!("{kind:?}")));
    }
}

/// Runs the random sequence for `seed` on both `a` and `b`, and returns the kinds of error that
/// occurred.
///
/// # Errors
///
/// Returns the sequence up to the first difference, and both results.
pub(crate) async fn compare<A: Consul, B: Consul>(
    a: &mut A,
    b: &mut B,
    seed: u64,
) -> Result<BTreeSet<String>, String> {
    let mut draw = Rng::with_seed(seed);
    let mut refusals = BTreeSet::new();
    let (mut a, mut b) = (Side::new(a, seed), Side::new(b, seed));
    let mut steps: Vec<Step> = Vec::new();
    while steps.len() < STEPS {
        let step = Step::draw(steps.len(), &mut draw);
        let (one, other) = (a.take(&step).await, b.take(&step).await);
        steps.push(step);
        if one != other {
            let mut difference = String::new();
            for (number, step) in steps.iter().enumerate() {
                let _ = writeln!(difference, "{number:3} {step:?}");
            }
            let _ = write!(difference, "one:   {one:?}\nother: {other:?}");
            return Err(difference);
        }
        refusals.extend(one.refusal().map(|kind| format!("{kind:?}")));
    }
    Ok(refusals)
}
