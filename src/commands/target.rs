//! Applier: loads a command's configuration and creates its store client, using either the command
//! line or the settings of a running daemon.

use std::cell::LazyCell;
use std::net::IpAddr;
use std::path::Path;

use vip_base::file;

use super::key_only::TriggerKeyFlag;
use super::load_config;
use crate::cli::Cli;
use crate::config::options::MANAGE_VIP;
use crate::config::{self, Config, Problems};
use crate::daemon::store::{self, AccessError, AdminClient};
use crate::operate::{self, Settings, StatusReader};
use crate::process::privileges;
use crate::status::GroupReport;
use crate::status::verdict::{Reason, drift};
use crate::wording;

/// Why a command loads the configuration. This decides whether it gets the files on disk or the
/// copy that the running daemon has loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To check this host. Uses the config files as they are on disk, including their VIP settings.
    Examine,
    /// To check this host with the configuration that its daemon has loaded, even if the files on
    /// disk differ.
    ExamineActive,
    /// To inspect or move groups from any host. If the files have been edited, uses the
    /// configuration that the daemon has loaded.
    Operate,
}

/// The configuration and store client that a command operates on.
pub(super) struct Target {
    /// The configuration, with only the groups whose files are valid.
    pub(super) config: Config,
    /// The errors in config files that were skipped when `config` was loaded. A command that should
    /// change all groups then exits with 1, because it has missed some.
    pub(super) config_errors: Option<Problems>,
    /// A warning that the daemon would fail to restart with its config files as they are now.
    pub(super) invalid_file: Option<Reason>,
    /// The store client, which has not sent any request yet. An error here matters only to commands
    /// that use the store.
    pub(super) store: Result<AdminClient, AccessError>,
}

impl Target {
    /// Creates the status reader for the groups that `settings` select.
    pub(super) fn into_reader(
        self,
        settings: &Settings,
    ) -> Result<StatusReader<'_>, operate::Error> {
        let (names, mistakes) = (settings.cli.groups(), self.config_errors.as_ref());
        StatusReader::new(
            self.store,
            self.config,
            mistakes,
            names,
            settings.has_daemon(),
        )
    }
}

/// Loads the configuration and creates the store client for `settings`. Returns `Ok(Err(_))` if the
/// configuration has errors that leave no part of it usable.
///
/// # Errors
///
/// Fails if this process cannot assume the file permissions of the daemon that `settings` belong
/// to.
pub(super) fn find(
    settings: &Settings,
    purpose: Purpose,
    host_name: &str,
) -> Result<Result<Target, Problems>, privileges::Error> {
    let mut cli = settings.cli.clone();
    let (key, networks) = match purpose {
        Purpose::Examine | Purpose::ExamineActive => {
            (TriggerKeyFlag::default(), config::networks())
        }
        Purpose::Operate if cli.follows() => (TriggerKeyFlag::default(), Vec::new()),
        Purpose::Operate => {
            // These commands never assign the VIP, and its interface may not exist on this host.
            cli.flags.set(MANAGE_VIP.name, ["false"]);
            cli.flags.is_for_command = true;
            (TriggerKeyFlag::take(&mut cli), Vec::new())
        }
    };
    let read = |path: &Path| key.read(path).map_or_else(|| file::read(path), Ok);
    let environment = |name: &str| {
        settings
            .environment(name)
            .filter(|_| !key.overrides_variable(name))
    };
    let sources = load_config::sources(host_name, &environment, &read, &networks);
    let mut loaded = settings.with_permissions(|| config::load_usable(&cli.flags, &sources))?;
    let mistakes = loaded.as_ref().map_or_else(Some, |(_, some)| some.as_ref());
    // Prepare a warning for the caller if errors in the files would make a restart of the daemon
    // fail. Permission errors do not count, because the daemon may have more privileges at startup
    // than it has now.
    let broken_file = mistakes
        .filter(|problems| !problems.lack_permission())
        .and_then(drift::broken_file);
    if purpose != Purpose::Examine {
        let typed = load_config::arguments();
        let loaded_config =
            operate::loaded_configuration(settings, &typed, &cli, &sources, mistakes);
        if let Some((config, warning)) = loaded_config {
            // Warn that the files on disk differ from the daemon's configuration. `doctor` skips
            // the warning, because its report covers that.
            if purpose == Purpose::Operate {
                operate::warn(&warning);
            }
            loaded = Ok((config, None));
        }
    }
    let known = loaded.as_ref().map(|(config, _)| config.wording());
    wording::choose(known.unwrap_or(&wording::NEUTRAL));
    // Record the endpoints for suggested `etcdctl` commands. A process-wide value suffices: only
    // the private etcd needs it, and a host has at most one.
    if let Ok((config, _)) = &loaded
        && config.wording().is_private
    {
        wording::set_endpoints(&config.access.endpoints);
    }
    Ok(loaded.map(|(config, mistakes)| Target {
        store: store::client(&config),
        config,
        config_errors: mistakes,
        invalid_file: broken_file,
    }))
}

