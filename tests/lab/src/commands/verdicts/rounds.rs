//! Driver: `cargo lab verdicts --rounds`: plays each round in a process and a sandbox of its own.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, ensure};
use vip_lab::observer::Stalls;
use vip_lab::{parts, runner, sandbox};

use super::plan::{Kind, Plan};
use super::tally::{Outcome, table};
use super::{Arguments, round};
use crate::support::init_cluster::{Site, Software};
use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::milliseconds;

/// The delay between starting the first parallel clusters, because startup needs the most CPU time.
const STAGGER: Duration = Duration::from_secs(3);

/// Returns whether every round has passed.
pub(super) fn run(arguments: &Arguments, daemon: &Path) -> anyhow::Result<bool> {
    let (screen, seed, numbers) = (Screen::new(), arguments.seed, numbers(arguments));
    ensure!(daemon.is_file(), "{} is not a file", daemon.display());
    // Locate etcd before starting the rounds' processes, so that only this process downloads it.
    let etcd = parts::etcd()?;
    if arguments.row {
        screen.plain(&serde_json::to_string(&play_here(
            seed, numbers[0], daemon, &etcd,
        )?)?);
        return Ok(true);
    }
    let jobs = arguments.jobs.unwrap_or(6);
    screen.note(&format!(
        "{} rounds of seed {seed}, {jobs} at a time",
        numbers.len()
    ));
    let (next, (finished, outcomes)) = (AtomicUsize::new(0), mpsc::channel());
    let work = || {
        while let Some(&number) = numbers.get(next.fetch_add(1, Ordering::Relaxed)) {
            let mut outcome =
                run_in_subprocess(seed, number, daemon).unwrap_or_else(Outcome::unplayed);
            if !outcome.has_failed() && arguments.round.is_empty() {
                outcome
                    .logs
                    .take_if(|logs| std::fs::remove_dir_all(logs).is_ok());
            }
            report(number, Plan::draw(seed, number), &outcome, screen);
            // Sending cannot fail, because the receiver outlives this thread.
            let _ = finished.send((number, outcome));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..numbers.len().min(jobs.into()) {
            scope.spawn(work);
            std::thread::sleep(STAGGER);
        }
    });
    let mut rounds = Vec::from_iter(outcomes.try_iter());
    rounds.sort_by_key(|(number, _)| *number);
    screen.table(&table(&rounds));
    let failed = rounds.iter().filter(|(_, outcome)| outcome.has_failed());
    let failed = Vec::from_iter(failed.map(|(number, _)| number.to_string()));
    screen.verdict(
        failed.is_empty(),
        &format!("{} rounds, {} failed", rounds.len(), failed.len()),
    );
    if !failed.is_empty() {
        screen.plain(&format!(
            "to rerun: cargo lab verdicts --seed {seed} --round {} --daemon {}",
            failed.join(","),
            daemon.display()
        ));
    }
    Ok(failed.is_empty())
}

fn numbers(
    Arguments {
        rounds,
        round,
        kinds,
        ..
    }: &Arguments,
) -> Vec<u32> {
    let is_wanted = |number: &u32| kinds.is_empty() || kinds.contains(&Kind::of_round(*number));
    match *rounds {
        Some(count) => (1..).filter(is_wanted).take(count.into()).collect(),
        None => round.clone(),
    }
}

fn report(number: u32, plan: Plan, outcome: &Outcome, screen: Screen) {
    let result = if outcome.has_failed() { "FAILED" } else { "ok" };
    let mut parts = vec![format!("round {number} {result}: {plan}")];
    parts.extend(outcome.notes.iter().chain(&outcome.quote).cloned());
    let mut lines = vec![parts.join("; ")];
    lines.extend_from_slice(&outcome.mistakes);
    if outcome.has_failed() {
        lines.push(match outcome.stall {
            Some(time) => format!("this machine stalled for up to {}", milliseconds(time)),
            None => "no stall of the machine was seen".to_owned(),
        });
    }
    lines.extend(
        outcome
            .logs
            .iter()
            .map(|logs| format!("logs: {}", logs.display())),
    );
    let text = lines.join("\n              ");
    match outcome.has_failed() {
        true => screen.bad(&text),
        false => screen.good(&text),
    }
}

fn run_in_subprocess(seed: u64, number: u32, daemon: &Path) -> anyhow::Result<Outcome> {
    // `/proc/self/exe` stays valid even if the lab's binary is rebuilt meanwhile.
    let output = Command::new("/proc/self/exe")
        .args(["verdicts", "--row"])
        .args([format!("--seed={seed}"), format!("--round={number}")])
        .arg("--daemon")
        .arg(daemon)
        .stderr(Stdio::inherit())
        .output()
        .context("cannot start its process")?;
    ensure!(
        output.status.success(),
        "its process ended with {}",
        output.status
    );
    serde_json::from_slice(&output.stdout).context("cannot read its result")
}

fn play_here(seed: u64, number: u32, daemon: &Path, etcd: &Path) -> anyhow::Result<Outcome> {
    let plan = Plan::draw(seed, number);
    let software = Software::Ours {
        daemon: daemon.to_owned(),
        etcd: etcd.to_owned(),
    };
    let logs = logs::fresh("verdicts", &format!("seed-{seed}-round-{number}-"))?;
    sandbox::enter()?;
    runner::take_priority_of_units();
    let stalls = Stalls::watch()?;
    // Keep etcd's data in memory. A disk shared by all clusters would be slow, which would be an
    // unplanned defect.
    let outcome = Site::start("", &software, plan.layout, Path::new("/run"), &logs)
        .and_then(|site| round::play(plan, site, daemon))
        .unwrap_or_else(Outcome::unplayed);
    Ok(Outcome {
        stall: stalls.longest(),
        logs: Some(logs),
        ..outcome
    })
}
