//! Driver: `cargo lab verdicts --week`, which runs a week's worth of routine events on a healthy
//! cluster, and checks the verdicts for false alarms.

mod advice;
mod judge;
mod plan;
mod report;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use vip_lab::history::History;
use vip_lab::observer::Stalls;
use vip_lab::time::{since_start, until};
use vip_lab::verdict_check::daemon_status;
use vip_lab::worker::Worker;
use vip_lab::{parts, runner, sandbox};

use self::judge::{Played, Record};
use self::plan::{Event, LOSS_PERCENT};
use super::judge::Statement;
use super::query::{self, Source};
use crate::support::init_cluster::{
    Host, Layout, Service, Site, Software, flush_firewall, retry_until,
};
use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::milliseconds;

/// The pause between two events.
const REST: Duration = Duration::from_secs(13);
/// The pause between queries of each daemon's `/status`, and between runs of the `status` command.
const DAEMON_PAUSE: Duration = Duration::from_millis(300);
const COMMAND_PAUSE: Duration = Duration::from_millis(700);
/// How long a new daemon may take to answer.
const START_LIMIT: Duration = Duration::from_secs(30);

struct Week<'a> {
    site: Site,
    daemon: &'a Path,
    /// Whether each machine is off or paused, and must therefore not be queried.
    away: Arc<[AtomicBool; 3]>,
    record: Record,
}

/// Runs the `--week` test in a new process, because only a single-threaded process can enter the
/// sandbox.
pub(super) fn run_in_subprocess(daemon: &Path) -> anyhow::Result<bool> {
    let mut week = Command::new("/proc/self/exe");
    week.args(["verdicts", "--week", "--daemon"]).arg(daemon);
    Ok(week.status().context("cannot start the week")?.success())
}

/// Runs the `--week` test, and returns whether it passed.
pub(super) fn run(seed: u64, daemon: &Path) -> anyhow::Result<bool> {
    ensure!(daemon.is_file(), "{} is not a file", daemon.display());
    let software = Software::Ours {
        daemon: daemon.to_owned(),
        etcd: parts::etcd()?,
    };
    let screen = Screen::new();
    let logs = logs::fresh("verdicts", &format!("week-{seed}-"))?;
    screen.note(&format!("logs: {}", logs.display()));
    sandbox::enter()?;
    runner::take_priority_of_units();
    let stalls = Stalls::watch()?;
    // Keep etcd's data in memory, so that other disk activity on this machine cannot slow it down.
    let layout = Layout::plain(Service::Checked);
    let site = Site::start("", &software, layout, Path::new("/run"), &logs)?;
    query::until_ready(&site)?;
    let record = Record {
        machines: Vec::from_iter(site.hosts.iter().map(|host| host.name().to_owned())),
        ..Record::default()
    };
    let mut week = Week {
        site,
        daemon,
        away: Arc::default(),
        record,
    };

    let said = History::default();
    let askers = week.poll_verdicts(&said)?;
    for event in plan::draw(seed) {
        if let Err(error) = week.play(event, screen) {
            week.record.errors.push(format!("{event}: {error:#}"));
            break;
        }
        sleep(REST);
    }
    drop(askers);
    let Week {
        site, mut record, ..
    } = week;
    record.statements = said.read(<[_]>::to_vec);
    record.service = judge::service(&site.probe.answers());

    let line = |(at, text)| format!("{:9.3} {text}\n", since_start(at).as_secs_f64());
    let timeline = report::timeline(&record, site.moves()?).into_iter();
    fs::write(
        logs.join("verdicts.log"),
        String::from_iter(timeline.map(line)),
    )?;
    let mut lines = [report::offenders(&record), report::figures(&record)].concat();
    let stall = stalls.longest().map(milliseconds);
    lines.extend(stall.map(|time| format!("this machine stalled for up to {time}")));
    let mistakes = record.mistakes();
    lines.extend(mistakes.iter().map(|mistake| format!("FAILED: {mistake}")));
    let (text, file) = (lines.join("\n") + "\n", logs.join("report.txt"));
    fs::write(&file, &text)?;
    screen.plain(&text);
    let result = if mistakes.is_empty() {
        "passed"
    } else {
        "failed"
    };
    screen.verdict(
        mistakes.is_empty(),
        &format!("the week of seed {seed} has {result}: {}", file.display()),
    );
    Ok(mistakes.is_empty())
}

