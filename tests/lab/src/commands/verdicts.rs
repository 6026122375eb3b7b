//! Driver: `cargo lab verdicts`, which tests the readiness verdict in each cluster state, each in
//! its own process and sandbox, and prints a table.
//!
//! `--rounds`, `--rest` and `--week` instead test clusters set up by `vip-elector init`.

mod defect;
mod judge;
mod plan;
mod query;
mod rest;
mod round;
mod rounds;
mod tally;
mod week;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use vip_lab::cluster::Store;
use vip_lab::verdict_check::{Outcome, STATES, State, predicted_time};
use vip_lab::{chain, sandbox};

use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::{align, milliseconds};

const HEADINGS: [&str; 8] = [
    "state",
    "store",
    "verdict",
    "lost",
    "reported after",
    "predicted",
    "outage",
    "",
];

/// The arguments of `cargo lab verdicts`.
#[derive(clap::Args, Debug)]
#[command(group = clap::ArgGroup::new("private").args(["rounds", "round", "rest", "week"]).conflicts_with_all(["states", "store"]))]
#[command(group = clap::ArgGroup::new("drawn").args(["rounds", "round", "week"]))]
pub(super) struct Arguments {
    /// The states to test; an unknown name lists them all [default: all, followed by --week unless --store selects one store]
    #[arg(value_name = "STATE", value_parser = State::named)]
    states: Vec<State>,
    /// The stores to run on
    #[arg(long, value_enum, value_delimiter = ',', default_value = "consul,etcd")]
    store: Vec<Store>,
    /// Instead of the states, run this many rounds on the private etcd, each with a hidden defect
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    rounds: Option<u16>,
    /// Run only the rounds with these numbers, and keep their logs
    #[arg(long, value_name = "NUMBER", value_delimiter = ',')]
    round: Vec<u32>,
    /// Seed for each round's cluster, defect and failing machine, or for the events of --week
    #[arg(long, default_value_t = 1, requires = "drawn")]
    seed: u64,
    /// Run only rounds with these kinds of defect [default: all]
    #[arg(long, value_enum, value_delimiter = ',', requires = "rounds", conflicts_with_all = ["round", "rest", "week"])]
    kinds: Vec<plan::Kind>,
    /// Instead of the states, watch two healthy clusters on the private etcd; fail on any verdict but ready
    #[arg(long, value_name = "MINUTES", value_parser = clap::value_parser!(u32).range(1..))]
    rest: Option<u32>,
    /// Run only a week's worth of routine events on the private etcd; fail on false alarms and wrong advice (about 5 minutes)
    #[arg(long)]
    week: bool,
    /// How many clusters run at the same time [default: 4 states or 6 rounds, suitable for two cores]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    jobs: Option<u8>,
    /// Run this executable instead of building the daemon
    #[arg(long, value_name = "PATH")]
    pub(super) daemon: Option<PathBuf>,
    /// Try the first state or round in this process, and print its row as JSON
    #[arg(long, hide = true)]
    row: bool,
}

/// The result of one state on one store.
#[derive(Debug, Default, Deserialize, Serialize)]
struct Row {
    cells: [String; 5],
    mistakes: Vec<String>,
}

/// Runs the selected tests. Returns `true` if every verdict was right, and every failover met its
/// predicted time.
pub(super) fn run(arguments: &Arguments, daemon: &Path) -> anyhow::Result<bool> {
    if arguments.week {
        return week::run(arguments.seed, daemon);
    }
    if let Some(minutes) = arguments.rest {
        return rest::run(minutes, daemon);
    }
    if arguments.rounds.is_some() || !arguments.round.is_empty() {
        return rounds::run(arguments, daemon);
    }
    let jobs = arguments.jobs.unwrap_or(4);
    let (screen, cases) = (Screen::new(), arguments.cases());
    ensure!(
        !cases.is_empty(),
        "none of these states applies to this store; omit --store"
    );
    if arguments.row {
        screen.plain(&serde_json::to_string(&try_here(cases[0], daemon)?)?);
        return Ok(true);
    }
    screen.note(&format!("{} sites, {} at a time", cases.len(), jobs));
    let (next, rows) = (AtomicUsize::new(0), vec![OnceLock::new(); cases.len()]);
    let failed = AtomicUsize::new(0);
    let work = || {
        while let Some((case, place)) = cases
            .iter()
            .zip(&rows)
            .nth(next.fetch_add(1, Ordering::Relaxed))
        {
            let row = run_in_subprocess(*case, daemon)
                .unwrap_or_else(|error| Row::failed(format!("{error:#}")));
            failed.fetch_add(usize::from(!row.mistakes.is_empty()), Ordering::Relaxed);
            place.get_or_init(|| row.report(*case, screen));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(work);
        }
    });
    let mut table = vec![HEADINGS.map(str::to_owned)];
    table.extend(rows.into_iter().filter_map(OnceLock::into_inner));
    screen.table(&align(&table, 4));
    let failed = failed.into_inner();
    screen.verdict(
        failed == 0,
        &format!("{} sites, {failed} failed", cases.len()),
    );
    let is_selection = !arguments.states.is_empty() || arguments.store.len() == 1;
    Ok((is_selection || week::run_in_subprocess(daemon)?) && failed == 0)
}

