//! Dispatches the command line to a subcommand or to the daemon, and provides its configuration.
//!
//! The daemon uses only its own flags and environment (see `load_config.rs`). `doctor`, `acl-policy`,
//! `check-config` and the operator commands may instead use the settings of a running daemon.
//! `target.rs` loads the configuration and creates the store client for `doctor` and the operator
//! commands.

mod check;
mod examine;
mod key_only;
mod load_config;
mod monitor;
mod operator;
mod pause;
mod serve;
mod status;
mod target;
mod tombstones;

use std::process::ExitCode;

use anyhow::Context;

pub use self::monitor::report_check_usage_error;
pub use self::serve::report_failure_to_systemd;
use crate::cli::{self, Cli, Command, output};
use crate::config::Problems;
use crate::operate::{self, OperatorCommand, PauseCommand, Reload, SettingsError};
use crate::process::privileges;

/// Runs the subcommand, or the daemon if no subcommand was given.
///
/// # Errors
///
/// Fails if the subcommand fails or the daemon cannot start. Once the daemon has started, it logs
/// its errors instead.
pub fn run(cli: &Cli) -> anyhow::Result<ExitCode> {
    if cli.check {
        return Ok(monitor::run(cli));
    }
    let host_name = prepare(cli)?;
    let cli = &target::resolve_names(cli, &host_name);
    if let Some(address) = cli.tombstone_address() {
        return tombstones::run(cli, address, &host_name);
    }
    let host = cli.names.first().cloned();
    let operate = |command| operator::run(cli, &command, &host_name);
    let done = match cli.command {
        None | Some(Command::Follow) => serve::run(cli, host_name),
        Some(Command::CheckConfig) => print(&check::description(cli, &host_name)?),
        Some(Command::AclPolicy) => print(&check::acl_policy(cli, &host_name)?),
        Some(Command::Reload) => print(&Reload::find(cli)?.run()?),
        Some(Command::Doctor) => examine::run(cli, &host_name),
        Some(Command::Status) if cli.open => status::open_page(cli, &host_name),
        Some(Command::Status) => status::run(cli, &host_name),
        Some(Command::History) => status::history(cli, &host_name),
        Some(Command::Switchover) => operate(OperatorCommand::Switchover {
            to: cli.to.clone().or(host),
            groups: cli.groups().to_vec(),
        }),
        Some(Command::Failover) => operate(OperatorCommand::Failover {
            groups: cli.groups().to_vec(),
            force: cli.force,
        }),
        Some(Command::Drain) => operate(OperatorCommand::Drain(host)),
        Some(Command::Resume) => operate(OperatorCommand::Resume(host)),
        Some(Command::Pause) => {
            let (duration, reason) = (cli.duration, cli.reason.clone());
            pause::run(cli, &PauseCommand::Pause { duration, reason }, &host_name)
        }
        Some(Command::Unpause) => pause::run(cli, &PauseCommand::Unpause, &host_name),
        Some(Command::Retire) => operate(OperatorCommand::Retire(host.unwrap_or_default())),
        Some(Command::Rebalance) => operate(OperatorCommand::Rebalance),
    };
    match matches!(cli.command, Some(Command::Status | Command::Doctor)) {
        true => done.map_err(with_local_cause),
        false => done,
    }
}

/// Prefixes `error` with any local fault that is found on a machine running the private etcd. Such
/// a fault may be the real cause: with a wrong clock, even loading the configuration fails.
fn with_local_cause(error: anyhow::Error) -> anyhow::Error {
    match crate::private_etcd::local_problem() {
        Some(problem) => error.context(format!("{problem}\nin addition")),
        None => error,
    }
}

/// Prepares the process, and returns the name of its host.
fn prepare(cli: &Cli) -> anyhow::Result<String> {
    privileges::conceal_memory()?;
    if !cli.is_daemon() {
        crate::daemon::unblock_hangup()?;
    }
    load_config::host_name()
}

/// Returns whether [`run`] failed because no config file or group was specified, by flag or by
/// environment variable.
pub fn lacks_configuration(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(Problems::lack_a_file)
}

/// Returns the exit status for an error of [`run`].
pub fn exit_code(error: &anyhow::Error) -> ExitCode {
    match error.downcast_ref::<privileges::Error>() {
        Some(privileges::Error::Missing(_)) => return cli::EXIT_NO_PERMISSION.into(),
        Some(privileges::Error::Caps(_) | privileges::Error::Refused { .. }) | None => {}
    }
    let is_no_group = matches!(
        error.downcast_ref::<operate::Error>(),
        Some(operate::Error::NoSuchGroup(_))
    );
    let is_invalid = error.is::<Problems>() || error.is::<check::DependsOnVip>();
    if is_no_group || is_invalid || error.is::<SettingsError>() {
        return cli::EXIT_USAGE.into();
    }
    ExitCode::FAILURE
}

fn print(text: &str) -> anyhow::Result<ExitCode> {
    output::print(text).context("cannot write the output")?;
    Ok(ExitCode::SUCCESS)
}
