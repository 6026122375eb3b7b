//! Applier: the health probe that runs `health-command`.

use std::time::Duration;

use tokio::net::unix::pipe;
use tokio::time::{Instant, timeout_at};
use vip_store::explanation::Explanation;

use super::probe::{HealthProbe, ProbeResult, too_late};
use crate::process::command::{Running, sandbox_advice};
use crate::process::interpreter;
use crate::process::output::{Failed, Output};

/// A command that exits with status 0 if this host is healthy.
pub(super) struct CommandProbe {
    command: String,
    timeout: Duration,
    running: Option<Running>,
    /// Whether the command has ever succeeded. If so, a failure is not blamed on systemd's sandbox.
    has_passed: bool,
}

impl CommandProbe {
    pub(super) fn new(command: String, timeout: Duration) -> Self {
        Self {
            command,
            timeout,
            running: None,
            has_passed: false,
        }
    }

    async fn start(&mut self) -> Result<(Running, pipe::Receiver), ProbeResult> {
        // Wait for the previous run to exit, so that two never overlap. A killed command can linger
        // if it is blocked in the kernel.
        if let Some(last) = &mut self.running {
            last.end().await.map_err(ProbeResult::failed)?;
        }
        Running::start_with(&self.command, &[])
            .await
            .map_err(ProbeResult::NotRun)
    }
}

impl HealthProbe for CommandProbe {
    async fn run_probe(&mut self) -> ProbeResult {
        let until = Instant::now() + self.timeout;
        let (running, pipe) = match timeout_at(until, self.start()).await {
            Ok(Ok(started)) => started,
            Ok(Err(result)) => return result,
            Err(_) => return ProbeResult::failed(too_late(self.timeout)),
        };
        let answer = answer(self.running.insert(running), pipe, until, self.timeout).await;
        self.has_passed |= answer.is_ok();
        let Err(failed) = answer else {
            return ProbeResult::Answered(Ok(()));
        };
        let why = Explanation::from(interpreter::explain(&self.command, failed).await);
        ProbeResult::failed(match sandbox_advice().filter(|_| !self.has_passed) {
            Some(advice) => why.map(|why| format!("{why}; {advice}")),
            None => why,
        })
    }
}

/// Runs the command once, as `user` if given. It uses the current thread, because spawning another
/// may fail.
pub(super) async fn try_once(
    command: &str,
    timeout: Duration,
    user: Option<(u32, u32)>,
) -> ProbeResult {
    match Running::start_here(command, user) {
        Ok((mut running, pipe)) => {
            let answer = answer(&mut running, pipe, Instant::now() + timeout, timeout).await;
            let explain = |failed| interpreter::explain_here(command, failed).into();
            ProbeResult::Answered(answer.map_err(explain))
        }
        Err(error) => ProbeResult::NotRun(error),
    }
}

/// Waits for a command to exit, and kills it at the deadline `until`. `timeout` is only used in the
/// error message.
async fn answer(
    running: &mut Running,
    pipe: pipe::Receiver,
    until: Instant,
    timeout: Duration,
) -> Result<(), Failed> {
    let mut output = Output::new(pipe, |_: &str| {});
    let ended = tokio::select! {
        ended = timeout_at(until, running.end()) => ended,
        never = output.follow() => match never {},
    };
    running.kill();
    let status = ended.unwrap_or_else(|_| Err(too_late(timeout)));
    output.finish(running, status).await
}
