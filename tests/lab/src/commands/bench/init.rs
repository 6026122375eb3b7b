//! Driver: `cargo lab bench --init`, which compares a cluster created by `vip-elector init` and
//! `join` with a keepalived pair, either under faults or while idle.

mod contender;
mod groups;
mod play;
mod rest;
mod results;
mod row;

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::Context;
use clap::ValueEnum;
use contender::Contender;
use groups::Groups;
use play::Play;
use results::{Cost, Results};
pub(super) use row::Row;
use vip_lab::observer::{Probe, Stalls};
use vip_lab::{parts, runner, sandbox};

use super::stack::{PROBE_INTERVAL, Programs, Stack};
use super::{Arguments, machine, record, table};
use crate::support::init_cluster::Service;
use crate::support::screen::Screen;
use crate::support::table::milliseconds;

const REPORT: &str = "report.txt";

/// The delay between starting a program's parallel clusters. Startup needs far more CPU time than a
/// benchmark run.
const STAGGER: Duration = Duration::from_secs(2);

const NOTES: &str = "\
Two holders: how long two running hosts had the VIP in the worst run, even if clients reached only one. If the leader pauses: how long both answered.
etcd: the peak of resident memory, of the largest member.
vip-elector uses the timing that `init` writes; vip-elector-unset sets no lock-delay; other is the program of --with. keepalived advertises every second, keepalived-fast every 100 ms, keepalived-fastest every 10 ms.";

/// Runs the fault scenarios, or the idle test with `--rest`. Returns `true` if all measurements
/// succeeded and vip-elector passed.
pub(super) fn run(
    arguments: &Arguments,
    programs: &Programs,
    out: &Path,
    screen: Screen,
) -> anyhow::Result<bool> {
    let contenders = contenders(&arguments.stacks, &groups(arguments)?, programs, screen)?;
    let machine = machine::look(&[parts::etcd()?], programs);
    let logs = tempfile::Builder::new()
        .prefix("init-")
        .tempdir_in(out)?
        .keep();
    screen.plain(&format!("the logs and {REPORT}: {}", logs.display()));
    sandbox::enter()?;
    let stalls = Stalls::watch()?;
    let ((mut lines, good), notes, sites, rhythm) = if let Some(minutes) = arguments.rest {
        let (service, rhythm) = match arguments.groups {
            Some(_) => (Service::Checked, Probe::CONNECT_INTERVAL),
            None => (Service::Datagrams(PROBE_INTERVAL), PROBE_INTERVAL),
        };
        let found = rest::run(&contenders, service, minutes, &logs, screen);
        (found, rest::NOTES, 1, rhythm)
    } else {
        // Raise the priority, so that the steps of a fault stay on schedule however busy the
        // parallel clusters are.
        runner::take_priority_of_units();
        let found = play_all(arguments, &contenders, &logs, screen);
        (
            found,
            results::NOTES,
            arguments.sites,
            Probe::CONNECT_INTERVAL,
        )
    };
    lines.extend(["", notes, NOTES].map(str::to_owned));
    lines.push(format!(
        "Sites side by side, on the same processors and disk: {sites} of each program."
    ));
    let stall = stalls.longest().map(milliseconds);
    lines.extend(stall.map(|time| format!("This machine stalled for up to {time}.")));
    lines.extend(table::header(&machine, record::milliseconds(rhythm)));
    screen.table(&lines);
    fs::write(logs.join(REPORT), lines.join("\n") + "\n")?;
    if !good {
        screen.verdict(
            false,
            "failed: split brain, no failover despite a quorum, a VIP move while idle, or an error above",
        );
    }
    Ok(good)
}

/// Returns the arrangements of groups to compare, or nothing without `--groups`.
fn groups(arguments: &Arguments) -> anyhow::Result<Vec<Groups>> {
    let Some(counts) = &arguments.groups else {
        return Ok(Vec::new());
    };
    let wrong = || {
        format!(
            "with --init, give --groups numbers of up to {}",
            groups::MOST
        )
    };
    counts.first().with_context(wrong)?;
    let mut all = vec![Groups::ONE];
    for count in counts.iter().filter(|count| **count > 1) {
        let count = u8::try_from(*count)
            .ok()
            .filter(|count| *count <= groups::MOST);
        let count = count.with_context(wrong)?;
        all.push(Groups::InOneFile(count));
        all.extend(arguments.rest.map(|_| Groups::DaemonForEach(count)));
    }
    Ok(all)
}

