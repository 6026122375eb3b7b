//! Driver: `cargo lab bench --groups`: what many groups on one host cost, and how fast they move.

mod bare;
mod carrier;
pub(super) mod commands;
mod figures;
mod report;
mod scene;

use std::path::Path;
use std::time::Duration;

use anyhow::Context;

use self::carrier::Deployment;
use self::figures::{Figures, Row};
use super::record::Machine;
use super::stack::Programs;
use super::table;
use crate::support::screen::Screen;

/// The default cluster sizes, as pairs of groups and hosts. Each fits on a machine with two cores.
const SIZES: [(u16, u8); 9] = [
    (1, 3),
    (10, 3),
    (100, 3),
    (1000, 3),
    (3000, 3),
    (10_000, 3),
    (100, 5),
    (100, 10),
    (1, 30),
];

/// The largest default size at which one host leads all groups. Leading 10,000 groups takes a whole
/// core, and the lab has only two for all hosts and Consul.
const MOST_ALONE: u16 = 3000;

/// What to measure.
pub(super) struct Plan<'a> {
    /// The numbers of groups per process to measure. If empty, [`SIZES`] is used.
    pub(super) groups: &'a [u16],
    /// The numbers of hosts, each of which is measured with each number of groups.
    pub(super) hosts: &'a [u8],
    /// The number of hosts that run a Consul server; `None` derives it from the number of hosts.
    pub(super) servers: Option<u8>,
    /// Whether leadership of the groups is spread over the hosts, instead of one host leading all.
    pub(super) shared: bool,
    /// How long to measure the idle resource usage at each size.
    pub(super) time: Duration,
    /// Whether to measure a process for each group, and keepalived, as well.
    pub(super) peers: bool,
}

/// Runs all measurements, and writes `groups.json` and `groups.md` into `out`. Returns whether all
/// results are within their limits.
pub(super) fn run(
    plan: &Plan<'_>,
    programs: &Programs,
    machine: Machine,
    screen: Screen,
    out: &Path,
) -> anyhow::Result<bool> {
    for line in table::header(&machine, super::record::milliseconds(scene::PROBE_INTERVAL)) {
        screen.plain(&line);
    }
    let mut figures = Figures::new(machine);
    let mut good = true;
    for (carrier, groups, hosts) in rows(plan, programs) {
        screen.title(&format!(
            "{}, {groups} groups, {hosts} hosts",
            carrier.name()
        ));
        let mut row = Row::new(carrier.name(), groups, hosts);
        row.servers = plan.servers;
        row.is_shared = matches!(carrier, Deployment::One | Deployment::Other)
            && (plan.shared || plan.groups.is_empty() && groups > MOST_ALONE);
        if let Err(error) = scene::measure(carrier, plan.time, programs, screen, &mut row) {
            screen.bad(&format!("{error:#}"));
            row.missing.push(super::first_line(&error));
            good &= carrier != Deployment::One;
        }
        figures.rows.push(row);
        // Saved after each row, so that an interruption loses little.
        keep(&figures, out).with_context(|| format!("cannot write to {}", out.display()))?;
    }
    screen.table(&report::text(&figures));
    screen.plain("");
    for verdict in figures.verdicts() {
        good &= verdict.good;
        if verdict.good {
            screen.good(&verdict.text);
        } else {
            screen.bad(&verdict.text);
        }
    }
    for note in report::notes(&figures) {
        screen.plain(&note);
    }
    screen.plain(&format!("groups.json and groups.md: {}", out.display()));
    Ok(good)
}

fn rows(plan: &Plan<'_>, programs: &Programs) -> Vec<(Deployment, u16, u8)> {
    let mut carriers = vec![Deployment::One];
    carriers.extend(programs.other.as_ref().map(|_| Deployment::Other));
    if plan.peers {
        carriers.extend([Deployment::Each, Deployment::Keepalived]);
    }
    let usual = SIZES.into_iter().filter(|_| plan.groups.is_empty());
    let usual = usual.map(|(groups, hosts)| (Deployment::One, groups, hosts));
    let named = carriers
        .into_iter()
        .flat_map(|carrier| {
            let groups = carrier.groups().unwrap_or(plan.groups);
            groups.iter().map(move |groups| (carrier, *groups))
        })
        .flat_map(|(carrier, groups)| {
            plan.hosts
                .iter()
                .map(move |hosts| (carrier, groups, *hosts))
        });
    usual.chain(named).collect()
}

fn keep(figures: &Figures, out: &Path) -> anyhow::Result<()> {
    let json = serde_json::to_string_pretty(figures)?;
    std::fs::write(out.join("groups.json"), json)?;
    std::fs::write(out.join("groups.md"), report::markdown(figures))?;
    Ok(())
}
