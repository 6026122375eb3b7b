//! Driver: has a daemon of this host read its configuration again, and reports how that has ended.
//!
//! As `ExecReload=`, it runs as the daemon's user, who cannot see the daemon's flags. So it reads no file itself.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::local::PATIENCE;
use super::local::control::{Control, directories};
use super::local::daemons::{RunningDaemon, running};
use super::local::service::why_none_runs;
use super::local::settings::{SettingsError, choose, not_root};
use super::text::sentence;
use super::{Error, PACE};
use crate::cli::Cli;
use crate::config::process_environment;
use crate::runtime::control::{DONE, RELOAD_AND_WARN, RELOAD_BY_FORCE};

/// How long a daemon may take to read its files and try its checks. systemd waits for 90 s by default.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The process that is to reload, if there is one.
#[derive(Debug)]
pub(crate) struct Reload {
    named: Option<u32>,
    found: Option<u32>,
    is_forced: bool,
}

impl Reload {
    /// Finds the daemon that a command is about. Waits a moment for one that has just been started.
    ///
    /// # Errors
    /// When it is not clear which daemon is meant, or this user may not ask it.
    pub(crate) fn find(cli: &Cli) -> Result<Self, SettingsError> {
        let (named, began) = (cli.process(), Instant::now());
        loop {
            let found = find(cli)?;
            if found.is_some() || began.elapsed() > PATIENCE {
                return Ok(Self {
                    named,
                    found,
                    is_forced: cli.force,
                });
            }
            sleep(PACE);
        }
    }

    /// Reloads, and returns a line that says what has happened.
    ///
    /// # Errors
    /// When no daemon runs, or it refuses the configuration, or does not answer.
    pub(crate) fn run(&self) -> Result<String, Error> {
        // SIGHUP ends most programs. A process without our sockets gets it only if systemd names it.
        let is_main = |pid: &u32| process_environment("MAINPID") == Some(pid.to_string());
        let Some(pid) = self.found.or(self.named.filter(is_main)) else {
            return Err(Error::Refused(match self.named {
                Some(pid) => format!(
                    "not reloaded: process {pid} is no vip-elector that answers; leave the number out"
                ),
                None => format!("not reloaded: {}", why_none_runs()),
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
    // A daemon without a group has no status socket, and one without a runtime directory has no
    // control socket.
    let mut pids: BTreeSet<u32> = Control::all().iter().map(|control| control.pid).collect();
    pids.extend(daemons.seen.iter().map(|daemon| daemon.pid));
    let found = match cli.process() {
        Some(named) => pids.take(&named),
        None if cli.daemon.is_some() || pids.len() == daemons.seen.len() => {
            choose(daemons.seen, cli)?.map(|daemon| daemon.pid)
        }
        None if pids.len() == 1 => pids.pop_first(),
        None => {
            let line = |pid| format!("\n  or by its process: vip-elector reload {pid}");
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
        RELOAD_BY_FORCE
    } else {
        RELOAD_AND_WARN
    };
    let pid = control.pid;
    let answer = control.ask(request, RELOAD_TIMEOUT).map_err(|error| {
        let what = match error.kind() == ErrorKind::WouldBlock {
 true => format!("has not answered for {} s", RELOAD_TIMEOUT.as_secs()),
            false => format!("has given no answer ({error})"),
        };
        // A daemon closes the connection when it does not know a request.
        let hint = match error.kind() == ErrorKind::UnexpectedEof {
 true => {
                format!(". If the daemon is older than 0.8, reload it with: sudo kill -HUP {pid}")
            }
            false => String::new(),
        };
        Error::Refused(format!(
            "process {pid} was asked to reload, and {what}; its log says whether it has reloaded or ended{hint}"
        ))
    })?;
    let answer = String::from_utf8_lossy(&answer);
    let warnings = answer
        .strip_prefix(DONE)
        .ok_or_else(|| refused(&answer))?
        .lines();
    let warnings =
        String::from_iter(warnings.map(|warning| format!("WARNING: {}\n", sentence(warning))));
    Ok(format!("the new configuration is in force\n{warnings}"))
}

/// Reloads a daemon that has no control socket. Its status may show a refusal, but does not show a success.
fn by_signal(pid: u32) -> Result<String, Error> {
    let mut daemons = running(&directories()).seen.into_iter();
    let daemon = daemons.find(|daemon| daemon.pid == pid);
    let refusal = |daemon: &RunningDaemon| daemon.reports(PATIENCE).pop()?.refused_reload;
    let before = daemon.as_ref().and_then(refusal);
    // 0 stands for a process of another container. To kill(2), it is the whole process group.
    let process = i32::try_from(pid).ok().filter(|pid| *pid > 0);
    let sent = process.map_or(Err(nix::Error::ESRCH), |pid| {
        kill(Pid::from_raw(pid), Signal::SIGHUP)
    });
    sent.map_err(|errno| Error::Io {
        what: "sending SIGHUP to the daemon, which only root and its own user may do",
        source: errno.into(),
    })?;
    let began = Instant::now();
    while let Some(daemon) = daemon.as_ref().filter(|_| began.elapsed() < PATIENCE) {
        sleep(PACE);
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
        "not reloaded, the daemon goes on as before; correct this and reload again:\n{}",
        lines.join("\n")
    ))
}
