//! Applier: runs the health check once, as the daemon would, and reads the health state that a
//! running daemon reports.

use std::collections::{BTreeMap, HashMap};
use std::panic::resume_unwind;
use std::{io, thread};

use nix::unistd::Uid;
use tokio::runtime::Builder;

use crate::config::{Config, Group, HealthTls, Probe, ProbeTarget};
use crate::doctor::health::HealthFacts;
use crate::doctor::host;
use crate::health::{ProbeResult, is_of_check, script, try_once, wrapper};
use crate::process::privileges::{self, FileRights};
use crate::status::GroupReport;
use crate::system::unit::{Unit, has_systemd};

/// The maximum number of health checks that run at the same time.
const CHECKS_AT_ONCE: usize = 16;

/// Returns the lines in the health command's scripts that would stop keepalived.
///
/// The scripts are read with the permissions of the daemon's `user`. Call this before any thread is
/// spawned.
pub(in crate::doctor) fn stops_of_keepalived(
    config: &Config,
    user: Option<(u32, u32)>,
) -> io::Result<Vec<String>> {
    let commands = Vec::from_iter(config.checks().into_iter().filter_map(|check| {
        let ProbeTarget::Command(command) = check else {
            return None;
        };
        Some(command)
    }));
    if commands.is_empty() {
        return Ok(Vec::new());
    }
    let read = || {
        Vec::from_iter(
            commands
                .iter()
                .flat_map(|command| script::stops_of_keepalived(command)),
        )
    };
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
    let parts = config.checks().into_iter();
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

/// Collects this host's health from the daemon's `reports`, and by running each distinct health check
/// once. Returns the facts for each set of groups that have the same check.
///
/// The checks are run only if `is_harmless` is true. The caller passes false if a check's script
/// could stop keepalived.
pub(in crate::doctor) fn gather(
    config: &Config,
    host: &host::HostFacts,
    reports: &[&GroupReport],
    user: Option<(u32, u32)>,
    is_harmless: bool,
) -> io::Result<Vec<HealthFacts>> {
    let runs = host.daemon().is_some();
    let by_group = BTreeMap::from_iter(
        reports
            .iter()
            .map(|report| (report.group.as_str(), *report)),
    );
    let sets = groups_by_check(config);
    let try_check = |groups: &Vec<&Group>| {
        let group = groups.first().filter(|_| is_harmless)?;
        Some(try_as_daemon(
            group.probe.as_ref()?,
            &group.health_tls,
            host.daemon(),
            user,
        ))
    };
    let tried = sets
        .chunks(CHECKS_AT_ONCE)
        .flat_map(|sets| on_own_threads(sets, &try_check));
    let facts = sets.iter().zip(tried).map(|(groups, tried)| {
        // Skip groups in which this host is drained, because their reports show "drained" instead of
        // the health state.
        let mut own = groups.iter().filter_map(|group| by_group.get(group.name()));
        let report = own.find(|report| runs && !report.drained);
        Ok(HealthFacts {
            group: match groups[..] {
                [only] if config.groups.len() > 1 => Some(only.name().to_owned()),
                _ => None,
            },
            probe: tried.transpose()?,
            is_daemons_user: host.is_daemons_user,
            runs,
            is_about_check: report.is_some_and(|report| is_of_check(&report.health)),
            daemon: report.and_then(|report| Some((report.healthy?, report.health.clone()))),
        })
    });
    facts.collect()
}

/// Returns whether a daemon runs, but has sent none of its `reports`. Only root can tell, because
/// other users may just lack the permission to query the daemon.
pub(in crate::doctor) fn is_unresponsive(host: &host::HostFacts, reports: &[&GroupReport]) -> bool {
    host.daemon().is_some() && reports.is_empty() && Uid::effective().is_root()
}

/// Divides the groups that this host may lead into sets that have the same local health check.
fn groups_by_check(config: &Config) -> Vec<Vec<&Group>> {
    let (mut sets, mut positions) = (Vec::<Vec<&Group>>::new(), HashMap::new());
    for group in config.groups.iter().filter(|group| !group.is_witness) {
        let at = *positions
            .entry((&group.probe, &group.health_tls))
            .or_insert(sets.len());
        match sets.get_mut(at) {
            Some(set) => set.push(group),
            None => sets.push(vec![group]),
        }
    }
    sets
}

/// Runs `work` for each item on a new thread, so that any privileges it drops remain available to
/// the calling thread for examining other daemons.
fn on_own_threads<I: Sync, T: Send>(items: &[I], work: &(impl Fn(&I) -> T + Sync)) -> Vec<T> {
    thread::scope(|scope| {
        let start = |item| {
            (
                item,
                thread::Builder::new().spawn_scoped(scope, move || work(item)),
            )
        };
        let threads = Vec::from_iter(items.iter().map(start));
        let results = threads.into_iter().map(|(item, thread)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // If no thread can be spawned, run inline. The findings will report the process limit.
            Err(_) => work(item),
        });
        results.collect()
    })
}

/// Runs the health check under the same conditions as the process with the ID `daemon`.
///
/// This normally drops the calling thread's capabilities, unless they are needed to switch to the
/// daemon's user. It may also move the thread into the daemon's mount namespace. The system call
/// filter of the daemon's unit is not applied.
fn try_as_daemon(
    probe: &Probe,
    tls: &HealthTls,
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
    let tried = runtime.block_on(try_once(probe, tls.clone(), other_user));
    runtime.shutdown_background();
    Ok(tried)
}
