//! Applier: runs a command as the probe.

use std::time::Duration;

use super::probe::{Ask, ProbeResult, too_late};
use crate::process::command::{Running, check_exit_status};

/// A command that exits with status 0 if this host is healthy.
pub(super) struct CommandProbe {
    command: String,
    timeout: Duration,
    running: Option<Running>,
}

impl CommandProbe {
    pub(super) fn new(command: String, timeout: Duration) -> Self {
        Self {
            command,
            timeout,
            running: None,
        }
    }

    async fn run(&mut self) -> ProbeResult {
        // A command that hangs in the kernel outlives its kill for a while. Two never run at the
        // same time.
        if let Some(killed) = &mut self.running
            && let Err(error) = killed.end().await
        {
            return ProbeResult::Answered(Err(error));
        }
        let running = match Running::start(&self.command).await {
            Ok(running) => self.running.insert(running),
            Err(error) => return ProbeResult::NotAsked(error),
        };
        let status = running.end().await;
        self.running = None;
        ProbeResult::Answered(status.and_then(check_exit_status))
    }
}

/// Runs the command once, without another thread, which the kernel may refuse. The command runs as
/// `user`, if one is given.
pub(super) async fn try_once(
    command: &str,
    timeout: Duration,
    user: Option<(u32, u32)>,
) -> ProbeResult {
    let mut running = match Running::start_here(command, user) {
        Ok(running) => running,
        Err(error) => return ProbeResult::NotAsked(error),
    };
    let ended = tokio::time::timeout(timeout, running.end()).await;
    ProbeResult::Answered(match ended {
        Ok(status) => status.and_then(check_exit_status),
        Err(_) => Err(too_late(timeout)),
    })
}

impl Ask for CommandProbe {
    async fn ask(&mut self) -> ProbeResult {
        let timeout = self.timeout;
        match tokio::time::timeout(timeout, self.run()).await {
            Ok(tried) => tried,
            Err(_) => {
                if let Some(running) = &self.running {
                    running.kill();
                }
                ProbeResult::Answered(Err(too_late(timeout)))
            }
        }
    }
}
