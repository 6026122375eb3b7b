//! Applier: runs a program that must be installed on this machine.

use std::io;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, bail, ensure};

/// Runs `command` to its end, and returns its output. If the program is missing, the error says
/// which package provides it.
pub fn run(command: &mut Command, comes_with: &str) -> anyhow::Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = output(command, &name, comes_with)?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} failed: {}", printed.trim());
    String::from_utf8(output.stdout).with_context(|| format!("the output of {name} is not UTF-8"))
}

/// Runs `command` to its end like [`run`], and shows what it writes to standard error meanwhile.
pub fn watch(command: &mut Command, comes_with: &str) -> anyhow::Result<()> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = output(command.stderr(Stdio::inherit()), &name, comes_with)?;
    ensure!(
        output.status.success(),
        "{name} failed; see its output above"
    );
    Ok(())
}

fn output(command: &mut Command, name: &str, comes_with: &str) -> anyhow::Result<Output> {
    match command.output() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!("{name} is not installed: it comes with {comes_with}")
        }
        other => other.with_context(|| format!("cannot run {name}")),
    }
}