impl Arguments {
    fn cases(&self) -> Vec<(State, Store)> {
        let states = if self.states.is_empty() {
            STATES
        } else {
            &self.states
        };
        let all = states
            .iter()
            .flat_map(|state| self.store.iter().map(|store| (*state, *store)));
        all.filter(|(state, store)| state.only.is_none_or(|only| only == *store))
            .collect()
    }
}

impl Row {
    fn new(outcome: Outcome) -> Self {
        let loss = outcome.loss.as_ref();
        let cells = [
            Some(outcome.summary()),
            loss.map(|(machine, _)| machine.clone()),
            outcome
                .noticed
                .map(|time| format!("{:.1} s", time.as_secs_f64())),
            predicted_time(&outcome.readings).map(milliseconds),
            loss.map(|(_, cost)| cost.to_string()),
        ];
        Self {
            cells: cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned())),
            mistakes: outcome.mistakes,
        }
    }

    fn failed(why: String) -> Self {
        Self {
            mistakes: vec![why],
            ..Self::default()
        }
    }

    /// Prints the result, and returns its line of the table.
    fn report(self, (state, store): (State, Store), screen: Screen) -> [String; 8] {
        let [said, lost, noticed, promised, outage] = self.cells;
        let line = format!(
            "{} on {store}: {said}; predicted {promised}, outage {outage}",
            state.name
        );
        let result = if self.mistakes.is_empty() {
            screen.good(&line);
            "ok"
        } else {
            screen.bad(&format!("{line}\n{}", self.mistakes.join("\n")));
            "FAILED"
        };
        [
            state.name.to_owned(),
            store.to_string(),
            said,
            lost,
            noticed,
            promised,
            outage,
            result.to_owned(),
        ]
    }
}

fn run_in_subprocess((state, store): (State, Store), daemon: &Path) -> anyhow::Result<Row> {
    // `/proc/self/exe` stays valid even if the lab's binary is rebuilt meanwhile.
    let output = Command::new("/proc/self/exe")
        .args([
            "verdicts",
            "--row",
            state.name,
            "--store",
            store.name(),
            "--daemon",
        ])
        .arg(daemon)
        .stderr(Stdio::inherit())
        .output()
        .context("cannot start a process for the site")?;
    ensure!(
        output.status.success(),
        "the site's process ended with {}",
        output.status
    );
    serde_json::from_slice(&output.stdout).context("cannot read the site's result")
}

fn try_here((state, store): (State, Store), daemon: &Path) -> anyhow::Result<Row> {
    let setup = state.setup(store)?;
    sandbox::enter()?;
    let mut cluster = setup.start().context("the cluster did not start")?;
    let mut row = match state.play(&mut cluster, daemon) {
        Ok(outcome) => Row::new(outcome),
        Err(error) => Row::failed(format!("cannot try this state: {}", chain(error.as_ref()))),
    };
    if !row.mistakes.is_empty() {
        let kept = logs::keep(
            &cluster,
            &format!("verdicts/{}-{}", state.name, store.name()),
        );
        let kept = kept.context("the logs could not be kept")?;
        row.mistakes.push(format!("logs: {}", kept.display()));
    }
    Ok(row)
}