/// Returns the programs that were `named`. The default is vip-elector alone if `groups` are
/// compared, and else all that are installed. The program of `--with` is always included.
fn contenders(
    named: &[Stack],
    groups: &[Groups],
    programs: &Programs,
    screen: Screen,
) -> anyhow::Result<Vec<Contender>> {
    let stacks: &[Stack] = match (named, &programs.keepalived) {
        ([], _) if !groups.is_empty() => &[Stack::Ours],
        ([], Ok(_)) => &[Stack::Ours, Stack::Keepalived, Stack::KeepalivedFast],
        ([], Err(why)) => {
            screen.bad(&format!("skipping keepalived: {why}"));
            &[Stack::Ours]
        }
        (named, _) => named,
    };
    let adds_other = programs.other.is_some() && !stacks.contains(&Stack::Other);
    let each = stacks
        .iter()
        .chain(adds_other.then_some(&Stack::Other))
        .map(|stack| Contender::of(*stack, groups, programs));
    Ok(Vec::from_iter(
        each.collect::<anyhow::Result<Vec<_>>>()?
            .into_iter()
            .flatten(),
    ))
}

/// Runs every scenario, each time on a new cluster so that one error cannot affect later runs.
/// Returns the result table, and whether all runs passed.
fn play_all(
    arguments: &Arguments,
    contenders: &[Contender],
    logs: &Path,
    screen: Screen,
) -> (Vec<String>, bool) {
    let queues = contenders.iter().map(|contender| {
        (
            contender,
            runs_of(contender, arguments),
            AtomicUsize::new(0),
        )
    });
    let queues = Vec::from_iter(queues);
    let sites_made = AtomicUsize::new(0);
    let play = &|contender: &Contender, row: Row, run: usize, name: &str| -> anyhow::Result<Cost> {
        let (number, logs) = (sites_made.fetch_add(1, Ordering::Relaxed), logs.join(name));
        fs::create_dir_all(&logs)?;
        let site = contender.start(number, Some(row), row.layout(), &logs)?;
        let phase = Duration::from_secs_f64(run as f64 / arguments.runs as f64);
        Play::new(site, number).run(row, phase)
    };
    let (mut results, mut good) = (Results::default(), true);
    std::thread::scope(|scope| {
        let (sender, finished) = mpsc::channel();
        for (contender, runs, next) in &queues {
            for place in 0..arguments.sites {
                let sender = sender.clone();
                scope.spawn(move || {
                    std::thread::sleep(STAGGER * place.into());
                    while let Some(&(row, run)) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let name = format!("{}.{}.{run}", row.name(), contender.name());
                        let cost = play(contender, row, run, &name);
                        let _ = sender.send((*contender, row, name, cost));
                    }
                });
            }
        }
        drop(sender);
        for (contender, row, name, cost) in finished {
            match &cost {
                Ok(cost) => screen.note(&format!("{name}: {}", cost.sentence())),
                Err(error) => screen.bad(&format!("{name}: {error:#}")),
            }
            let cost = cost.ok();
            good &= cost.is_some_and(|cost| !contender.is_ours() || cost.passes(row));
            results.add(row, contender.name(), cost);
            // Saved after each run, so that an interruption loses little. The last write reports an error.
            let _ = fs::write(logs.join(REPORT), results.table().join("\n") + "\n");
        }
    });
    (results.table(), good)
}

/// Returns the schedule of runs: the first run of every scenario, then the second, and so on, so
/// that all scenarios see the same machine load.
fn runs_of(contender: &Contender, arguments: &Arguments) -> Vec<(Row, usize)> {
    let mut rows = Row::value_variants().to_vec();
    rows.retain(|row| arguments.rows.is_empty() || arguments.rows.contains(row));
    rows.retain(|row| contender.is_ours() || row.applies_to_keepalived());
    // Start with the slow scenarios, which are declared last, so that they do not delay the end.
    rows.reverse();
    let round = |run| rows.iter().map(move |row| (*row, run));
    (1..=arguments.runs).flat_map(round).collect()
}
