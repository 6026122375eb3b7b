//! `status`, `history`, `switchover`, `failover`, `drain`, `resume`, `retire` and `rebalance`: turns their flags into an order for [`operate`].

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use super::target::{self, Purpose, Target};
use super::{exit_code, print, typed, with_local_cause};
use crate::cli::style::Style;
use crate::cli::{Cli, Command};
use crate::operate::{self, CommandContext, Consent, OperatorCommand, Settings, StatusOptions};
use crate::private_etcd::local_trouble;

/// Runs a command on the groups that were typed, or on those of this host's daemon.
pub(super) fn run(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let settings = Settings::of(&typed::arguments(), cli.clone())?;
    if settings.has_daemon() && cli.json {
        name_stopped_services(cli)?;
    }
    carry_out(&settings, host_name)
}

/// Runs a command that is about a whole host: for all daemons of this host if it is not said which one is meant.
pub(super) fn run_for_each(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let mut each = Settings::of_each(&typed::arguments(), cli)?;
    // A follower takes no orders.
    each.retain(|settings| {
        matches!(cli.command, Some(Command::Status | Command::History)) || !settings.cli.follows()
    });
    if each.is_empty() {
        let settings = Settings::of(&typed::arguments(), cli.clone())?;
        let code = carry_out(&settings, host_name);
        if settings.has_daemon() {
            name_stopped_services(cli)?;
        }
        return code;
    }
    let worst = for_each(&each, |settings| carry_out(settings, host_name))?;
    name_stopped_services(cli)?;
    Ok(worst)
}

/// Runs a command for each daemon, also after a failure. Returns the last exit status that is no success.
pub(super) fn for_each(
    each: &[Settings],
    run: impl Fn(&Settings) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    let mut worst = ExitCode::SUCCESS;
    for (number, settings) in each.iter().enumerate() {
        if number > 0 {
            print("\n")?;
        }
        let code = run(settings).unwrap_or_else(|error| {
            let error = with_local_cause(error);
            let _ = writeln!(io::stderr(), "vip-elector: {error:#}");
            exit_code(&error)
        });
        if code != ExitCode::SUCCESS {
            worst = code;
        }
    }
    Ok(worst)
}

/// Ends `status` with the services that are missing in it.
fn name_stopped_services(cli: &Cli) -> anyhow::Result<()> {
    if cli.command != Some(Command::Status) {
        return Ok(());
    }
    for service in operate::stopped_services(cli).unwrap_or_default() {
        if cli.list || cli.json {
            let _ = writeln!(io::stderr(), "vip-elector: {service}");
        } else {
            print(&format!("\nAT RISK: {service}\n"))?;
        }
    }
    Ok(())
}

fn carry_out(settings: &Settings, host_name: &str) -> anyhow::Result<ExitCode> {
    let cli = &settings.cli;
    let order = order(cli);
    if cli.follows() && !matches!(order, OperatorCommand::Status(_)) {
        let why = "this host follows Patroni, and Patroni chooses the leader: use patronictl";
        return Err(operate::Error::Refused(why.to_owned()).into());
    }
    let found = target::find(settings, Purpose::Operate, host_name)?;
    if cli.open {
        operate::open_page(found?.config.listen)?;
        return Ok(ExitCode::SUCCESS);
    }
    let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
    let place = CommandContext {
        terminal: io::stdout().is_terminal(),
        style: Style::of_output(),
        consent: match io::stdin().is_terminal() && io::stdout().is_terminal() {
            _ if cli.force => Consent::Given,
            _ if cli.unless_last => Consent::Refused,
            true => Consent::ToBeAsked,
            false => Consent::Assumed,
        },
        has_daemon: settings.has_daemon(),
        who: &format!("{}@{host_name}", user.as_deref().unwrap_or("root")),
    };
    let is_history = cli.command == Some(Command::History);
    let well = match (found, &order) {
        (Ok(target), OperatorCommand::Status(wanted)) if is_history => {
            if let Some(mistakes) = &target.mistakes {
                let _ = writeln!(io::stderr(), "vip-elector: {mistakes}");
            }
            operate::show_history(&target.config, wanted, &place)?
        }
        (Ok(Target { config, .. }), OperatorCommand::Status(wanted)) if cli.follows() => {
            operate::show_follower(&config, wanted, &place)?
        }
        (
            Ok(Target {
                config,
                mistakes,
                store,
                ..
            }),
            _,
        ) => {
            let prints_commands =
                config.wording().is_private && matches!(order, OperatorCommand::Status(_));
            let managed = prints_commands
                .then(|| target::managed(settings, host_name))
                .flatten();
            operate::run(
                store,
                &config,
                managed.as_ref(),
                mistakes.as_ref(),
                &order,
                &place,
            )?
        }
        // The daemon could not be asked for its active files: it has no control socket, or this user
        // may not connect to it.
        (Err(problems), OperatorCommand::Status(wanted))
            if settings.has_daemon() && !is_history =>
        {
            let cause = local_trouble()
                .map(|trouble| trouble + "\n\n")
                .unwrap_or_default();
            let why = format!(
                "{cause}the configuration of the running daemon cannot be read again:\n{problems}"
            );
            operate::status_without_configuration(settings.reports(), &why, wanted, &place)?
        }
        (Err(problems), _) if settings.has_daemon() => {
            let why = "the daemon goes on with the configuration that it has read before; correct the file, or name \
                       only the group with --trigger-key";
            return Err(anyhow::Error::from(problems).context(why));
        }
        (Err(problems), _) => return Err(problems.into()),
    };
    Ok(match well {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

/// Returns what a command for operators is to do.
fn order(cli: &Cli) -> OperatorCommand {
    let (to, host, groups) = (&cli.to, cli.names.first(), cli.groups().to_vec());
    match cli.command {
        Some(Command::Switchover) => OperatorCommand::Switchover {
            to: to.as_ref().or(host).cloned(),
            groups,
        },
        Some(Command::Failover) => OperatorCommand::Failover {
            groups,
            force: cli.force,
        },
        Some(Command::Drain) => OperatorCommand::Drain(host.cloned()),
        Some(Command::Resume) => OperatorCommand::Resume(host.cloned()),
        Some(Command::Retire) => OperatorCommand::Retire(host.cloned().unwrap_or_default()),
        Some(Command::Rebalance) => OperatorCommand::Rebalance,
        Some(
            Command::Status
            | Command::History
            | Command::CheckConfig
            | Command::AclPolicy
            | Command::Doctor
            | Command::Reload
            | Command::Follow,
        )
        | None => OperatorCommand::Status(StatusOptions {
            groups,
            list: cli.list,
            json: cli.json,
            watch: cli.watch,
            wide: cli.wide,
        }),
    }
}
