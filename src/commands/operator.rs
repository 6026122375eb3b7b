//! Entry point of `switchover`, `failover`, `drain`, `resume`, `retire` and `rebalance`: selects
//! the local daemons that the command applies to, and runs it for each.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use super::target::{self, Purpose, Target};
use super::{exit_code, print, typed, with_local_cause};
use crate::cli::{Cli, Command};
use crate::operate::{self, CommandContext, Consent, OperatorCommand, Settings};

/// Runs an operator command. `drain`, `resume` and `retire` apply to all daemons on this host, and
/// the other commands to the one daemon that runs the named groups. Flags can select a specific
/// daemon or configuration instead.
pub(super) fn run(cli: &Cli, order: &OperatorCommand, host_name: &str) -> anyhow::Result<ExitCode> {
    let typed = typed::arguments();
    let mut all = match matches!(
        cli.command,
        Some(Command::Drain | Command::Resume | Command::Retire)
    ) {
        true => Settings::of_all(&typed, cli)?,
        false => vec![Settings::of(&typed, cli.clone())?],
    };
    all.retain(|settings| !settings.cli.follows());
    match all.as_slice() {
        [] => anyhow::bail!("Patroni chooses the leader on this host; use patronictl"),
        [only] => carry_out(only, order, host_name),
        all => for_each(all, |settings| carry_out(settings, order, host_name)),
    }
}

/// Calls `run` for each daemon's settings, continuing after failures. Returns the last non-zero
/// exit status, or success if there is none.
fn for_each(
    each: &[Settings],
    run: impl Fn(&Settings) -> anyhow::Result<ExitCode>,
) -> anyhow::Result<ExitCode> {
    let mut worst = ExitCode::SUCCESS;
    for (number, settings) in each.iter().enumerate() {
        if number > 0 {
            print("\n")?;
        }
        let code = run(settings).unwrap_or_else(report);
        if code != ExitCode::SUCCESS {
            worst = code;
        }
    }
    Ok(worst)
}

/// Prints the error from one of several daemons, and returns the matching exit status.
pub(super) fn report(error: anyhow::Error) -> ExitCode {
    let error = with_local_cause(error);
    operate::warn(&format!("{error:#}"));
    exit_code(&error)
}

/// Loads the configuration and store client for an operator command, and fails if the configuration
/// is unusable.
pub(super) fn usable_target(settings: &Settings, host_name: &str) -> anyhow::Result<Target> {
    let found = target::find(settings, Purpose::Operate, host_name)?;
    found.map_err(|problems| match settings.has_daemon() {
        true => anyhow::Error::from(problems).context(
            "the config file is invalid, so the daemon keeps using what it has read before; fix the file, or select the group with --trigger-key",
        ),
        false => problems.into(),
    })
}

fn carry_out(
    settings: &Settings,
    order: &OperatorCommand,
    host_name: &str,
) -> anyhow::Result<ExitCode> {
    let target = usable_target(settings, host_name)?;
    let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
    let place = CommandContext {
        consent: match io::stdin().is_terminal() && io::stdout().is_terminal() {
            _ if settings.cli.force => Consent::Given,
            _ if settings.cli.unless_last => Consent::Refused,
            true => Consent::ToBeAsked,
            false => Consent::Assumed,
        },
        has_daemon: settings.has_daemon(),
        who: &format!("{}@{host_name}", user.as_deref().unwrap_or("root")),
    };
    let mistakes = target.mistakes.as_ref();
    Ok(
        match operate::run(target.store, &target.config, mistakes, order, &place)? {
            true => ExitCode::SUCCESS,
            false => ExitCode::FAILURE,
        },
    )
}
