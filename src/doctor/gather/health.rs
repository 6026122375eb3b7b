//! Applier: runs the health probe once, as the daemon does, and asks a running daemon how it judges
//! this host's health.

use std::panic::resume_unwind;
use std::{io, thread};

use nix::unistd::Uid;
use tokio::runtime::Builder;

use crate::config::{Config, Probe, ProbeTarget};
use crate::doctor::health::Facts;
use crate::doctor::host;
use crate::health::{ProbeResult, is_of_check, script, try_once};
use crate::process::privileges::{self, FileRights};
use crate::status::GroupReport;
use crate::system::unit::{Unit, has_systemd};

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

/// Returns what systemd says about each unit of the health check, with its configured name.
pub(in crate::doctor) fn units(config: &Config) -> Vec<(&str, Unit)> {
    let parts = config.probe.iter().flat_map(|probe| probe.what.parts());
    let units = parts.filter(|_| has_systemd()).filter_map(|part| {
        let ProbeTarget::Unit(name) = part else {
            return None;
        };
        Some((name.as_str(), Unit::named(name)?))
    });
    units.collect()
}

/// Runs the probe if it `is_harmless`, and adds what the daemon's `reports` say about this host's
/// health.
pub(in crate::doctor) fn look(
    config: &Config,
    host: &host::Facts,
    reports: &[&GroupReport],
    user: Option<(u32, u32)>,
    is_harmless: bool,
) -> io::Result<Facts> {
    let runs = host.daemon().is_some();
    // In a group in which this host is drained, the daemon reports only that.
    let report = reports.iter().find(|report| runs && !report.drained);
    let probe = config.probe.as_ref().filter(|_| is_harmless);
    let tried =
        probe.map(|probe| on_own_thread(|| try_as_daemon(config, probe, host.daemon(), user)));
    Ok(Facts {
        probe: tried.transpose()?,
        is_daemons_user: host.is_daemons_user,
        runs,
        // Only root is sure to have permission to ask the daemon.
        is_silent: runs && reports.is_empty() && Uid::effective().is_root(),
        is_about_check: report.is_some_and(|report| is_of_check(&report.health)),
        daemon: report.and_then(|report| Some((report.healthy?, report.health.clone()))),
    })
}

/// Runs `work` on another thread, so that this one keeps its rights to examine another daemon.
fn on_own_thread<T: Send>(work: impl Fn() -> T + Sync) -> T {
    thread::scope(
        |scope| match thread::Builder::new().spawn_scoped(scope, &work) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // At the limit of processes, the findings say so.
            Err(_) => work(),
        },
    )
}

/// Runs the probe as the process `daemon` would.
///
/// Afterwards this thread has no capabilities, unless it needed them to run the probe command as
/// the daemon's user, and it may see the daemon's mounts instead of the host's.
fn try_as_daemon(
    config: &Config,
    probe: &Probe,
    daemon: Option<u32>,
    user: Option<(u32, u32)>,
) -> io::Result<(Probe, ProbeResult)> {
    let own = Uid::effective();
    let other_user = user
        .or_else(|| Some(FileRights::of(daemon?).ok()?.user()))
        .filter(|(user, _)| own.is_root() && *user != own.as_raw());
    let runtime = Builder::new_current_thread().enable_all().build()?;
    if let Some(pid) = daemon.filter(|_| probe.what.has_command() && own.is_root()) {
        // If that is refused, the command runs outside, and is still compared with the daemon's result.
        let _ = privileges::enter_mounts_of(pid);
    }
    // Check the process rather than the option, which a compromised daemon could forge.
    let keeps = other_user.is_none() && daemon.is_some_and(privileges::is_unrestricted);
    if !keeps {
        privileges::forbid_new().map_err(io::Error::other)?;
    }
    // Running a command as another user takes capabilities, and the command ends up without any.
    if !keeps && other_user.is_none() {
        privileges::drop_thread_capabilities();
    }
    let tried = runtime.block_on(try_once(probe, config.health_tls.clone(), other_user));
    runtime.shutdown_background();
    Ok(tried)
}
