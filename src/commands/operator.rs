//! Entry point of `switchover`, `failover`, `drain`, `resume`, `retire` and `rebalance`: selects
//! the local daemons that the command applies to, and runs it for each.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::Context;

use super::target::{self, Purpose, Target};
use super::{exit_code, load_config, print, with_local_cause};
use crate::cli::Cli;
use crate::operate::{self, CommandContext, Consent, OperatorCommand, Settings};

const NOTHING_DRAINED: &str = "nothing was drained";
const PATRONI_DECIDES: &str = "Patroni chooses the leader on this host; use patronictl";

/// Runs an operator command. `drain`, `resume`, `retire` and `switchover HOST` apply to all daemons
/// on this host, or to those that run the named groups. The other commands need a single daemon.
/// Flags can select a specific daemon or configuration instead.
pub(super) fn run(
    cli: &Cli,
    command: &OperatorCommand,
    host_name: &str,
) -> anyhow::Result<ExitCode> {
    let typed = load_config::arguments();
    let mut all = match command {
        OperatorCommand::Drain(_) | OperatorCommand::Resume(_) | OperatorCommand::Retire(_) => {
            Settings::of_all(&typed, cli)?
        }
        OperatorCommand::Switchover { to, groups } if to.is_some() || !groups.is_empty() => {
            Settings::of_all(&typed, cli)?
        }
        OperatorCommand::Switchover { .. }
        | OperatorCommand::Failover { .. }
        | OperatorCommand::Rebalance => vec![Settings::of(&typed, cli.clone())?],
    };
    let covers_stopped = matches!(
        command,
        OperatorCommand::Drain(_) | OperatorCommand::Resume(_)
    );
    // `drain` and `resume` also apply to the groups of stopped daemons, so add their config files.
    // Skip this if no daemon runs at all, because `all` then already has the host's only config
    // file.
    let is_complete = match covers_stopped && all.iter().any(Settings::has_daemon) {
        true => add_stopped(&mut all, cli),
        false => true,
    };
    anyhow::ensure!(is_complete || !cli.unless_last, NOTHING_DRAINED);
    let names_follower =
        !cli.groups().is_empty() && all.iter().any(|settings| settings.cli.follows());
    anyhow::ensure!(!names_follower, PATRONI_DECIDES);
    all.retain(|settings| !settings.cli.follows());
    let code = match all.as_slice() {
        [] => anyhow::bail!(PATRONI_DECIDES),
        [only] => {
            let target = usable_target(only, host_name)?;
            execute(only, target, command, consent(cli), host_name)?
        }
        all => execute_for_several(all, command, consent(cli), host_name)?,
    };
    Ok(if is_complete { code } else { ExitCode::FAILURE })
}

/// Adds the config files of this host's stopped daemons to `all`, since those daemons could lead
/// once they start again. Returns `false` if the groups of a stopped daemon are unknown.
pub(super) fn add_stopped(all: &mut Vec<Settings>, cli: &Cli) -> bool {
    let Some(stopped) = operate::stopped_daemons(cli) else {
        operate::warn(
            "WARNING: no response from systemd, so the groups of any stopped daemon are skipped",
        );
        return true;
    };
    let mut is_complete = true;
    for daemon in stopped.into_iter().filter(|daemon| !daemon.is_follower) {
        match daemon.flags {
            Some(flags) => {
                for path in flags.vip_manager_config.iter().chain(&flags.config_dir) {
                    let path = path.display();
                    operate::warn(&format!("using {path}, because its daemon is not running"));
                }
                all.push(Settings::of_stopped(cli.clone(), flags));
            }
            None => {
                operate::warn(&format!(
                    "skipped the groups of a stopped daemon; select them with --config or --config-dir. {}",
                    daemon.reason
                ));
                is_complete = false;
            }
        }
    }
    is_complete
}

