//! Driver: `status --check`, one line and an exit status for a monitoring system, whatever fails or hangs.

use std::process::ExitCode;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, anyhow};

use super::target::{self, Purpose, Target};
use super::{prepare, typed, with_local_cause};
use crate::cli::style::Style;
use crate::cli::{Cli, output};
use crate::operate::{self, CommandContext, Consent, Settings};
use crate::status::verdict::{Verdict, check_line};

/// Leaves half a second of the five that are promised.
const CHECK_TIMEOUT: Duration = Duration::from_millis(4500);

const NO_THREAD: &str = "starting a thread for the check";

type Verdicts = Vec<(String, Verdict)>;

/// Prints the line. The process must end afterwards, because threads may still hang.
pub(super) fn run(cli: &Cli) -> ExitCode {
    let (cli, (found_tx, found)) = (cli.clone(), mpsc::channel());
    let asking = thread::Builder::new()
        .spawn(move || found_tx.send(of_host(&cli).map_err(with_local_cause)));
    let found = asking.context(NO_THREAD).and_then(|_| {
        let late = |_| {
            anyhow!("a file, the daemon or the store has not answered within {CHECK_TIMEOUT:?}")
        };
        found.recv_timeout(CHECK_TIMEOUT).map_err(late)?
    });
    report(&found.unwrap_or_else(|error| failed(String::new(), &error)))
}

/// Prints the line for a command line that was refused with this message, if it has `--check`.
pub fn refuse_check(message: &str) -> Option<ExitCode> {
    let is_check = |word: &str| matches!(word.split('=').next(), Some("--check" | "-check"));
    typed::arguments()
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
        Verdict::unknown(format!("{error:#}"), "see vip-elector status"),
    )]
}

fn of_host(cli: &Cli) -> anyhow::Result<Verdicts> {
    let (host_name, typed) = (prepare(cli)?, typed::arguments());
    let stopped = operate::stopped_services(cli);
    let with_services = |mut running: Verdicts| {
        for (_, verdict) in running.iter_mut().filter(|_| stopped.is_none()) {
            verdict
                .unchecked
                .push("whether all enabled services run: systemd does not answer".to_owned());
        }
        let stopped = stopped.into_iter().flatten();
        Vec::from_iter(
            stopped
                .map(|reason| (String::new(), Verdict::of(reason)))
                .chain(running),
        )
    };
    let find = |settings| anyhow::Ok(target::find(settings, Purpose::Operate, &host_name)??);
    let each = Settings::of_each(&typed, cli)?;
    if each.is_empty() {
        let settings = Settings::of(&typed, cli.clone())?;
        let running = of_daemon(&settings, &find(&settings)?)?;
        // Without any daemon, the settings are those of the stopped service, which has had its verdict.
        return Ok(if settings.has_daemon() {
            with_services(running)
        } else {
            running
        });
    }
    // One after the other, because the whole process takes the groups of each daemon's user.
    let targets = Vec::from_iter(each.iter().map(find));
    thread::scope(|scope| {
        let mut asked = Vec::new();
        for (settings, target) in each.iter().zip(targets) {
            let ask = move || {
                let found = target.and_then(|target| of_daemon(settings, &target));
                found.unwrap_or_else(|error| {
                    failed("one daemon".to_owned(), &with_local_cause(error))
                })
            };
            asked.push(
                thread::Builder::new()
                    .spawn_scoped(scope, ask)
                    .context(NO_THREAD)?,
            );
        }
        // A panic has ended the process.
        let asked = asked.into_iter();
        let running = asked.flat_map(|thread| thread.join().unwrap_or_default());
        Ok(with_services(running.collect()))
    })
}

fn of_daemon(settings: &Settings, target: &Target) -> anyhow::Result<Verdicts> {
    let place = CommandContext {
        terminal: false,
        style: Style::Plain,
        consent: Consent::Refused,
        who: "",
        has_daemon: settings.has_daemon(),
    };
    let mut verdicts = operate::verdicts(
        &target.config,
        target.mistakes.as_ref(),
        settings.cli.groups(),
        &place,
    )?;
    // The daemon looks at its files only now and then, and a large one never.
    if let (Some(mut risk), None, Some(group)) = (
        target.broken_file.clone(),
        &target.mistakes,
        target.config.groups.first(),
    ) {
        risk.what = format!("{}: {}", group.trigger_value, risk.what);
        for (_, verdict) in &mut verdicts {
            verdict.add_risk(&risk);
        }
    }
    Ok(verdicts)
}