/// Lets an operator name a group by its VIP, or by its name under `groups:`. Returns a copy of `cli`
/// in which each such name, as an argument or in `--daemon`, is replaced by the group's trigger key.
/// The keys are looked up in the running daemons.
pub(super) fn resolve_names(cli: &Cli, host_name: &str) -> Cli {
    let mut resolved = cli.clone();
    if operate::names_a_group(cli) || cli.groups().is_empty() && cli.daemon.is_none() {
        return resolved;
    }
    // Get the running daemons' settings by combining their flags with a dummy `status` command line.
    // The real subcommand may be `reload`, which does not accept those flags.
    let status = ["vip-elector", "status"].map(Into::into);
    let running = Settings::of_running(&status, cli);
    let reports = LazyCell::new(|| Vec::from_iter(running.iter().flat_map(Settings::reports)));
    let configured = LazyCell::new(|| {
        let configs = running
            .iter()
            .filter_map(|settings| managed(settings, host_name));
        Vec::from_iter(configs.flat_map(|config| config.groups))
    });
    let key_of_vip = |vip: IpAddr| {
        let has_vip = |report: &&GroupReport| report.addresses.iter().any(|own| own.address == vip);
        let reported = reports.iter().find(has_vip).map(|report| &*report.group);
        // If vip-manager manages the VIP, the daemon's status does not list that VIP. So if no
        // group in the status has it, look for it in the config files.
        reported.or_else(|| {
            let group = configured
                .iter()
                .find(|group| group.unmanaged.contains(&vip))?;
            Some(group.name())
        })
    };
    let key_of_entry = |name: &String| {
        let end = format!("/{name}");
        let is_known = |report: &GroupReport| {
            report.group == *name || report.group.ends_with(&end) || report.hosts.contains(name)
        };
        // The command itself finds an entry, unless the name must first select a daemon.
        if running.len() < 2 && cli.daemon.is_none() || reports.iter().any(is_known) {
            return None;
        }
        let group = configured
            .iter()
            .find(|group| group.entry.as_ref() == Some(name))?;
        Some(group.name())
    };
    let groups = &mut resolved.names[cli.names.len() - cli.groups().len()..];
    for name in groups.iter_mut().chain(&mut resolved.daemon) {
        if let Some(key) = name.parse().map_or_else(|_| key_of_entry(name), key_of_vip) {
            key.clone_into(name);
        }
    }
    resolved
}

/// Loads the configuration including the VIPs and routes that [`Purpose::Operate`] omits. Uses the
/// files on disk or, if they are invalid, the daemon's loaded copy.
pub(super) fn managed(settings: &Settings, host_name: &str) -> Option<Config> {
    let (read, networks) = (|path: &Path| file::read(path), config::networks());
    let environment = |name: &str| settings.environment(name);
    let sources = load_config::sources(host_name, &environment, &read, &networks);
    let loaded_config = |mistakes| {
        let (config, warning) = operate::loaded_configuration(
            settings,
            &load_config::arguments(),
            &settings.cli,
            &sources,
            Some(&mistakes),
        )?;
        operate::warn(&warning);
        Some(config)
    };
    let loaded = settings.with_permissions(|| config::load(&settings.cli.flags, &sources));
    loaded.ok()?.map_or_else(loaded_config, Some)
}
