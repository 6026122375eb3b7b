//! Driver: implements `status --check` for monitoring systems. It always prints one line and
//! returns an exit status, even if something fails or hangs.

use std::process::ExitCode;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow};

use super::target::{self, Purpose, Target};
use super::{load_config, prepare, with_local_cause};
use crate::cli::{Cli, output};
use crate::operate::{self, Settings};
use crate::status::verdict::{Verdict, check_line};

/// The time limit for the check, half a second below the documented maximum of 5 s.
const CHECK_TIMEOUT: Duration = Duration::from_millis(4500);

type Verdicts = Vec<(String, Verdict)>;

/// Runs the check and prints its one-line result. The process must exit afterwards, because
/// background threads may still be blocked.
pub(super) fn run(cli: &Cli) -> ExitCode {
    let (cli, (found_tx, found)) = (cli.clone(), mpsc::channel());
    let checking = thread::Builder::new()
        .spawn(move || found_tx.send(host_verdicts(&cli).map_err(with_local_cause)));
    let checking = checking.context("cannot start a thread for the check");
    let found = checking.and_then(|_| {
        let timed_out = |_| {
            anyhow!("timed out after {CHECK_TIMEOUT:?} waiting for a file, the daemon or the store")
        };
        found.recv_timeout(CHECK_TIMEOUT).map_err(timed_out)?
    });
    report(&found.unwrap_or_else(|error| failed(String::new(), &error)))
}

/// Reports the usage error `message` as a one-line monitoring result. Returns `None`, without
/// printing, if the command line does not contain `--check`.
pub fn report_check_usage_error(message: &str) -> Option<ExitCode> {
    let is_check = |word: &str| matches!(word.split('=').next(), Some("--check" | "-check"));
    load_config::arguments()
        .iter()
        .find(|argument| argument.to_str().is_some_and(is_check))?;
    let what = message.split("\n\n").next()?.trim_start_matches("error: ");
    Some(report(&[(
        String::new(),
        Verdict::unknown(what, "see vip-elector status --help"),
    )]))
}

fn report(all: &[(String, Verdict)]) -> ExitCode {
    let (line, status) = check_line(all);
    let _ = output::print(&format!("{line}\n"));
    status.into()
}

fn failed(subject: String, error: &anyhow::Error) -> Verdicts {
    vec![(
        subject,
        Verdict::unknown(format!("{error:#}"), "run `vip-elector status`"),
    )]
}

fn host_verdicts(cli: &Cli) -> anyhow::Result<Verdicts> {
    let host_name = prepare(cli)?;
    let cli = &target::resolve_names(cli, &host_name);
    let all = Settings::of_all(&load_config::arguments(), cli)?;
    // Find the services that should run but are stopped. Skip this if no daemon runs at all. In
    // that case, `all` already has the stopped service's config file, so the service would be
    // reported twice.
    let stopped = match all.iter().any(Settings::has_daemon) {
        true => operate::stopped_services(cli),
        false => Some(Vec::new()),
    };
    // Load the configurations one at a time. Each daemon's files are read with its user's
    // permissions, and switching the supplementary groups affects all threads.
    let targets = Vec::from_iter(all.iter().map(|settings| {
        anyhow::Ok((
            settings,
            target::find(settings, Purpose::Operate, &host_name)??,
        ))
    }));
    let mut running = Vec::new();
    for verdicts in operate::concurrently(targets, |target| target.and_then(daemon_verdicts))? {
        running.extend(match verdicts {
            Ok(verdicts) => verdicts,
            Err(error) if all.len() == 1 => return Err(error),
            Err(error) => failed("one daemon".to_owned(), &with_local_cause(error)),
        });
    }
    for (_, verdict) in running.iter_mut().filter(|_| stopped.is_none()) {
        let what = "whether all enabled services are running (no response from systemd)";
        verdict.unchecked.push(what.to_owned());
    }
    let stopped = stopped.into_iter().flatten();
    let stopped = stopped.map(|reason| (String::new(), Verdict::of(reason)));
    Ok(stopped.chain(running).collect())
}

fn daemon_verdicts((settings, target): (&Settings, Target)) -> anyhow::Result<Verdicts> {
    let first = target.config.groups.first().cloned();
    let risk = target
        .invalid_file
        .clone()
        .filter(|_| target.config_errors.is_none());
    let mut verdicts = target.into_reader(settings)?.verdicts(None)?;
    // If a config file on disk is invalid, add that warning to every group's result. The daemon may
    // not have noticed: it rechecks its files only occasionally, and never if it has many groups.
    if let Some((mut risk, group)) = risk.zip(first) {
        risk.what = format!("{}: {}", group.trigger_value, risk.what);
        for (_, verdict) in &mut verdicts {
            verdict.add_risk(&risk);
        }
    }
    Ok(verdicts)
}
