//! Starts the daemon when no subcommand is given: drops privileges, sets up logging, and runs until
//! shutdown.

use std::process::ExitCode;
use std::sync::{Arc, Once};

use anyhow::Context;

use super::load_config::{self, load};
use crate::cli::{Cli, EXIT_USAGE};
use crate::config::options::DCS_TYPE;
use crate::config::{Config, Disk, list_directory};
use crate::process::{memory, privileges, reader};
use crate::systemd::Systemd;
use crate::{daemon, logging};

/// Reports to systemd why the daemon failed to start or is exiting.
pub fn report_failure_to_systemd(why: &str) {
    Systemd::find(|name| std::env::var_os(name)).notify_failure(why);
}

/// Runs the daemon until it ends. Only what fails before the log is set up is returned as an error.
pub(super) fn run(cli: &Cli, host_name: String) -> anyhow::Result<ExitCode> {
    let config = for_daemon(load(cli, &host_name)?);
    let (reload_cli, store) = (cli.clone(), config.store.name());
    let reread = move || {
        // Box the error in a way that lets the daemon downcast it to `Problems`.
        let boxed = anyhow::Error::reallocate_into_boxed_dyn_error_without_backtrace;
        reload(&reload_cli, &host_name, store)
            .map(for_daemon)
            .map_err(boxed)
    };
    let reread: daemon::Reread = Arc::new(move || reader::run(reread.clone())?);
    if cli.follows() {
        // Start the reader thread before dropping privileges, because vip-manager's config file
        // refers to TLS keys owned by Patroni's user.
        reader::start().context("cannot start the thread that reads the configuration")?;
    }
    let locked = config.manage_vip.then(memory::lock_mapped_files);
    match config.keeps_privileges {
        true => privileges::keep(config.manage_vip)?,
        false => privileges::restrict(config.manage_vip)?,
    }
    daemon::set_up_heap(&config);
    let logging = logging::init(&config.log)
        .context("cannot start the logging thread; raise the task limit (TasksMax=, ulimit -u)")?;
    if let Some(Err(error)) = locked {
        tracing::warn!(
            %error,
            "cannot lock the executable in memory, so this host may lose the VIP under memory pressure; set LimitMEMLOCK=8M:128M in the unit (in a container, set that limit or add the capability IPC_LOCK)"
        );
    }
    for warning in config.all_warnings() {
        tracing::warn!("{warning}");
    }
    if cli.ignored > 0 {
        tracing::warn!(
            arguments = cli.ignored,
            "ignoring an argument that is neither a flag nor a command, and all arguments after it; remove them from the command line"
        );
    }
    let ended = daemon::run(config, reread, logging.clone());
    let code = match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let needs_operator = matches!(error, daemon::Error::NotTakenOver(_));
            let error = anyhow::Error::from(error);
            report_failure_to_systemd(&format!("{error:#}"));
            // Once the log is set up, errors are logged and not printed.
            tracing::error!(target: logging::FATAL, "{error:#}");
            if needs_operator {
                EXIT_USAGE.into()
            } else {
                ExitCode::FAILURE
            }
        }
    };
    logging.settle();
    Ok(code)
}

fn for_daemon(config: Config) -> Config {
    let disk = Disk {
        read: |path| reader::at(path, |path| vip_base::file::read(path)),
        list: |path| reader::at(path, list_directory),
    };
    config.renewed_from(disk).without_description()
}

/// Loads the configuration again. `store` is the name of the store that the process is using.
///
/// `host_name` is the host name from process startup. It is kept even if the host has been renamed,
/// because vip-manager does the same.
fn reload(cli: &Cli, host_name: &str, store: &str) -> anyhow::Result<Config> {
    // Warn only once, because the daemon also calls this function periodically to check its files.
    static WARNING: Once = Once::new();
    let mut config = load(cli, host_name);
    if !cli.follows()
        && !config
            .as_ref()
            .is_ok_and(|config| !config.groups.is_empty())
    {
        // Once the last file in the config directory is deleted, nothing sets `dcs-type` any more,
        // so retry with the current store.
        let mut same_store = cli.clone();
        same_store.flags.set(DCS_TYPE.name, [store]);
        let empty = load(&same_store, host_name).ok();
        config = empty
            .filter(|config| config.groups.is_empty())
            .map_or(config, Ok);
    }
    let config = config?;
    let now = load_config::host_name()?;
    let values = |config: &Config| {
        let groups = config.groups.iter();
        groups
            .map(|group| group.trigger_value.clone())
            .collect::<Vec<_>>()
    };
    if now != host_name && load(cli, &now).is_ok_and(|other| values(&other) != values(&config)) {
        WARNING.call_once(|| tracing::warn!(
            "this host was renamed to {now}, but vip-elector still uses the name {host_name}; restart vip-elector (and vip-manager, if it runs here) to use the new name"
        ));
    }
    Ok(config)
}
