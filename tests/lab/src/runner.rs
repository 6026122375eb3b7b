//! Driver: the `main` function of test binaries whose tests run in a [`sandbox`].
//!
//! These tests spend most of their time waiting, so a few run at once. Each of them has its own
//! process, and so its own sandbox: this binary, started for that one test. cargo-nextest runs the
//! tests in the same way.

mod list;
mod output;
mod subprocess;

use std::panic::Location;
use std::path::PathBuf;
use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};

use crate::parts::Part;
use crate::{chain, sandbox};

/// How many sandboxes run at once if neither `--test-threads` nor the environment variable sets a
/// number. A test uses about a quarter of a core, and depends on real time, so two cores must not be full.
const AT_ONCE: usize = 4;

/// The libtest-mimic "kind" of a test that needs most of two cores, and must therefore run alone.
pub const ALONE: &str = "alone";

/// The environment variable that sets how many sandboxes run at once.
const VARIABLE: &str = "VIP_LAB_SANDBOXES";

/// The environment variable with the absolute path of a [`list`] of tests. If it is set, no other test runs.
const LIST: &str = "VIP_LAB_LIST";

/// Runs `trials` in sandboxes: a few at once, each in its own.
///
/// With `--test-threads=1`, with `--nocapture` or for a single test, they run sequentially in this
/// process's sandbox. A test's output is shown if it fails, or immediately with `--nocapture`.
///
/// The third-party programs in `parts` are downloaded first, because the sandbox has no network. If
/// one is unavailable, or the kernel forbids namespaces, every selected test fails with a message
/// that explains what to do.
///
/// This must be the first call in `main`. The caller's file determines the suite's name in a test
/// list.
#[track_caller]
pub fn main(parts: &[Part], trials: Vec<Trial>) -> ExitCode {
    run(parts, trials, || {})
}

/// Like `main`, but with the `Nice=-10` of the packaged units, if permitted. Otherwise a concurrent
/// build can stall the store for longer than a lease.
///
/// Do not use this for tests with systemd: its services run in their own sessions at normal
/// priority, and the tests would starve them.
#[track_caller]
pub fn main_with_priority(parts: &[Part], trials: Vec<Trial>) -> ExitCode {
    run(parts, trials, take_priority_of_units)
}

#[track_caller]
#[expect(clippy::print_stderr, reason = "the harness has not begun yet")]
fn run(parts: &[Part], trials: Vec<Trial>, in_sandbox: fn()) -> ExitCode {
    let suite = list::suite(Location::caller().file());
    let mut trials = match listed(suite, trials) {
        Ok(trials) => trials,
        Err(sentence) => {
            eprintln!("error: {sentence}");
            return ExitCode::FAILURE;
        }
    };
    // Run the exclusive tests first. Later, each would keep all other sandboxes idle until the
    // slowest running test had finished.
    trials.sort_by_key(|trial| trial.kind() != ALONE);
    let mut arguments = Arguments::from_args();
    let selected = trials
        .iter()
        .filter(|trial| !arguments.is_filtered_out(trial) && !arguments.is_ignored(trial))
        .count();
    if arguments.list || selected == 0 {
        return libtest_mimic::run(&arguments, trials).exit_code();
    }
    let prepared = at_once(&arguments, selected).and_then(|at_once| {
        prepare(parts, at_once)?;
        Ok(at_once)
    });
    arguments.test_threads = Some(*prepared.as_ref().unwrap_or(&1));
    let trials = match prepared {
        Ok(1) => {
            in_sandbox();
            trials
        }
        Ok(_) => {
            // Print the suite's name, because Cargo prints the same path for `tests/netns` and
            // `netlink/tests/netns`.
            eprintln!("suite {suite}");
            trials.iter().map(subprocess::trial).collect()
        }
        Err(sentence) => trials
            .iter()
            .map(|trial| instead(trial, failing(&sentence)))
            .collect(),
    };
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn listed(suite: &str, trials: Vec<Trial>) -> Result<Vec<Trial>, String> {
    let Some(path) = std::env::var_os(LIST).map(PathBuf::from) else {
        return Ok(trials);
    };
    let file = path.display();
    let text = std::fs::read_to_string(&path).map_err(|error| {
        format!("cannot read the list of tests {file}: {error}; give {LIST} an absolute path, or unset it")
    })?;
    list::select(&text, suite, trials).map_err(|problems| {
        let problems = problems.join("\n  ");
        format!("cannot run what {file} lists below [{suite}]:\n  {problems}")
    })
}

fn at_once(arguments: &Arguments, selected: usize) -> Result<usize, String> {
    if arguments.nocapture || selected == 1 {
        return Ok(1);
    }
    let wanted = match (arguments.test_threads, std::env::var(VARIABLE)) {
        (Some(threads), _) => return Ok(threads.max(1)),
        (None, Ok(wanted)) => wanted,
        (None, Err(_)) => return Ok(AT_ONCE),
    };
    match wanted.parse() {
        Ok(number @ 1..) => Ok(number),
        Ok(0) | Err(_) => Err(format!(
            "{VARIABLE} is {wanted:?}, and must be a number of at least 1; correct or unset it"
        )),
    }
}

fn prepare(parts: &[Part], at_once: usize) -> Result<(), String> {
    for part in parts {
        match part.path() {
            // Continue without a rarely needed program. Each test that needs it fails with the same
            // error.
            Err(_) if part.is_of_few() => {}
            found => {
                found.map_err(|error| chain(&error))?;
            }
        }
    }
    if at_once == 1 {
        sandbox::enter().map_err(|error| chain(&error))?;
    }
    Ok(())
}

/// Gives this thread, and all that it starts, the `Nice=-10` of the shipped units. Call it inside the sandbox.
#[expect(unsafe_code, reason = "nix has no setpriority")]
pub fn take_priority_of_units() {
    // SAFETY: the call takes only numbers; 0 is the calling thread.
    let _ = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, -10) };
    // A kernel with autogroups compares sessions before threads (sched(7)). The sandbox has a session of its own.
    let _ = std::fs::write("/proc/self/autogroup", "-10");
}

/// Returns a trial with the same name and settings that runs another function.
fn instead(trial: &Trial, test: impl FnOnce() -> Result<(), Failed> + Send + 'static) -> Trial {
    Trial::test(trial.name(), test)
        .with_kind(trial.kind())
        .with_ignored_flag(trial.has_ignored_flag())
}

fn failing(sentence: &str) -> impl FnOnce() -> Result<(), Failed> + Send + 'static {
    let sentence = sentence.to_owned();
    move || Err(Failed::from(sentence))
}
