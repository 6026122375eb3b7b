//! Applier: gives a command its configuration and its store, from what was typed or from a running daemon.

use std::net::IpAddr;
use std::path::Path;

use vip_base::file;

use super::key_alone::KeyAlone;
use super::typed;
use crate::cli::Cli;
use crate::config::options::MANAGE_VIP;
use crate::config::{self, Config, Problems};
use crate::daemon::store::{self, AccessError, AdminClient};
use crate::operate::{self, Settings};
use crate::process::privileges;
use crate::status::GroupReport;
use crate::status::verdict::{Reason, drift};
use crate::wording;

/// What a command wants the configuration for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To judge this host. The files count as they are now, and so do the addresses in them.
    Examine,
    /// To judge this host with the settings that its daemon runs with, whatever the files say now.
    ExamineActive,
    /// To look at groups or move them, from any host. What the daemon has in force counts, if its files have been edited.
    Operate,
}

/// What a command works on.
pub(super) struct Target {
    /// The groups that can be used.
    pub(super) config: Config,
    /// The problems of the files that `config` leaves out.
    pub(super) mistakes: Option<Problems>,
    /// That the daemon would not start again with its files as they are now.
    pub(super) broken_file: Option<Reason>,
    /// The store, to which nothing has been sent yet. An error only ends a command that needs the store.
    pub(super) store: Result<AdminClient, AccessError>,
}

/// Returns the target of a command, or the problems of a configuration of which nothing can be used. `settings` say which
/// daemon the command is about, if any.
///
/// # Errors
/// When this process cannot read files with the rights of that daemon.
pub(super) fn find(
    settings: &Settings,
    purpose: Purpose,
    host_name: &str,
) -> Result<Result<Target, Problems>, privileges::Error> {
    let mut cli = settings.cli.clone();
    let (key, networks) = match purpose {
        Purpose::Examine | Purpose::ExamineActive => (KeyAlone::default(), config::networks()),
        Purpose::Operate if cli.follows() => (KeyAlone::default(), Vec::new()),
        Purpose::Operate => {
            // These commands hold no address, and the interface may not exist on this host.
            cli.flags.set(MANAGE_VIP.name, ["false"]);
            (KeyAlone::take(&mut cli), Vec::new())
        }
    };
    let read = |path: &Path| key.read(path).map_or_else(|| file::read(path), Ok);
    let environment = |name: &str| settings.environment(name).filter(|_| !key.hides(name));
    let sources = typed::sources(host_name, &environment, &read, &networks);
    let mut loaded = settings.reading(|| config::load_usable(&cli.flags, &sources))?;
    let mistakes = loaded.as_ref().map_or_else(Some, |(_, some)| some.as_ref());
    // The daemon may have had more rights at its start.
    let broken_file = mistakes
        .filter(|it| !it.lack_permission())
        .and_then(drift::broken_file);
    if purpose != Purpose::Examine {
        let typed = typed::arguments();
        let in_force = operate::configuration_in_force(settings, &typed, &cli, &sources, mistakes);
        loaded = in_force.map_or(loaded, |config| Ok((config, None)));
    }
    let known = loaded.as_ref().map(|(config, _)| config.wording());
    wording::choose(known.unwrap_or(&wording::NEUTRAL));
    // Only advice for the private etcd names endpoints, and a host has at most one such store.
    if let Ok((config, _)) = &loaded
        && config.wording().is_private
    {
        wording::aim_at(&config.access.endpoints);
    }
    Ok(loaded.map(|(config, mistakes)| Target {
        store: store::client(&config),
        config,
        mistakes,
        broken_file,
    }))
}

/// Replaces each VIP that names a group or a daemon by the trigger key that a running daemon has
/// for it, so that the daemon can be chosen by that key.
pub(super) fn resolve_vips(cli: &Cli, host_name: &str) -> Cli {
    let mut resolved = cli.clone();
    let key_of = |settings: &Settings, vip: IpAddr| {
        let has_vip = |report: &GroupReport| report.addresses.iter().any(|own| own.address == vip);
        let reported = settings.reports().into_iter().find(has_vip);
        // Alongside vip-manager, a daemon reports no VIP.
        reported.map(|report| report.group).or_else(|| {
            let mut groups = managed(settings, host_name)?.groups.into_iter();
            let group = groups.find(|group| group.unmanaged.contains(&vip))?;
            Some(group.name().to_owned())
        })
    };
    let groups = &mut resolved.names[cli.names.len() - cli.groups().len()..];
    for name in groups.iter_mut().chain(&mut resolved.daemon) {
        if let Ok(vip) = name.parse()
            && !operate::names_a_group(cli)
        {
            // Not the typed command, because `reload` refuses the flags of a daemon.
            let status = ["vip-elector", "status"].map(Into::into);
            let running = Settings::of_running(&status, cli);
            if let Some(key) = running.iter().find_map(|settings| key_of(settings, vip)) {
                *name = key;
            }
        }
    }
    resolved
}

/// Returns the configuration with the addresses and routes that [`Purpose::Operate`] leaves out, as the files have them now.
pub(super) fn managed(settings: &Settings, host_name: &str) -> Option<Config> {
    let (read, networks) = (|path: &Path| file::read(path), config::networks());
    let environment = |name: &str| settings.environment(name);
    let sources = typed::sources(host_name, &environment, &read, &networks);
    let in_force = |mistakes| {
        operate::configuration_in_force(
            settings,
            &typed::arguments(),
            &settings.cli,
            &sources,
            Some(&mistakes),
        )
    };
    let loaded = settings.reading(|| config::load(&settings.cli.flags, &sources));
    loaded.ok()?.map_or_else(in_force, Some)
}
