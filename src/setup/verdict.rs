//! Applier: asks for the verdict with which `join` ends.

use std::process::Command;

use anyhow::ensure;

use super::retry::retry;
use super::site::JoinFile;

/// Waits for the best verdict that the site can have, and returns the last one.
pub(super) async fn verdict(join: &JoinFile) -> String {
    let line = retry(async || {
        let asked = Command::new(std::env::current_exe()?)
            .args(["status", "--check"])
            .output()?;
        let line = String::from_utf8_lossy(&asked.stdout).trim().to_owned();
        // One machine never gets beyond `at risk`.
        let best = i32::from(join.site.machines.len() == 1);
        ensure!(asked.status.code() == Some(best), "{line}");
        Ok(line)
    });
    line.await.unwrap_or_else(|worse| worse.to_string())
}
