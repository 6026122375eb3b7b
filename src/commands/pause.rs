//! Entry point of `pause` and `unpause`: selects the local daemons that the command applies to,
//! checks the command for all of them, and then carries it out.

use std::process::ExitCode;

use super::load_config;
use super::operator::{add_stopped, consent, context, report, usable_target, who};
use crate::cli::Cli;
use crate::operate::{Error, PauseCommand, PausePlan, Settings};

pub(super) fn run(cli: &Cli, command: &PauseCommand, host_name: &str) -> anyhow::Result<ExitCode> {
    let mut all = Settings::of_all(&load_config::arguments(), cli)?;
    let is_for_all = cli.groups().is_empty();
    let covers_stopped = is_for_all && all.iter().any(Settings::has_daemon);
    let is_complete = !covers_stopped || add_stopped(&mut all, cli);
    if all.iter().any(|settings| settings.cli.follows()) {
        let instead = match command {
            PauseCommand::Pause { .. } => "patronictl pause",
            PauseCommand::Unpause => "patronictl resume",
        };
        all.retain(|settings| !settings.cli.follows());
        let why = format!("Patroni chooses the leader on this host; use `{instead}`");
        anyhow::ensure!(is_for_all && !all.is_empty(), why);
        crate::operate::warn(&format!(
            "skipped the VIPs that follow Patroni; for those, use `{instead}`"
        ));
    }
    let (who, mut plans) = (who(host_name), Vec::new());
    let mut code = ExitCode::from(u8::from(!is_complete));
    for settings in &all {
        let checked = usable_target(settings, host_name).and_then(|target| {
            Ok(PausePlan::check(
                command,
                target.store.map_err(Error::from)?,
                (target.config, target.config_errors.as_ref()),
                settings.cli.groups(),
                context(settings, consent(cli), &who),
            )?)
        });
        match checked {
            Ok(plan) => plans.push(plan),
            Err(error) if all.len() == 1 || is_refusal(&error) => return Err(error),
            // One daemon's broken file or store must not keep the others' groups from changing.
            Err(error) => code = report(error),
        }
    }
    for plan in plans {
        match plan.apply() {
            Ok(true) => {}
            Ok(false) => code = ExitCode::FAILURE,
            Err(error) => code = report(error.into()),
        }
    }
    Ok(code)
}

fn is_refusal(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(Error::Refused(_) | Error::Declined(_))
    )
}
