//! Runs `vip-elector doctor` for each daemon on this host, and prints the report.

use std::fs::File;
use std::process::ExitCode;

use anyhow::Context;

use super::target::{self, Purpose};
use super::{exit_code, load_config, print, with_local_cause};
use crate::cli::style::Style;
use crate::cli::{Cli, EXIT_USAGE, Restart};
use crate::config::Problems;
use crate::daemon::store::{AccessError, AdminClient};
use crate::doctor::report::{Findings, Level, Report, Subject};
use crate::doctor::{self, Examination};
use crate::operate::{self, Settings};
use crate::private_etcd::KEY;

/// The exit status of `doctor --before` if it finds that the upcoming restart of the service must
/// not go ahead. It is `EX_DATAERR` of sysexits.h.
const EXIT_NO_RESTART: u8 = 65;

/// A configuration whose files have been read, and whose other checks are still to be run.
struct Prepared {
    examination: Examination,
    store: Result<AdminClient, AccessError>,
    has_daemon: bool,
    are_files_valid: bool,
    /// Whether the files on disk yield no usable group at all.
    are_files_unusable: bool,
}

/// Runs the doctor. The exit status is a failure if there are problems.
pub(super) fn run(cli: &Cli, host_name: &str) -> anyhow::Result<ExitCode> {
    let all = Settings::of_all(&load_config::arguments(), cli)?;
    let (report, code) = match &all[..] {
        [only] => match prepare(only, cli, host_name)? {
            Some(prepared) => examine(prepared, cli, host_name)?,
            None => return Ok(ExitCode::SUCCESS),
        },
        all => examine_several(all, cli, host_name)?,
    };
    let style = Style::of_output();
    print(&match (cli.json, cli.flags.verbose) {
        (true, _) => report.json().context("cannot write the report as JSON")?,
        (false, true) => report.whole_text(style),
        (false, false) => report.text(style),
    })?;
    Ok(code)
}

/// Examines several daemons concurrently. Returns one report on all of them, and the last exit
/// status that is not a success.
fn examine_several(
    all: &[Settings],
    cli: &Cli,
    host_name: &str,
) -> anyhow::Result<(Report, ExitCode)> {
    // Read the daemons' files one daemon at a time. Each daemon's files are read with its user's
    // permissions, and switching the supplementary groups affects all threads.
    let prepared =
        Vec::from_iter(all.iter().filter_map(|settings| {
            Some((settings, prepare(settings, cli, host_name).transpose()?))
        }));
    let are_files_valid = prepared.iter().all(|(_, prepared)| {
        prepared
            .as_ref()
            .is_ok_and(|prepared| prepared.are_files_valid)
    });
    let results = operate::concurrently(prepared, |(settings, prepared)| {
        let examined = prepared.and_then(|prepared| {
            examine(
                Prepared {
                    are_files_valid,
                    ..prepared
                },
                cli,
                host_name,
            )
        });
        let (report, code) = examined.unwrap_or_else(|error| {
            let code = exit_code(&error);
            (unchecked(error), code)
        });
        let mut findings = report.findings.iter();
        let group = findings.find_map(|finding| finding.group.clone());
        let group = group.or_else(|| Some(settings.reports().into_iter().next()?.group));
        ((group, report), code)
    })?;
    let (reports, codes): (Vec<_>, Vec<_>) = results.into_iter().unzip();
    let failure = codes.into_iter().rfind(|code| *code != ExitCode::SUCCESS);
    Ok((
        Report::merge(&reports, !cli.json),
        failure.unwrap_or(ExitCode::SUCCESS),
    ))
}

/// Returns the report on a daemon that could not be examined.
fn unchecked(error: anyhow::Error) -> Report {
    let mut findings = Findings::of(None);
    let what = format!("this daemon was not checked: {:#}", with_local_cause(error));
    findings.problem(Subject::Daemon, what, "fix the error and rerun doctor");
    Report {
        findings: findings.done(),
        ..Report::default()
    }
}