impl Week<'_> {
    /// Starts threads that poll the verdicts until they are dropped. Each source has its own
    /// thread, so that a slow one delays no other.
    fn poll_verdicts(&self, said: &History<Statement>) -> anyhow::Result<Vec<Worker>> {
        let mut askers = Vec::new();
        for (number, host) in self.site.hosts.iter().enumerate() {
            for program in [None, Some(self.daemon.to_owned())] {
                let (console, away, said) = (host.console(), self.away.clone(), said.clone());
                askers.push(Worker::start("asker", move |stop| {
                    let (source, pause) = match &program {
                        None => (Source::Daemon, DAEMON_PAUSE),
                        Some(program) => (Source::Json(program), COMMAND_PAUSE),
                    };
                    while stop.pause(pause) {
                        if !away[number].load(Ordering::Relaxed) {
                            said.push(source.ask(&console));
                        }
                    }
                })?);
            }
        }
        Ok(askers)
    }

    fn play(&mut self, event: Event, screen: Screen) -> anyhow::Result<()> {
        let leader = retry_until("a leader", || self.site.leader())?;
        let (target, names) = (event.target(leader), &self.record.machines);
        let machine = names[target].clone();
        let title = format!(
            "{event} ({} leads, etcd's leader is {})",
            names[leader],
            names[self.site.raft_leader()?.0]
        );
        screen.fault(&title);
        let start = Instant::now();
        let result = self.apply(event, target);
        let during = start..Instant::now();
        self.record.events.push(Played {
            event,
            machine,
            title,
            during,
        });
        result
    }

    /// Applies `event` to the machine `target`, and blocks until the event is over and that
    /// machine's daemon responds again.
    fn apply(&mut self, event: Event, target: usize) -> anyhow::Result<()> {
        let (site, away) = (&mut self.site, &self.away[target]);
        let console = site.hosts[target].console();
        match event {
            Event::Switchover => {
                let said = console.operate(self.daemon, &["switchover"]).output()?;
                if !said.status.success() {
                    self.record.errors.push(format!("{event}: {said:?}"));
                }
            }
            Event::Reload => {
                for host in &site.hosts {
                    host.signal_daemon(Signal::SIGHUP)?;
                }
            }
            Event::Restart(_) => site.restart_daemon(target)?,
            Event::Reboot(_, time) => {
                site.shut_down(target)?;
                away.store(true, Ordering::Relaxed);
                console.signal_all(Signal::SIGKILL)?;
                site.hosts[target].crash()?;
                flush_firewall(&site.hosts[target].namespace)?;
                // Kill again, in case a `status` command was just starting.
                console.signal_all(Signal::SIGKILL)?;
                sleep(time);
                site.boot(target)?;
            }
            Event::Pause(_, time) => {
                away.store(true, Ordering::Relaxed);
                site.networks[0].silence(&[console.name()], time)?;
                console.signal_all(Signal::SIGSTOP)?;
                sleep(time);
                console.signal_all(Signal::SIGCONT)?;
            }
            Event::Blink(time) => {
                let all = Vec::from_iter(site.hosts.iter().map(Host::name));
                site.networks[0].silence(&all, time)?;
                sleep(time);
            }
            // Exempt the client from the packet loss, or its own lost packets would excuse a false
            // `down` verdict.
            Event::Loss(time) => site.networks[0].lose(LOSS_PERCENT, site.client.name(), time)?,
        }
        away.store(false, Ordering::Relaxed);
        until("the daemon to answer", START_LIMIT, || {
            daemon_status(&console.runtime()).map_err(|error| error.to_string())
        })?;
        Ok(())
    }
}
