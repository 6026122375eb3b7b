//! Applier: runs one test in its own process, and so in its own sandbox.

use std::io::{self, Read};
use std::process::{Command, Stdio};
use std::sync::RwLock;
use std::time::Instant;

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;

use super::{ALONE, instead, output};
use crate::cluster::AGAIN;
use crate::netns::before_exec;

/// A lock on the machine's CPUs. Tests of the kind [`ALONE`] take it exclusively, and all others
/// share it.
static MACHINE: RwLock<()> = RwLock::new(());

/// Returns a trial that starts this binary again, for this `trial` only, and prints how long it ran.
#[expect(clippy::print_stderr, reason = "the harness prints no times")]
pub(super) fn trial(trial: &Trial) -> Trial {
    let (name, is_alone) = (trial.name().to_owned(), trial.kind() == ALONE);
    instead(trial, move || {
        let _whole = is_alone.then(|| MACHINE.write());
        let _share = (!is_alone).then(|| MACHINE.read());
        let start = Instant::now();
        let result = run(&name);
        // Print the line in one write, so that the harness's output cannot interleave with it.
        let line = format!("took {:.1} s: {name}\n", start.elapsed().as_secs_f64());
        eprint!("{line}");
        result
    })
}

#[expect(clippy::print_stderr, reason = "no test is repeated in silence")]
fn run(name: &str) -> Result<(), Failed> {
    // Both streams share one pipe, so that the output stays in order.
    let (mut output, end) = io::pipe()?;
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args([name, "--exact", "--include-ignored", "--color=never"])
        .stdin(Stdio::null())
        .stdout(end.try_clone()?)
        .stderr(end);
    // The kernel sends this signal when the thread that started the process ends. That thread runs
    // this test: it lives until the test is over, or until this whole process dies.
    before_exec(&mut command, || {
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL).map_err(io::Error::from)
    });
    let mut process = command.spawn()?;
    drop(command);
    let mut printed = Vec::new();
    // The read ends when all processes in the test's sandbox have exited.
    output.read_to_end(&mut printed)?;
    let status = process.wait()?;
    let printed = String::from_utf8_lossy(&printed);
    if status.success() && output::passed(&printed) {
        for line in printed.lines().filter(|line| line.starts_with(AGAIN)) {
            eprintln!("{name} {line}");
        }
        return Ok(());
    }
    Err(match output::of_failed(name, &printed) {
        Some(said) => said.into(),
        None => format!("{printed}\nits process ended with {status}, and without a verdict").into(),
    })
}
