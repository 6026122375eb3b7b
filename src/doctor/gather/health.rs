//! Applier: runs the health check once, as the daemon would, and reads the health state that a
//! running daemon reports.

use std::panic::resume_unwind;
use std::{io, thread};

use nix::unistd::Uid;
use tokio::runtime::Builder;

use crate::config::{Config, Probe, ProbeTarget};
use crate::doctor::health::HealthFacts;
use crate::doctor::host;
use crate::health::{ProbeResult, is_of_check, script, try_once, wrapper};
use crate::process::privileges::{self, FileRights};
use crate::status::GroupReport;
use crate::system::unit::{Unit, has_systemd};

/// Returns the lines in the health command's scripts that would stop keepalived.
///
/// The scripts are read with the permissions of the daemon's `user`. Call this before any thread is
/// spawned.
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

/// Returns the configured name and the systemd properties of each unit that the health check
/// monitors. A wrapper around one service that this host uses is omitted, because the check then
/// follows that service.
pub(in crate::doctor) fn units(config: &Config) -> Vec<(&str, Unit)> {
    let parts = config.probe.iter().flat_map(|probe| probe.what.parts());
    let units = parts.filter(|_| has_systemd()).filter_map(|part| {
        let ProbeTarget::Unit(name) = part else {
            return None;
        };
        Some((name.as_str(), Unit::named(name)?))
    });
    let follows_service = |unit: &Unit| match &wrapper::parts(unit)[..] {
        [only] => Unit::named(only).is_some_and(|part| wrapper::is_in_use(&part)),
        _ => false,
    };
    units.filter(|(_, unit)| !follows_service(unit)).collect()
}

/// Collects this host's health from the daemon's `reports`, and by running the health check once.
///
/// The check is run only if `is_harmless` is true. The caller passes false if the check's script
/// could stop keepalived.
pub(in crate::doctor) fn gather(
    config: &Config,
    host: &host::HostFacts,
    reports: &[&GroupReport],
    user: Option<(u32, u32)>,
    is_harmless: bool,
) -> io::Result<HealthFacts> {
    let runs = host.daemon().is_some();
    // Skip groups in which this host is drained, because their reports show "drained" instead of
    // the health state.
    let report = reports.iter().find(|report| runs && !report.drained);
    let probe = config.probe.as_ref().filter(|_| is_harmless);
    let tried =
        probe.map(|probe| on_own_thread(|| try_as_daemon(config, probe, host.daemon(), user)));
    Ok(HealthFacts {
        probe: tried.transpose()?,
        is_daemons_user: host.is_daemons_user,
        runs,
        // A daemon is running but sent no status report. Call it unresponsive only if we are root,
        // since other users may just lack permission to query it.
        is_unresponsive: runs && reports.is_empty() && Uid::effective().is_root(),
        is_about_check: report.is_some_and(|report| is_of_check(&report.health)),
        daemon: report.and_then(|report| Some((report.healthy?, report.health.clone()))),
    })
}

/// Runs `work` on a new thread, so that any privileges it drops remain available to the calling
/// thread for examining other daemons.
fn on_own_thread<T: Send>(work: impl Fn() -> T + Sync) -> T {
    thread::scope(
        |scope| match thread::Builder::new().spawn_scoped(scope, &work) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // If no thread can be spawned, run inline. The findings will report the process limit.
            Err(_) => work(),
        },
    )
}

/// Runs the health check under the same conditions as the process with the ID `daemon`.
///
/// This normally drops the calling thread's capabilities, unless they are needed to switch to the
/// daemon's user. It may also move the thread into the daemon's mount namespace.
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
        // If entering the daemon's mount namespace fails, the command runs in ours. Its result is
        // still compared with the daemon's.
        let _ = privileges::enter_mounts_of(pid);
    }
    // The health command may keep our privileges only if the daemon has kept its own. Check the
    // daemon's actual privileges rather than its `--keep-privileges` option, which a compromised
    // daemon could forge.
    let keeps = other_user.is_none() && daemon.is_some_and(privileges::is_unrestricted);
    if !keeps {
        privileges::forbid_new().map_err(io::Error::other)?;
    }
    // Keep the capabilities if they are needed to switch users. The command loses them in that
    // switch.
    if !keeps && other_user.is_none() {
        privileges::drop_thread_capabilities();
    }
    let tried = runtime.block_on(try_once(probe, config.health_tls.clone(), other_user));
    runtime.shutdown_background();
    Ok(tried)
}
