//! Runs `vip-elector doctor` for each daemon on this host, and prints the report.

use std::process::ExitCode;

use anyhow::Context;
use vip_store::text::printable;

use super::operator::for_each;
use super::target::{self, Purpose};
use super::{print, typed};
use crate::cli::Cli;
use crate::cli::Restart;
use crate::cli::style::Style;
use crate::config::Problems;
use crate::doctor;
use crate::doctor::report::{Findings, Level, Report, Subject};
use crate::operate::{self, Settings};
use crate::status::verdict::{Reason, drift};

/// The exit status if `--before` forbids a restart: `EX_DATAERR` of sysexits.h.
const EXIT_NO_RESTART: u8 = 65;

/// Runs the doctor. The exit status is a failure if there are problems.
pub(super) fn run(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let typed = typed::arguments();
    let each = Settings::of_each(&typed, cli)?;
    let broken = Vec::from_iter(each.iter().filter_map(|settings| {
        match target::find(settings, Purpose::Examine, host_name).ok()? {
            Ok(target) => target.broken_file,
            Err(problems) => drift::broken_file(&problems),
        }
    }));
    if each.is_empty() {
        let settings = Settings::of(&typed, cli.clone())?;
        let report = examine(&settings, cli, host_name, &[])?;
        return report.map_or(Ok(ExitCode::SUCCESS), |report| show(report, cli));
    }
    let examine = |settings: &Settings| examine(settings, cli, host_name, &broken);
    if cli.json {
        return show(merge(&each, examine), cli);
    }
    for_each(&each, |settings| {
        let group = first_group(settings).unwrap_or_default();
        print(&format!("the daemon of {}:\n", printable(&group)))?;
        examine(settings)?.map_or(Ok(ExitCode::SUCCESS), |report| show(report, cli))
    })
}

/// Returns the trigger key of the daemon's first group, which identifies the daemon in the report.
fn first_group(settings: &Settings) -> Option<String> {
    Some(settings.reports().into_iter().next()?.group)
}

/// Examines several daemons and merges the results into one report. Daemon-wide findings are
/// attributed to that daemon's first group.
fn merge(
    each: &[Settings],
    examine: impl Fn(&Settings) -> anyhow::Result<Option<Report>>,
) -> Report {
    let mut all = Report {
        version: env!("CARGO_PKG_VERSION"),
        ..Report::default()
    };
    for settings in each {
        let group = first_group(settings);
        let findings = match examine(settings) {
            Ok(report) => report.unwrap_or_default().findings,
            Err(error) => {
                let mut failed = Findings::of(None);
                let what = format!("this daemon was not checked: {error:#}");
                failed.problem(Subject::Daemon, what, "fix the error and rerun doctor");
                failed.done()
            }
        };
        for mut finding in findings {
            finding.group = finding.group.or_else(|| group.clone());
            all.findings.push(finding);
        }
    }
    all
}

/// Runs the checks for one configuration. Returns `None` if `--before` is given and no check could
/// block the restart.
///
/// `broken` has an entry for each daemon on this host whose config files are currently invalid.
fn examine(
    settings: &Settings,
    cli: &Cli,
    host_name: &str,
    broken: &[Reason],
) -> anyhow::Result<Option<Report>> {
    let find = |purpose| target::find(settings, purpose, host_name);
    let files = find(Purpose::Examine)?;
    let are_files_valid = files.as_ref().is_ok_and(|files| files.mistakes.is_none());
    // If the daemon refused a reload, check the configuration that it still uses rather than the
    // files on disk.
    let mut reports = settings.reports().into_iter();
    let (target, rejected) = match reports.any(|report| report.refused_reload.is_some()) {
        true => (find(Purpose::ExamineActive)?, files.ok()),
        false => (files, None),
    };
    let target = target.map_err(|problems| advise(problems, settings))?;
    let (config, mistakes) = (&target.config, target.mistakes.as_ref());
    let has = |word| config.describe().contains(word);
    // Only TLS problems can block an upgrade, so skip the checks, which take seconds, if TLS is not
    // configured.
    let is_upgrade = cli.before == Some(Restart::Upgrade);
    if is_upgrade && !["https://", "ca-file", "ca-path"].into_iter().any(has) {
        return Ok(None);
    }
    let rejected = rejected.as_ref().map(|files| &files.config);
    let user = settings.user();
    let mut report = doctor::run(target.store, config, mistakes, rejected, host_name, user)?;
    let of_services = match settings.has_daemon() || operate::names_a_group(cli) {
        true => doctor::judge_stopped(&operate::stopped_services(cli).unwrap_or_default()),
        false => doctor::judge_failed_starts(&operate::failed_starts()),
    };
    report.findings.splice(..0, of_services);
    match are_files_valid {
        false => doctor::verdict::withdraw_ready(&[], &mut report.findings),
        true if broken.is_empty() => {}
        true => doctor::verdict::withdraw_ready(broken, &mut report.findings),
    }
    Ok(Some(report))
}

/// Prints the report, and returns the exit status.
fn show(mut report: Report, cli: &Cli) -> anyhow::Result<ExitCode> {
    let may_restart = cli
        .before
        .map(|restart| doctor::restart::judge(restart, &mut report.findings));
    let style = Style::of_output();
    print(&match (cli.json, cli.flags.verbose) {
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

/// Converts configuration errors into an error with a hint, if a file is unreadable or seems to be
/// meant for Patroni mode.
fn advise(problems: Problems, settings: &Settings) -> anyhow::Error {
    let hint = match problems.lack_permission() {
        true if settings.has_daemon() => {
            "the service's user cannot read a file, so the next reload or restart will fail"
                .to_owned()
        }
        true => format!(
            "no permission to read this host's configuration; {}",
            doctor::AS_ROOT
        ),
        false if problems.suggest_a_follower() => {
            "this looks like a config file for Patroni mode; add --follow".to_owned()
        }
        false => return problems.into(),
    };
    anyhow::Error::from(problems).context(hint)
}
