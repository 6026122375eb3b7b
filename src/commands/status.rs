//! Entry point of `status` and `history`: prints one combined report for all selected daemons.

use std::process::ExitCode;

use super::operator::{report, usable_target};
use super::target::{self, Purpose};
use super::{load_config, print};
use crate::cli::Cli;
use crate::operate::{self, Settings, StatusReader};
use crate::private_etcd::local_problem;

pub(super) fn run(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let all = Settings::of_all(&load_config::arguments(), cli)?;
    if all.iter().any(Settings::has_daemon) {
        for service in operate::stopped_services(cli).unwrap_or_default() {
            if cli.list || cli.json {
                operate::warn(&service.to_string());
            } else {
                print(&format!("AT RISK: {service}\n\n"))?;
            }
        }
    }
    show_all(
        &all,
        |settings| reader(settings, host_name),
        |readers| operate::show_status(readers, cli),
    )
}

pub(super) fn history(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    show_all(
        &Settings::of_all(&load_config::arguments(), cli)?,
        |settings| {
            let target = usable_target(settings, host_name)?;
            if let Some(mistakes) = &target.config_errors {
                operate::warn(&mistakes.to_string());
            }
            Ok((target.config, settings.cli.groups()))
        },
        |sources| operate::show_history(sources, cli),
    )
}

pub(super) fn open_page(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let settings = Settings::of(&load_config::arguments(), cli.clone())?;
    let target = target::find(&settings, Purpose::Operate, host_name)??;
    operate::open_page(target.config.listen)?;
    Ok(ExitCode::SUCCESS)
}

/// Calls `prepare` for each daemon's settings, and passes the results to `show`. If `prepare` fails
/// for one of several daemons, the error is printed and the others are still shown.
fn show_all<'a, T>(
    all: &'a [Settings],
    prepare: impl Fn(&'a Settings) -> anyhow::Result<T>,
    show: impl FnOnce(&[T]) -> Result<bool, operate::Error>,
) -> anyhow::Result<ExitCode> {
    let (mut sources, mut code) = (Vec::new(), ExitCode::SUCCESS);
    // Load the configurations one at a time. Each daemon's files are read with its user's
    // permissions, and switching the supplementary groups affects all threads.
    for settings in all {
        match prepare(settings) {
            Ok(source) => sources.push(source),
            Err(error) if all.len() == 1 => return Err(error),
            Err(error) => code = report(error),
        }
    }
    Ok(if show(&sources)? {
        code
    } else {
        ExitCode::FAILURE
    })
}

fn reader<'a>(settings: &'a Settings, host_name: &str) -> anyhow::Result<StatusReader<'a>> {
    let target = match target::find(settings, Purpose::Operate, host_name)? {
        Ok(target) => target,
        // A daemon is running, but its config files have errors, so we do not know how to reach the
        // store. Fetching the daemon's in-memory copy of the files has failed too (no control
        // socket, or no permission). Show only the status that the daemon itself reports.
        Err(problems) if settings.has_daemon() => {
            let cause = local_problem().map(|trouble| trouble + "\n\n");
            let why = format!(
                "{}cannot read the running daemon's configuration:\n{problems}",
                cause.unwrap_or_default()
            );
            return Ok(StatusReader::of_daemon(settings, why)?);
        }
        Err(problems) => return Err(problems.into()),
    };
    // With the private etcd, `status` may print commands for adding the VIPs and routes manually,
    // so it needs their configuration.
    let prints_commands = target.config.wording().is_private && !settings.cli.follows();
    let managed = prints_commands.then(|| target::managed(settings, host_name));
    // If a config file is invalid, its errors have already been printed as a warning, so the report
    // need not repeat them. With `--watch` it must, because redrawing erases the warning.
    let has_warned = target.invalid_file.is_some() && !settings.cli.watch;
    let reader = target
        .into_reader(settings)?
        .with_managed(managed.flatten());
    Ok(reader.omitting_refused_reload(has_warned))
}
