//! Driver: implements `reload`, which tells a local daemon to re-read its configuration and reports
//! the result.
//!
//! When run from `ExecReload=`, the command has the permissions of the daemon's user and cannot see
//! the daemon's flags. It therefore reads no config file itself.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::local::DAEMON_TIMEOUT;
use super::local::control::{Control, directories};
use super::local::daemons::{RunningDaemon, running};
use super::local::service::why_no_daemon;
use super::local::settings::{SettingsError, choose, not_root};
use super::text::sentence;
use super::{Error, POLL_INTERVAL};
use crate::cli::Cli;
use crate::config::process_environment;
use crate::runtime::control::{DONE, RELOAD_AND_WARN, RELOAD_FORCED};

/// How long to wait for the daemon to read its files and test its health checks. This is below
/// systemd's default timeout of 90 s.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// A `reload` command, with the daemon process that it applies to, if one was found.
#[derive(Debug)]
pub(crate) struct Reload {
    named: Option<u32>,
    found: Option<u32>,
    is_forced: bool,
}

impl Reload {
    /// Finds the daemon to reload, and waits briefly in case it has only just started.
    ///
    /// # Errors
    ///
    /// Fails if several daemons match, or if the current user may not access the daemon.
    pub(crate) fn find(cli: &Cli) -> Result<Self, SettingsError> {
        let (named, began) = (cli.process(), Instant::now());
        loop {
            let found = find(cli)?;
            if found.is_some() || began.elapsed() > DAEMON_TIMEOUT {
                return Ok(Self {
                    named,
                    found,
                    is_forced: cli.force,
                });
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Reloads, and returns a line that says what has happened.
    ///
    /// # Errors
    /// When no daemon runs, or it refuses the configuration, or does not answer.
    pub(crate) fn run(&self) -> Result<String, Error> {
        // The PID given on the command line may not be vip-elector, and SIGHUP terminates most
        // programs. If no vip-elector socket belongs to that PID, accept it only if it equals
        // systemd's `MAINPID`, as under `ExecReload=`.
        let is_main = |pid: &u32| process_environment("MAINPID") == Some(pid.to_string());
        let Some(pid) = self.found.or(self.named.filter(is_main)) else {
            return Err(Error::Refused(match self.named {
                Some(pid) => format!(
                    "not reloaded: process {pid} is not a responding vip-elector daemon; omit the process ID"
                ),
                None => format!("not reloaded: {}", why_no_daemon()),
            }));
        };
        match Control::of(pid) {
            Some(control) => by_request(&control, self.is_forced),
            None => by_signal(pid),
        }
    }
}

fn find(cli: &Cli) -> Result<Option<u32>, SettingsError> {
    let daemons = running(&directories());
    // Find daemons through both of their sockets, because either may be missing: a daemon without a
    // group has no status socket, and one without a runtime directory has no control socket.
    let mut pids: BTreeSet<u32> = Control::all().iter().map(|control| control.pid).collect();
    pids.extend(daemons.seen.iter().map(|daemon| daemon.pid));
    let found = match cli.process() {
        Some(named) => pids.take(&named),
        None if cli.daemon.is_some() || pids.len() == daemons.seen.len() => {
            choose(daemons.seen, cli)?.map(|daemon| daemon.pid)
        }
        None if pids.len() == 1 => pids.pop_first(),
        None => {
            let line = |pid| format!("\n  vip-elector reload {pid}");
            return Err(SettingsError::Several(pids.iter().map(line).collect()));
        }
    };
    match found {
        None if daemons.is_one_hidden && cli.process().is_none() => Err(not_root(cli)),
        found => Ok(found),
    }
}

fn by_request(control: &Control, is_forced: bool) -> Result<String, Error> {
    let request = if is_forced {
        RELOAD_FORCED
    } else {
        RELOAD_AND_WARN
    };
    let pid = control.pid;
    let response = control.request(request, RELOAD_TIMEOUT).map_err(|error| {
        let what = match error.kind() == ErrorKind::WouldBlock {
            true => format!("did not respond within {} s", RELOAD_TIMEOUT.as_secs()),
            false => format!("did not respond ({error})"),
        };
        Error::Refused(format!(
            "process {pid} {what}; check its log to see whether it reloaded or exited"
        ))
    })?;
    let response = String::from_utf8_lossy(&response);
    let warnings = response
        .strip_prefix(DONE)
        .ok_or_else(|| refused(&response))?
        .lines();
    let warnings =
        String::from_iter(warnings.map(|warning| format!("WARNING: {}\n", sentence(warning))));
    Ok(format!("configuration reloaded\n{warnings}"))
}

/// Reloads a daemon that has no control socket by sending it SIGHUP. Its status report can reveal a
/// refused reload, but cannot confirm a successful one.
fn by_signal(pid: u32) -> Result<String, Error> {
    let mut daemons = running(&directories()).seen.into_iter();
    let daemon = daemons.find(|daemon| daemon.pid == pid);
    let refusal = |daemon: &RunningDaemon| daemon.reports(DAEMON_TIMEOUT).pop()?.refused_reload;
    let before = daemon.as_ref().and_then(refusal);
    // Never signal PID 0. The kernel reports it for a process in another container, but kill(2)
    // takes it to mean our whole process group.
    let process = i32::try_from(pid).ok().filter(|pid| *pid > 0);
    let sent = process.map_or(Err(nix::Error::ESRCH), |pid| {
        kill(Pid::from_raw(pid), Signal::SIGHUP)
    });
    sent.map_err(|errno| Error::Io {
        what: "cannot send SIGHUP to the daemon (requires root or the daemon's user)",
        source: errno.into(),
    })?;
    let began = Instant::now();
    while let Some(daemon) = daemon.as_ref().filter(|_| began.elapsed() < DAEMON_TIMEOUT) {
        sleep(POLL_INTERVAL);
        if let Some(new) = refusal(daemon).filter(|now| Some(now) != before.as_ref()) {
            return Err(refused(&new.why));
        }
    }
    Ok(format!(
        "process {pid} was sent SIGHUP; it has no control socket, so only its log shows whether it has reloaded\n"
    ))
}

fn refused(why: &str) -> Error {
    let lines: Vec<String> = why.lines().map(sentence).collect();
    Error::Refused(format!(
        "not reloaded, the daemon keeps its previous configuration; fix the following and reload again:\n{}",
        lines.join("\n")
    ))
}
