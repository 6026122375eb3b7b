//! Applier: runs vip-elector's operator commands, such as `drain`, on a host.

use std::process::ExitStatus;
use std::time::Duration;

use super::program::MANY_GROUPS;
use super::{Cluster, Error, Host};
use crate::process::{Log, Process};

/// The file in a host's directory with the output of all commands that ran there.
pub const COMMAND_LOG: &str = "orders.log";

/// Timeout of a command. The command itself limits each of its requests and waits.
const LIMIT: Duration = Duration::from_secs(60);

/// A running command.
#[derive(Debug)]
pub(super) struct OperatorCommand {
    words: String,
    process: Process,
    log: Log,
}

impl Host {
    /// Runs the daemon's binary with only these arguments, so that the command uses the running
    /// daemon's settings. Returns its exit status and output.
    pub fn output(&self, words: &[&str]) -> Result<(ExitStatus, String), Error> {
        let log = Log::default();
        let mut process = self
            .daemon()
            .run_aside(words.iter().copied(), &log, COMMAND_LOG)?;
        let status = process.wait(LIMIT)?;
        let text = log.read(|lines| {
            lines
                .iter()
                .map(|line| format!("{}\n", line.text))
                .collect()
        });
        Ok((status, text))
    }
}

impl Cluster {
    /// Runs the daemon's program on a host with these arguments, for [the selected
    /// group](Self::group), after all earlier commands have ended.
    ///
    /// # Errors
    /// If it does not start, or an earlier command does not end in time.
    pub fn run_command(&mut self, host: &str, words: &[&str]) -> Result<(), Error> {
        let config = format!("--vip-manager-config={{directory}}/{}", self.group().file());
        self.run_with(host, words, &config)
    }

    /// Like `run_command`, but runs the command for all groups of the cluster.
    pub fn run_command_for_all(&mut self, host: &str, words: &[&str]) -> Result<(), Error> {
        self.run_with(host, words, MANY_GROUPS)
    }

    fn run_with(&mut self, host: &str, words: &[&str], config: &str) -> Result<(), Error> {
        let limit = self.command_limit();
        for order in &mut self.orders {
            order.process.wait(limit)?;
        }
        let log = Log::default();
        let host = self.host(host)?;
        let arguments = words.iter().copied().chain([config]);
        let daemon = host.daemon();
        let process = daemon.run_aside(arguments, &log, COMMAND_LOG)?;
        self.orders.push(OperatorCommand {
            words: words.join(" "),
            process,
            log,
        });
        Ok(())
    }

    /// Waits until all commands have ended, and returns a message for each one that failed.
    ///
    /// # Errors
    /// If a command does not end in time.
    pub fn finish_commands(&mut self) -> Result<Vec<String>, Error> {
        let (mut refused, limit) = (Vec::new(), self.command_limit());
        for mut order in self.orders.drain(..) {
            let status = order.process.wait(limit)?;
            if !status.success() {
                let said = order.log.tail(1);
                refused.push(format!("{}: {status}: {}", order.words, said.trim()));
            }
        }
        Ok(refused)
    }

    /// Returns how long a command may take, which may have to move every group.
    fn command_limit(&self) -> Duration {
        LIMIT + Duration::from_millis(60 * self.groups().len() as u64)
    }
}