/// Runs a command for each of several daemons on this host, continuing after failures. Returns the
/// last non-zero exit status, or success if there is none.
///
/// A drain may need the operator's confirmation, or be refused. That is settled for all daemons
/// first, so that a refusal does not leave the host partly drained.
fn execute_for_several(
    all: &[Settings],
    command: &OperatorCommand,
    consent: Consent,
    host_name: &str,
) -> anyhow::Result<ExitCode> {
    let mut prepared = Vec::new();
    for settings in all {
        let (target, mut consent) = (usable_target(settings, host_name), consent);
        let target = match consent == Consent::Refused {
            true => Ok(target.context(NOTHING_DRAINED)?),
            false => target,
        };
        if let (OperatorCommand::Drain(host), Ok(target)) = (command, &target)
            && consent != Consent::Given
        {
            let who = who(host_name);
            let command_context = context(settings, consent, &who);
            match operate::check_drain(
                &target.config,
                target.config_errors.as_ref(),
                host.as_deref(),
                &command_context,
            ) {
                Ok(agreed) => consent = agreed,
                Err(error)
                    if consent == Consent::Refused
                        || matches!(
                            error,
                            operate::Error::Declined(_) | operate::Error::Refused(_)
                        ) =>
                {
                    return Err(error).context(NOTHING_DRAINED);
                }
                // The check failed for this daemon, but the others must still be drained. The whole
                // drain is abandoned only with `--unless-last`, or if it was refused or declined.
                Err(_) => {}
            }
        }
        prepared.push((settings, target, consent));
    }
    let (mut worst, mut witnessed) = (ExitCode::SUCCESS, 0);
    for (number, (settings, target, consent)) in prepared.into_iter().enumerate() {
        if number > 0 {
            print("\n")?;
        }
        let mut command = command.clone();
        if let OperatorCommand::Switchover { groups, .. } = &mut command {
            *groups = settings.cli.groups().to_vec();
        }
        let first = target
            .iter()
            .find_map(|target| target.config.groups.first());
        let daemon = first
            .map(|group| group.name().to_owned())
            .unwrap_or_default();
        let done =
            target.and_then(|target| execute(settings, target, &command, consent, host_name));
        let code = match done {
            Ok(code) => code,
            Err(error) => match error.downcast_ref() {
                Some(operate::Error::AlreadyLeads(what)) => print(&format!("{what}\n"))?,
                // A switchover to a witness fails only if no daemon has a group that it could lead.
                Some(operate::Error::Witness(_)) if witnessed + 1 < all.len() => {
                    witnessed += 1;
                    print(&format!(
                        "skipped the daemon of {daemon}, because the new leader is only a witness there\n"
                    ))?
                }
                Some(_) | None => report(error),
            },
        };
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

pub(super) fn consent(cli: &Cli) -> Consent {
    match io::stdin().is_terminal() && io::stdout().is_terminal() {
        _ if cli.force => Consent::Given,
        _ if cli.unless_last => Consent::Refused,
        true => Consent::Prompt,
        false => Consent::NoTerminal,
    }
}

/// Returns the operator as `user@host`.
pub(super) fn who(host_name: &str) -> String {
    let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
    format!("{}@{host_name}", user.as_deref().unwrap_or("root"))
}

pub(super) const fn context<'a>(
    settings: &Settings,
    consent: Consent,
    who: &'a str,
) -> CommandContext<'a> {
    CommandContext {
        consent,
        who,
        has_daemon: settings.has_daemon(),
    }
}

fn execute(
    settings: &Settings,
    target: Target,
    command: &OperatorCommand,
    consent: Consent,
    host_name: &str,
) -> anyhow::Result<ExitCode> {
    let who = who(host_name);
    let command_context = context(settings, consent, &who);
    let mistakes = target.config_errors.as_ref();
    Ok(
        match operate::run(
            target.store,
            &target.config,
            mistakes,
            command,
            &command_context,
        )? {
            true => ExitCode::SUCCESS,
            false => ExitCode::FAILURE,
        },
    )
}
