//! Driver: `cargo lab bench --patroni`, which runs every Patroni scenario with `vip-elector follow`
//! and with vip-manager, and prints a table.

use std::time::Duration;

use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::observer::Writer;
use vip_lab::patroni_drill::{Cost, Scene};
use vip_lab::{parts, sandbox};

use super::stack::{PROBE_INTERVAL, Programs};
use super::statistics::Summary;
use super::{Plan, machine, record, table};
use crate::support::logs;
use crate::support::screen::Screen;
use crate::support::table::{align, milliseconds};

/// The delay before a crashed daemon is restarted, which is systemd's default.
const RESTART: Duration = Duration::from_millis(100);

const HEADINGS: [&str; 7] = [
    "program",
    "scene",
    "runs",
    "no answer",
    "reached after",
    "two holders",
    "clients told",
];

const NOTES: [&str; 6] = [
    "Milliseconds, min/median/max. No answer: the longest time without a reply from the VIP.",
    "Reached after: from the new primary's first write to its first write through the VIP.",
    "Two holders: how long two hosts answered, the longest of all runs. A fault lasts until 8 s after the new primary's first write.",
    "Clients told: clients of the old primary that had reconnected to the new primary by then.",
    "Dead replica: its host is off for 30 s, and the store is suspended for the first 5 s; retry_timeout is 9 s.",
    "Failsafe: the store is killed, and a replica is cut off for 4 s between two of Patroni's rounds; loop_wait is 10 s.",
];

/// Runs the benchmark. Returns `true` if all measurements succeeded and `vip-elector follow` had no
/// split brain.
pub(super) fn run(
    programs: &Programs,
    plan: &Plan,
    scenes: &[Scene],
    screen: Screen,
) -> anyhow::Result<bool> {
    let store = programs.store;
    let vip_manager = match store {
        Store::Consul => parts::vip_manager()?,
        Store::Etcd => parts::vip_manager2()?,
    };
    let theirs = Program::new(&vip_manager).args(["--config={config}"]);
    let ours = Setup::patroni(store, Program::follower(&programs.daemon))?;
    let theirs = Setup::patroni(store, theirs)?;
    let others = [store.program()?, parts::patroni()?, vip_manager];
    let machine = machine::look(&others, programs);
    sandbox::enter()?;

    let mut rows = vec![HEADINGS.map(str::to_owned)];
    let mut good = true;
    for (name, setup, promises) in [("follow", ours, true), ("vip-manager", theirs, false)] {
        screen.title(&format!("{name} with Patroni on {store}"));
        let setup = setup.supervised(RESTART).probe_every(PROBE_INTERVAL);
        let mut cluster = setup.start()?;
        for &scene in scenes {
            let runs = if scene == Scene::Switchover {
                plan.runs
            } else {
                plan.slow_runs
            };
            let mut costs = Vec::new();
            for _ in 0..runs {
                match scene.play(&mut cluster) {
                    Ok(cost) => {
                        screen.note(&row(name, scene, &[cost])[1..].join("  "));
                        good &= !promises || cost.overlap.is_zero();
                        costs.push(cost);
                    }
                    Err(error) => {
                        screen.bad(&format!("{scene}: {}", vip_lab::chain(&error)));
                        good = false;
                        keep(&cluster, &format!("{name}-{scene:?}"), screen)?;
                        drop(cluster);
                        cluster = setup.start()?;
                    }
                }
            }
            rows.push(row(name, scene, &costs));
        }
        keep(&cluster, name, screen)?;
    }
    screen.table(&align(&rows, 2));
    screen.plain("");
    let header = table::header(&machine, record::milliseconds(PROBE_INTERVAL));
    for line in NOTES.into_iter().chain(header.iter().map(String::as_str)) {
        screen.plain(line);
    }
    screen.plain(&format!(
        "a write is tried every {}",
        milliseconds(Writer::INTERVAL)
    ));
    Ok(good)
}

fn keep(cluster: &Cluster, name: &str, screen: Screen) -> std::io::Result<()> {
    let kept = logs::keep(cluster, &format!("lab/patroni/{name}"))?;
    screen.note(&format!("logs: {}", kept.display()));
    Ok(())
}

fn row(name: &str, scene: Scene, costs: &[Cost]) -> [String; 7] {
    let following = costs.iter().filter_map(|cost| cost.clients);
    let told: usize = following.map(|run| run.clients - run.hanging).sum();
    let connected = costs.len() * vip_lab::drill::CLIENTS;
    let if_moved = |text| {
        if scene.keeps_primary() {
            String::new()
        } else {
            text
        }
    };
    let overlap = costs.iter().map(|cost| cost.overlap).max();
    [
        name.to_owned(),
        scene.to_string(),
        costs.len().to_string(),
        spread(costs.iter().map(|cost| Some(cost.outage))),
        if_moved(spread(costs.iter().map(|cost| cost.reached))),
        overlap.map(milliseconds).unwrap_or_default(),
        if_moved(format!("{told} of {connected}")),
    ]
}

/// Formats the shortest, the median and the longest of some times.
fn spread(times: impl Iterator<Item = Option<Duration>>) -> String {
    let times: Vec<_> = times.map(|time| time.map(record::milliseconds)).collect();
    let figure = |time: Option<f64>| time.map_or("never".to_owned(), |time| format!("{time:.0}"));
    let figures = |summary: Summary| {
        [summary.min, summary.median, summary.max]
            .map(figure)
            .join("/")
    };
    Summary::of(&times).map(figures).unwrap_or_default()
}