/// Reads the files of one configuration, as the first stage of `doctor`. Returns `None` if there is
/// nothing to check: `--before upgrade` only looks for TLS problems, and TLS is not configured.
fn prepare(settings: &Settings, cli: &Cli, host_name: &str) -> anyhow::Result<Option<Prepared>> {
    let find = |purpose| target::find(settings, purpose, host_name);
    let files = find(Purpose::Examine)?;
    let are_files_unusable = files.is_err();
    let mistakes = files
        .as_ref()
        .map_or_else(Some, |files| files.config_errors.as_ref());
    // Normally, check the config files on disk. Check the configuration that the running daemon has
    // loaded instead in two cases:
    //
    // - The daemon has refused a reload.
    // - The files have errors. This does not apply to a file that is merely unreadable, which gets
    //   its own advice. Nor does it apply to `--before`, which asks whether a restart would work,
    //   and a restart reads the files.
    let has_typo = mistakes.is_some_and(|mistakes| !mistakes.lack_permission());
    let mut reports = settings.reports().into_iter();
    let is_refused = reports.any(|report| report.refused_reload.is_some());
    let uses_active = is_refused || has_typo && settings.has_daemon() && cli.before.is_none();
    let (target, rejected, mistakes) = match (uses_active, files) {
        (true, Ok(files)) => (
            find(Purpose::ExamineActive)?,
            Some(files.config),
            files.config_errors,
        ),
        (true, Err(mistakes)) => (find(Purpose::ExamineActive)?, None, Some(mistakes)),
        (false, files) => (files, None, None),
    };
    let target = target.map_err(|problems| with_config_hint(problems, settings))?;
    let has = |word| target.config.describe().contains(word);
    // Only TLS problems can block an upgrade, so skip the checks, which take seconds, if TLS is not
    // configured.
    let is_upgrade = cli.before == Some(Restart::Upgrade);
    if is_upgrade && !["https://", "ca-file", "ca-path"].into_iter().any(has) {
        return Ok(None);
    }
    let mistakes = mistakes.or(target.config_errors);
    Ok(Some(Prepared {
        are_files_valid: mistakes.is_none(),
        are_files_unusable,
        examination: doctor::prepare(target.config, mistakes, rejected, settings.user())?,
        store: target.store,
        has_daemon: settings.has_daemon(),
    }))
}

/// Runs the remaining checks of one configuration. Returns the report and the exit status.
fn examine(prepared: Prepared, cli: &Cli, host_name: &str) -> anyhow::Result<(Report, ExitCode)> {
    let mut report = doctor::run(&prepared.examination, prepared.store, host_name)?;
    let of_services = match prepared.has_daemon || operate::names_a_group(cli) {
        true => {
            doctor::stopped_service_findings(&operate::stopped_services(cli).unwrap_or_default())
        }
        false => doctor::failed_start_findings(&operate::failed_starts()),
    };
    report.findings.splice(..0, of_services);
    // Drop the findings that report a group as ready if a config file on this host is invalid.
    report
        .findings
        .retain(|finding| prepared.are_files_valid || !finding.is_ready);
    let may_restart = cli
        .before
        .map(|restart| doctor::restart::evaluate(restart, &mut report.findings));
    let code = match (may_restart, report.count(Level::Problem)) {
        (None, _) if prepared.are_files_unusable => ExitCode::from(EXIT_USAGE),
        (Some(true), _) | (None, 0) => ExitCode::SUCCESS,
        (Some(false), _) => ExitCode::from(EXIT_NO_RESTART),
        (None, _) => ExitCode::FAILURE,
    };
    Ok((report, code))
}

/// Converts configuration errors into an error with a hint, if a file is unreadable or seems to be
/// meant for Patroni mode.
fn with_config_hint(problems: Problems, settings: &Settings) -> anyhow::Error {
    let hint = match problems.lack_permission() {
        true if settings.has_daemon() => {
            let advice = chgrp_advice(&problems, settings);
            format!(
                "the service's user cannot read a file, so the next reload or restart will fail{advice}"
            )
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

/// Returns advice for each unreadable config file, with a separator before each. The advice is
/// empty unless the daemon has the private etcd's group, which lets it read that etcd's key.
fn chgrp_advice(problems: &Problems, settings: &Settings) -> String {
    let has_group = settings.with_permissions(|| File::open(KEY).is_ok());
    if !has_group.unwrap_or_default() {
        return String::new();
    }
    let files = problems.unreadable_files().into_iter();
    files
        .filter(|file| file.extension().is_some_and(|ending| ending == "yml"))
        .map(|file| ["; ", &doctor::private_file_advice(&file.to_string_lossy())].concat())
        .collect()
}
