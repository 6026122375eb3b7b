//! Applier: runs the health probe once, as the daemon does, and asks a running daemon how it judges
//! this host's health.

use std::panic::resume_unwind;
use std::{io, thread};

use nix::unistd::Uid;
use tokio::runtime::Builder;

use super::host::user_of;
use crate::config::{Config, ProbeTarget};
use crate::doctor::health::Facts;
use crate::doctor::host;
use crate::health::{is_of_check, script, try_once};
use crate::operate::ask_daemon;
use crate::process::privileges::{self, FileRights};
use crate::runtime::RuntimeDirectory;
use crate::system::unit::{has_systemd, is_missing};

/// Reads the scripts of the health command, as the user of the daemon that has named it. Call this before any thread starts.
pub(in crate::doctor) fn stops_of_keepalived(
    config: &Config,
    user: Option<(u32, u32)>,
) -> io::Result<Vec<String>> {
    let mut parts = config.probe.iter().flat_map(|probe| probe.what.parts());
    let Some(ProbeTarget::Command(command)) = parts.find(|part| part.has_command()) else {
        return Ok(Vec::new());
    };
    let read = || script::stops_of_keepalived(command);
    match user.filter(|_| Uid::effective().is_root()) {
        Some((user, group)) => FileRights {
            user,
            group,
            ..FileRights::default()
        }
        .during(read)
        .map_err(io::Error::other),
        None => Ok(read()),
    }
}

/// Returns the units of the health check that systemd does not have.
pub(in crate::doctor) fn missing_units(config: &Config) -> Vec<&str> {
    let parts = config.probe.iter().flat_map(|probe| probe.what.parts());
    let units = parts.filter_map(|part| {
        let ProbeTarget::Unit(name) = part else {
            return None;
        };
        Some(name.as_str())
    });
    units
        .filter(|name| has_systemd() && is_missing(name))
        .collect()
}

/// Runs the probe, unless that could stop keepalived, and asks the daemon.
pub(in crate::doctor) fn look(
    config: &Config,
    host: &host::Facts,
    user: Option<(u32, u32)>,
    is_harmless: bool,
) -> io::Result<Facts> {
    // The caller may go on to examine another daemon.
    let look = || look_as_daemon(config, host, user, is_harmless);
    thread::scope(
        |scope| match thread::Builder::new().spawn_scoped(scope, look) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // At the limit of processes, the findings say so.
            Err(_) => look(),
        },
    )
}

/// Afterwards this thread has no capabilities, unless it needed them to run the probe command as
/// the daemon's user, and it may see the daemon's mounts instead of the host's.
fn look_as_daemon(
    config: &Config,
    host: &host::Facts,
    user: Option<(u32, u32)>,
    is_harmless: bool,
) -> io::Result<Facts> {
    let mut running = host.daemons.iter();
    let daemon = running.find_map(|(_, daemon)| *daemon.as_ref().ok()?);
    let own = Uid::effective();
    let daemons = user
        .or_else(|| daemon.and_then(user_of))
        .filter(|(user, _)| own.is_root() && *user != own.as_raw());
    let said = daemon.and_then(|_| said(config));
    // Only root is sure to have permission to ask the daemon.
    let is_silent = said.is_none() && daemon.is_some() && own.is_root() && !answers(config);
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let has_command = config
        .probe
        .as_ref()
        .is_some_and(|probe| probe.what.has_command());
    if let Some(pid) = daemon.filter(|_| has_command && own.is_root()) {
        // Where that is refused, the command runs outside, and is still compared with the daemon's own result.
        let _ = privileges::enter_mounts_of(pid);
    }
    // Check the process rather than the option, which a compromised daemon could forge.
    let keeps = daemons.is_none() && daemon.is_some_and(privileges::is_unrestricted);
    if !keeps {
        privileges::forbid_new().map_err(io::Error::other)?;
    }
    if !keeps && daemons.is_none() {
        // Running a command as another user takes capabilities, and the command ends up without
        // any.
        privileges::drop_thread_capabilities();
    }
    let facts = runtime.block_on(async {
        let probe = match config.probe.as_ref().filter(|_| is_harmless) {
            Some(probe) => Some(try_once(probe, config.health_tls.clone(), daemons).await),
            None => None,
        };
        Facts {
            probe,
            is_daemons_user: host.is_daemons_user,
            runs: daemon.is_some(),
            is_silent,
            is_about_check: said.as_ref().is_some_and(|(_, why)| is_of_check(why)),
            daemon: said,
        }
    });
    runtime.shutdown_background();
    Ok(facts)
}

/// Returns whether the running daemon answers at all.
fn answers(config: &Config) -> bool {
    let variable = RuntimeDirectory::variable();
    let directories = RuntimeDirectory::all(variable.as_deref());
    let first = config.groups.first();
    first.is_none_or(|group| ask_daemon(&directories, group.name()).is_some())
}

/// Returns what the running daemon reports about this host's health. In a group in which this host is
/// drained, it reports only that.
fn said(config: &Config) -> Option<(bool, String)> {
    let variable = RuntimeDirectory::variable();
    let directories = RuntimeDirectory::all(variable.as_deref());
    let mut groups = config.groups.iter();
    let report = groups.find_map(|group| {
        let report = ask_daemon(&directories, group.name())?;
        (!report.drained).then_some(report)
    })?;
    Some((report.healthy?, report.health))
}
