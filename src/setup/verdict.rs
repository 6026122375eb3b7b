//! Applier: runs `vip-elector status --check` as a child process at the end of `join`, to tell the
//! operator whether a failover would work.

use std::process::Command;

use anyhow::ensure;

use super::retry::retry;
use super::site::JoinFile;

/// Runs `status --check` repeatedly until it reports the best state that this site can reach,
/// normally `ready`, or until the timeout. Returns the last output.
pub(super) async fn verdict(join: &JoinFile) -> String {
    let line = retry(async || {
        let output = Command::new(std::env::current_exe()?)
            .args(["status", "--check"])
            .output()?;
        let line = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        // For a single machine, the best possible verdict is `at risk` (exit status 1).
        let best = i32::from(join.site.machines.len() == 1);
        ensure!(output.status.code() == Some(best), "{line}");
        Ok(line)
    });
    line.await.unwrap_or_else(|worse| worse.to_string())
}
