//! `doctor`: checks this host, and prints the report.

use std::process::ExitCode;

use anyhow::Context;

use super::target::{self, Purpose, Target};
use super::{print, typed};
use crate::cli::Cli;
use crate::cli::style::Style;
use crate::config::Problems;
use crate::doctor::{self, report::Level};
use crate::operate::{self, Settings};

/// Runs the doctor. The exit status is a failure if there are problems.
pub(super) fn run(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let settings = Settings::of(&typed::arguments(), cli.clone())?;
    let Target {
        config,
        mistakes,
        store,
    } = target::find(&settings, Purpose::Examine, host_name)?.map_err(advise)?;
    let mut report = doctor::run_with(
        store,
        &config,
        mistakes.as_ref(),
        host_name,
        settings.user(),
    )?;
    if !settings.has_daemon() && !operate::names_a_group(cli) {
        report
            .findings
            .splice(..0, doctor::judge_failed_starts(&operate::failed_starts()));
    }
    let (flags, style) = (&settings.cli.flags, Style::of_output());
    print(&match (flags.json, flags.verbose) {
        (true, _) => report.json().context("writing the report as JSON")?,
        (false, true) => report.whole_text(style),
        (false, false) => report.text(style),
    })?;
    Ok(match report.count(Level::Problem) {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

/// Adds a hint if the user may not read the configuration. Until it can be read, nobody can say what else is wrong with it.
fn advise(problems: Problems) -> anyhow::Error {
    let lacks_permission = problems.lack_permission();
    let error = anyhow::Error::from(problems);
    match lacks_permission {
        true => error.context(format!(
            "this user may not look at this host's configuration; {}",
            doctor::AS_ROOT
        )),
        false => error,
    }
}
