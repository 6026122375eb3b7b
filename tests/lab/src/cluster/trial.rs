//! Driver: runs a test on a new cluster, and reports its failure with the daemons' logs.
//!
//! A split brain always fails the test, whatever the test itself returns.
//!
//! If the test machine stalls for longer than the lease, a leader correctly loses its VIP. So a
//! test that fails during such a stall is retried on a new cluster, unless it had a split brain.
//! Stalls are detected by the lab's own observer, because the daemon also logs a pause when its
//! thread is merely blocked.

use std::any::Any;
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use super::{Cluster, SETTLE_LIMIT, Setup};
use crate::chain;
use crate::observer::Stalls;

/// The prefix of the output line that announces a retry of a test.
pub(crate) const AGAIN: &str = "runs again: ";

/// The maximum number of attempts per test.
const RUNS: usize = 3;

/// The error of a failed attempt, and whether the observers saw a machine stall or a split brain.
struct Failure {
    message: String,
    stall: Option<Duration>,
    has_kept_promise: bool,
}

impl Setup {
    /// Builds the cluster, waits for a steady state, and calls `test` with the leader's name.
    ///
    /// Also fails on a split brain that the test has not [provoked](Cluster::provoke_overlap). The
    /// error includes the end of every daemon's log, even after a failed assertion.
    pub fn run(
        &self,
        mut test: impl FnMut(&mut Cluster, &str) -> Result<(), Box<dyn Error>>,
    ) -> Result<(), String> {
        self.run_unsettled(|cluster| {
            cluster.skip_first_wait(SETTLE_LIMIT)?;
            let leader = cluster.settle(SETTLE_LIMIT)?;
            test(cluster, &leader)
        })
    }

    /// Like `run`, but does not wait for a leader. This is for tests that start the daemons
    /// themselves.
    pub fn run_unsettled(
        &self,
        mut test: impl FnMut(&mut Cluster) -> Result<(), Box<dyn Error>>,
    ) -> Result<(), String> {
        repeat_if_stalled(|| self.run_once(&mut test))
    }

    fn run_once(
        &self,
        test: impl FnOnce(&mut Cluster) -> Result<(), Box<dyn Error>>,
    ) -> Result<(), Failure> {
        let start = Instant::now();
        let mut cluster = self.start().map_err(|error| Failure::at_start(&error))?;
        let stalls = Stalls::watch().map_err(|error| Failure::at_start(&error))?;
        let result = catch_unwind(AssertUnwindSafe(|| test(&mut cluster)));
        let failed = match result {
            Ok(result) => result.err().map(|error| chain(error.as_ref())),
            Err(panic) => Some(message_of(panic.as_ref()).to_owned()),
        };
        let broken = cluster.check_promise(start..Instant::now()).err();
        let has_kept_promise = broken.is_none();
        let messages = Vec::from_iter(broken.map(|error| chain(&error)).into_iter().chain(failed));
        if messages.is_empty() {
            return Ok(());
        }
        Err(Failure {
            message: format!("{}\n{}", messages.join("\n"), cluster.logs()),
            stall: stalls.longest(),
            has_kept_promise,
        })
    }
}

impl Failure {
    fn at_start(error: &dyn Error) -> Self {
        Self {
            message: chain(error),
            stall: None,
            has_kept_promise: true,
        }
    }
}

#[expect(clippy::print_stderr, reason = "no test is repeated in silence")]
fn repeat_if_stalled(mut run: impl FnMut() -> Result<(), Failure>) -> Result<(), String> {
    let mut runs_left = RUNS;
    while let Err(failure) = run() {
        runs_left -= 1;
        let Some(stall) = failure.stall else {
            return Err(failure.message);
        };
        let stall = format!("the machine stood still for {} ms", stall.as_millis());
        if runs_left == 0 || !failure.has_kept_promise {
            return Err(format!("{}\n{stall}", failure.message));
        }
        eprintln!("\n{AGAIN}{stall}, and the test failed: {}", failure.message);
    }
    Ok(())
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let literal = || panic.downcast_ref::<&str>().copied();
    formatted.or_else(literal).unwrap_or("the test panicked")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(stall: Option<u64>, has_kept_promise: bool) -> Failure {
        Failure {
            message: "it moved".to_owned(),
            stall: stall.map(Duration::from_millis),
            has_kept_promise,
        }
    }

    /// Simulates a test that fails with each of `failures` and then passes. Returns the final
    /// result and the number of attempts.
    fn result_after(failures: impl IntoIterator<Item = Failure>) -> (Result<(), String>, usize) {
        let (mut failures, mut runs) = (failures.into_iter(), 0);
        let result = repeat_if_stalled(|| {
            runs += 1;
            failures.next().map_or(Ok(()), Err)
        });
        (result, runs)
    }

    #[test]
    fn failed_test_is_retried_only_if_the_test_machine_froze_during_the_run() {
        let (stalled, plain) = (|| failure(Some(450), true), || failure(None, true));
        assert_eq!(result_after([]), (Ok(()), 1));
        assert_eq!(result_after([stalled(), stalled()]), (Ok(()), 3));
        assert_eq!(result_after([plain()]), (Err("it moved".to_owned()), 1));
        assert_eq!(
            result_after([stalled(), plain()]),
            (Err("it moved".to_owned()), 2)
        );
    }

    #[test]
    fn failed_test_is_retried_a_limited_number_of_times_and_never_after_split_brain() {
        let failed = Err("it moved\nthe machine stood still for 450 ms".to_owned());
        assert_eq!(
            result_after([failure(Some(450), false)]),
            (failed.clone(), 1)
        );
        let always = std::iter::repeat_with(|| failure(Some(450), true));
        assert_eq!(result_after(always), (failed, RUNS));
    }
}
