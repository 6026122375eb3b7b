//! `doctor`: checks this host, and prints the report.

use std::process::ExitCode;

use anyhow::Context;
use vip_store::text::printable;

use super::operator::for_each;
use super::target::{self, Purpose, Target};
use super::{print, typed};
use crate::cli::Cli;
use crate::cli::Restart;
use crate::cli::style::Style;
use crate::config::Problems;
use crate::doctor::{self, report::Level};
use crate::operate::{self, Settings};
use crate::status::verdict::{Reason, drift};

/// The exit status if `--before` forbids a restart: `EX_DATAERR` of sysexits.h.
const EXIT_NO_RESTART: u8 = 65;

/// Runs the doctor. The exit status is a failure if there are problems.
pub(super) fn run(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let typed = typed::arguments();
    // Programs read one report.
    let each = match cli.json {
        true => Vec::new(),
        false => Settings::of_each(&typed, cli)?,
    };
    let broken = Vec::from_iter(each.iter().filter_map(|settings| {
        match target::find(settings, Purpose::Examine, host_name).ok()? {
            Ok(target) => target.broken_file,
            Err(problems) => drift::broken_file(&problems),
        }
    }));
    match each.is_empty() {
        true => examine(&Settings::of(&typed, cli.clone())?, cli, host_name, &[]),
        false => for_each(&each, |settings| {
            let groups = Vec::from_iter(
                settings
                    .reports()
                    .into_iter()
                    .map(|report| report.group)
                    .take(1),
            );
            print(&format!("the daemon of {}:\n", printable(&groups.concat())))?;
            examine(settings, cli, host_name, &broken)
        }),
    }
}

/// `broken` has a reason for each daemon of this host that would refuse its files.
fn examine(
    settings: &Settings,
    cli: &Cli,
    host_name: &str,
    broken: &[Reason],
) -> anyhow::Result<ExitCode> {
    let Target {
        config,
        mistakes,
        store,
        ..
    } = target::find(settings, Purpose::Examine, host_name)?.map_err(|it| advise(it, settings))?;
    let before = cli.before;
    let has = |word| config.describe().contains(word);
    // Only TLS can hold an upgrade up, and the doctor takes seconds.
    if before == Some(Restart::Upgrade) && !["https://", "ca-file", "ca-path"].into_iter().any(has)
    {
        return Ok(ExitCode::SUCCESS);
    }
    let mut report = doctor::run(
        store,
        &config,
        mistakes.as_ref(),
        host_name,
        settings.user(),
    )?;
    let of_services = match settings.has_daemon() || operate::names_a_group(cli) {
        true => doctor::judge_stopped(&operate::stopped_services(cli).unwrap_or_default()),
        false => doctor::judge_failed_starts(&operate::failed_starts()),
    };
    report.findings.splice(..0, of_services);
    match mistakes {
        Some(_) => doctor::verdict::withdraw_ready(&[], &mut report.findings),
        None if broken.is_empty() => {}
        None => doctor::verdict::withdraw_ready(broken, &mut report.findings),
    }
    let may_restart = before.map(|restart| doctor::restart::judge(restart, &mut report.findings));
    let style = Style::of_output();
    print(&match (settings.cli.json, settings.cli.flags.verbose) {
        (true, _) => report.json().context("writing the report as JSON")?,
        (false, true) => report.whole_text(style),
        (false, false) => report.text(style),
    })?;
    Ok(match (may_restart, report.count(Level::Problem)) {
        (Some(true), _) | (None, 0) => ExitCode::SUCCESS,
        (Some(false), _) => ExitCode::from(EXIT_NO_RESTART),
        (None, _) => ExitCode::FAILURE,
    })
}

/// Adds a hint if the configuration is a follower's, or may not be read. Until it can be read, nobody can say what else is
/// wrong with it.
fn advise(problems: Problems, settings: &Settings) -> anyhow::Error {
    let hint = match problems.lack_permission() {
        true if settings.has_daemon() => {
            "the service's user cannot read a file, so a reload fails, and so does its next start"
                .to_owned()
        }
        true => format!(
            "this user may not look at this host's configuration; {}",
            doctor::AS_ROOT
        ),
        false if problems.suggest_a_follower() => {
            "this seems to be a follower's file, so add --follow".to_owned()
        }
        false => return problems.into(),
    };
    anyhow::Error::from(problems).context(hint)
}
