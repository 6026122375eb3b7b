//! Driver: runs all faults for one benchmarked configuration, sequentially in one cluster.

use anyhow::{Context, ensure};
use vip_lab::cluster::{Cluster, SETTLE_LIMIT, Setup, Store};

use super::fault::Fault;
use super::floor::{self, Watch};
use super::record::{FaultReport, Run, StackReport, milliseconds};
use super::run::run;
use super::stack::{Programs, Purpose, Stack};
use super::table;
use crate::support::screen::Screen;

/// The number of samples of the store's commit and watch latency before each fault. Sampling per
/// fault keeps this baseline close in time to the runs.
const FLOOR_RUNS: usize = 20;
/// After this many consecutive runs without a takeover, a fault is not repeated any more.
const HOPELESS: usize = 2;
/// How many clusters may be replaced because they do not become healthy again.
const REPLACEMENTS: usize = 3;

/// What to measure.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// The faults, in order.
    pub(super) faults: Vec<Fault>,
    /// Runs of each fault that is not slow.
    pub(super) runs: usize,
    /// Runs of each slow fault.
    pub(super) slow_runs: usize,
    /// The number of clients that keep a TCP connection to the VIP.
    pub(super) clients: usize,
    /// Whether the VIP is an IPv6 address.
    pub(super) ipv6: bool,
}

/// Runs the planned faults with `stack`. Writes the results into `report`, also those before an
/// error.
pub(super) fn run_all(
    stack: Stack,
    programs: &Programs,
    plan: &Plan,
    screen: Screen,
    report: &mut StackReport,
) -> anyhow::Result<()> {
    let purpose = if plan.faults.contains(&Fault::LocalHealth) {
        Purpose::FaultsWithLocalHealth
    } else {
        Purpose::Faults
    };
    let mut setup = stack.setup(programs, purpose).map_err(anyhow::Error::msg)?;
    if plan.ipv6 {
        ensure!(
            stack.promises(),
            "with an IPv6 address, only vip-elector is measured"
        );
        setup = setup.ipv6();
    }
    let mut stage = Stage::build(setup)?;
    let has_floor = stage.cluster.store() == Store::Consul;
    if !has_floor {
        let reason = "the floor: the lab watches keys only in Consul";
        report.missing.push(reason.to_owned());
    }
    for fault in &plan.faults {
        if let Some(reason) = stack.cannot(*fault, programs) {
            screen.note(&format!("{fault}: skipped: {reason}"));
            report.missing.push(format!("{fault}: {reason}"));
            continue;
        }
        let floors = [
            (Watch::Led, &mut report.floor_led),
            (Watch::Stale, &mut report.floor_stale),
        ];
        for (watch, times) in floors.into_iter().filter(|_| has_floor) {
            let floor = floor::measure(&stage.cluster, watch, FLOOR_RUNS)?;
            times.extend(floor.into_iter().map(milliseconds));
        }
        let runs = if fault.is_slow() {
            plan.slow_runs
        } else {
            plan.runs
        };
        let mut seen = Vec::new();
        let ended = stage.repeat(*fault, (runs, plan.clients), screen, &mut seen);
        let row = FaultReport::of(fault.name(), fault.to_string(), seen);
        screen.good(&table::line(&row));
        report.faults.push(row);
        stage = ended?;
    }
    Ok(())
}

/// A healthy cluster, which is replaced when it does not become healthy again.
struct Stage {
    setup: Setup,
    cluster: Cluster,
    leader: String,
    replaced: usize,
}

impl Stage {
    fn build(setup: Setup) -> anyhow::Result<Self> {
        let cluster = setup.start().context("the cluster did not start")?;
        let settled = cluster.settle(SETTLE_LIMIT);
        let leader = settled.with_context(|| cluster.logs())?;
        Ok(Self {
            setup,
            cluster,
            leader,
            replaced: 0,
        })
    }

    /// Injects `fault` `runs` times, with `clients` TCP clients, and appends the results to `seen`.
    /// Returns a `Stage` with a healthy cluster.
    fn repeat(
        mut self,
        fault: Fault,
        (runs, clients): (usize, usize),
        screen: Screen,
        seen: &mut Vec<Run>,
    ) -> anyhow::Result<Self> {
        for number in 1..=runs {
            let (run, leader) = run(&mut self.cluster, fault, &self.leader, clients)
                .with_context(|| format!("{fault}\n{}", self.cluster.logs()))?;
            screen.note(&format!(
                "{fault} {number} of {runs}: {}",
                table::sentence(&run)
            ));
            seen.push(run);
            match leader {
                Some(leader) => self.leader = leader,
                None => {
                    screen.bad("the cluster did not recover; starting a new one");
                    self = self.replace()?;
                }
            }
            let hopeless = |runs: &[Run]| runs.iter().all(|run| run.takeover.is_none());
            if fault.moves_address()
                && seen.len() >= HOPELESS
                && hopeless(&seen[seen.len() - HOPELESS..])
            {
                break;
            }
        }
        Ok(self)
    }

    fn replace(self) -> anyhow::Result<Self> {
        let replaced = self.replaced + 1;
        ensure!(
            replaced <= REPLACEMENTS,
            "{REPLACEMENTS} clusters did not recover"
        );
        // Two clusters at the same time would have hosts of the same names.
        drop(self.cluster);
        let stage = Self::build(self.setup)?;
        Ok(Self { replaced, ..stage })
    }
}
