//! Pure: the measurements with many groups, in the form of `groups.json`, and whether they are
//! good. All times are in milliseconds.

use serde::Serialize;
use vip_lab::exodus::{Ending, GroupMoves};
use vip_lab::usage::Usage;

use super::carrier::Deployment;
use crate::bench::record::{Machine, milliseconds};
use crate::bench::statistics::{median, typical};

/// How much resident memory each additional group may use, in KiB.
const MEMORY: f64 = 48.0;
/// The maximum number of connections that a daemon may have to its Consul agent.
const CONNECTIONS: usize = 32;
/// The maximum handover time, as a multiple of the time that a minimal Consul client needs for the
/// same locks.
const RATIO: f64 = 5.0;
/// The smallest number of groups for which `RATIO` is enforced. With fewer, the minimal client is
/// so fast that noise dominates the ratio.
const MANY: u16 = 1000;

/// The results of a whole benchmark.
#[derive(Debug, Serialize)]
pub(super) struct Figures {
    /// The machine, the date and the program versions.
    pub(super) machine: Machine,
    /// One row per deployment and number of groups.
    pub(super) rows: Vec<Row>,
}

/// The results of one deployment with one number of groups.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Row {
    /// The name of the deployment, such as `keepalived`.
    pub(super) carrier: &'static str,
    /// How many groups each host has.
    pub(super) groups: u16,
    /// How many hosts there are.
    pub(super) hosts: u8,
    /// The number of hosts that run a Consul server; `None` for the default.
    pub(super) servers: Option<u8>,
    /// Whether each host leads its share of the groups. Otherwise, one leads them all.
    pub(super) is_shared: bool,
    /// The resource usage of a host that leads.
    pub(super) leading: Option<Weight>,
    /// The resource usage of a host that leads none, if there is one.
    pub(super) standing_by: Option<Weight>,
    /// How often a leader lost a VIP while the cluster was idle.
    pub(super) dropped: Option<usize>,
    /// Requests to all agents together, per second.
    pub(super) requests: Option<f64>,
    /// Processor time of all agents together per minute, in seconds.
    pub(super) consul_seconds: Option<f64>,
    /// The time that a minimal Consul client needs to transfer the same number of locks.
    pub(super) floor: Option<Floor>,
    /// The result of each graceful stop of the leader.
    pub(super) stops: Vec<Times>,
    /// What happened when the leader was killed.
    pub(super) kill: Option<Times>,
    /// What happened when the leader's host lost power.
    pub(super) crash: Option<Times>,
    /// What was not measured, and why.
    pub(super) missing: Vec<String>,
}

/// The resources that a host's processes use while nothing happens.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Weight {
    /// How many processes.
    pub(super) processes: usize,
    /// The number of their threads.
    pub(super) threads: u64,
    /// The number of their open files.
    pub(super) files: usize,
    /// Resident memory, in KiB. Memory that two processes share counts twice.
    pub(super) resident_kib: u64,
    /// The proportional set size (PSS), in KiB, which divides shared memory among its processes.
    pub(super) proportional_kib: u64,
    /// Processor time per minute, in seconds.
    pub(super) cpu_seconds: f64,
    /// The largest number of simultaneous connections to the agent.
    pub(super) connections: usize,
}

/// The time that a minimal Consul client needs to transfer one lock per group.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Floor {
    /// How many locks one transaction hands over.
    pub(super) at_once: usize,
    /// The time of each run.
    pub(super) runs: Vec<f64>,
    /// Their median.
    pub(super) median: Option<f64>,
}

/// How long all groups took to move to another host.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Times {
    /// The time from the stop, kill or crash until the last VIP was on another host.
    pub(super) took: Option<f64>,
    /// The time from the removal of the first VIP until the last one was on another host.
    pub(super) between: Option<f64>,
    /// The longest time for which a VIP was on no host.
    pub(super) gap: Option<f64>,
    /// The number of VIPs that reached another host.
    pub(super) moved: usize,
    /// The number of VIPs that never reached another host.
    pub(super) lost: usize,
    /// The longest time for which two running hosts had the same VIP.
    pub(super) overlap: f64,
}

/// Selects the resource usage of one role from a row.
pub(super) type Of = fn(&Row) -> Option<&Weight>;

/// Whether a result is within its limit.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Verdict {
    pub(super) good: bool,
    pub(super) text: String,
}

impl Figures {
    /// Returns figures without rows.
    pub(super) fn new(machine: Machine) -> Self {
        Self {
            machine,
            rows: Vec::new(),
        }
    }

    /// Returns how much memory each additional group uses, in KiB, compared with the next smaller
    /// number of groups.
    pub(super) fn slope(&self, row: &Row, of: Of) -> Option<f64> {
        let smaller = |other: &&Row| {
            other.carrier == row.carrier && other.hosts == row.hosts && other.groups < row.groups
        };
        let before = self.rows.iter().filter(smaller);
        slope(before.max_by_key(|other| other.groups)?, row, of)
    }

    /// Compares vip-elector's results with their limits.
    pub(super) fn verdicts(&self) -> Vec<Verdict> {
        let ours = self
            .rows
            .iter()
            .filter(|row| row.carrier == Deployment::One.name());
        let ours: Vec<&Row> = ours.collect();
        let from = ours.iter().find(|row| row.groups >= 10);
        let roles = [("leading", leading as Of), ("standing by", standing_by)];
        let memory = roles.into_iter().filter_map(|(role, of)| {
            let has_role = |row: &&&Row| !row.is_shared || of(row).is_some();
            let to = ours.iter().filter(has_role).max_by_key(|row| row.groups)?;
            let from = from.filter(|from| from.groups < to.groups)?;
            let each = slope(from, to, of);
            Some(Verdict {
                good: each.is_some_and(|each| each <= MEMORY),
                text: format!(
                    "memory of each group from {} to {}, {role}: {} KiB, of {MEMORY:.0} at most",
                    from.groups,
                    to.groups,
                    each.map_or("unknown".to_owned(), |each| format!("{each:.1}"))
                ),
            })
        });
        memory
            .chain(ours.iter().flat_map(|row| row.verdicts()))
            .collect()
    }
}

impl Row {
    /// Returns a row without results.
    pub(super) fn new(carrier: &'static str, groups: u16, hosts: u8) -> Self {
        Self {
            carrier,
            groups,
            hosts,
            servers: None,
            is_shared: false,
            leading: None,
            standing_by: None,
            dropped: None,
            requests: None,
            consul_seconds: None,
            floor: None,
            stops: Vec::new(),
            kill: None,
            crash: None,
            missing: Vec::new(),
        }
    }

    /// Records how the groups moved after the leader was stopped, killed or crashed.
    pub(super) fn add(&mut self, ending: Ending, seen: &GroupMoves) {
        let times = Times {
            took: seen.took.map(milliseconds),
            between: seen.between.map(milliseconds),
            gap: seen.gap.map(milliseconds),
            moved: seen.moved,
            lost: seen.lost.len(),
            overlap: milliseconds(seen.overlap),
        };
        match ending {
            Ending::Stop => self.stops.push(times),
            Ending::Kill => self.kill = Some(times),
            Ending::Crash => self.crash = Some(times),
        }
    }

    /// Returns the planned handover that represents all of them: the one whose time is nearest to
    /// the median.
    pub(super) fn stop(&self) -> Option<&Times> {
        let took: Vec<_> = self.stops.iter().map(Times::arrived).collect();
        self.stops.get(typical(&took)?)
    }

    /// Returns the result of each stop, kill and crash of the leader, with its name. `None` stands
    /// for one that was not measured.
    pub(super) fn endings(&self) -> impl Iterator<Item = (&'static str, Option<&Times>)> {
        let stops = self.stops.iter().map(Some);
        let none = self.stops.is_empty().then_some(None);
        let stops = stops.chain(none).map(|times| ("stop", times));
        let unclean = [("kill", &self.kill), ("crash", &self.crash)];
        stops.chain(unclean.map(|(name, times)| (name, times.as_ref())))
    }

    /// Returns whether to compare a planned handover with a minimal Consul client. That is skipped
    /// if the number of servers is set, because a single server commits almost instantly.
    pub(super) fn is_compared(&self) -> bool {
        self.servers.is_none()
    }

    /// Returns the time of a planned handover as a multiple of the time that a minimal Consul
    /// client needs.
    pub(super) fn ratio(&self) -> Option<f64> {
        Some(self.stop()?.arrived()? / self.floor.as_ref()?.median?)
    }

    fn verdicts(&self) -> Vec<Verdict> {
        let groups = self.groups;
        let endings = self.endings().map(|(name, times)| match times {
            Some(times) => Verdict {
                good: times.lost == 0 && times.overlap == 0.0,
                text: format!(
                    "{groups} groups, {name}: {} moved, {} lost, overlap {} ms at most",
                    times.moved, times.lost, times.overlap
                ),
            },
            None => Verdict {
                good: false,
                text: format!("{groups} groups, {name}: not measured"),
            },
        });
        let weights = [&self.leading, &self.standing_by].into_iter().flatten();
        let connections = weights.map(|weight| weight.connections).max();
        let connections = connections.map(|connections| Verdict {
            good: connections <= CONNECTIONS,
            text: format!("{groups} groups: {connections} connections, of {CONNECTIONS} at most"),
        });
        let ratio = self.ratio().filter(|_| groups >= MANY);
        let ratio = ratio.map(|ratio| Verdict {
            good: ratio <= RATIO,
            text: format!(
                "{groups} groups: handed over in {ratio:.1} times what a bare client needs, of {RATIO:.0} at most"
            ),
        });
        let dropped = self.dropped.map(|dropped| Verdict {
            good: dropped == 0,
            text: format!("{groups} groups: the leader lost {dropped} VIPs while idle"),
        });
        endings
            .chain(dropped)
            .chain(connections)
            .chain(ratio)
            .collect()
    }
}

impl Times {
    /// Returns the time until all VIPs had moved; `None` if some never did.
    pub(super) fn arrived(&self) -> Option<f64> {
        self.took.filter(|_| self.lost == 0)
    }
}

impl Weight {
    /// Returns the usage between two samples that were taken `minutes` apart.
    pub(super) fn of(before: &Usage, after: &Usage, minutes: f64, connections: usize) -> Self {
        let seconds = |usage: &Usage| usage.own_seconds + usage.children_seconds;
        Self {
            processes: after.processes,
            threads: after.threads,
            files: after.files,
            resident_kib: after.resident_kib,
            proportional_kib: after.proportional_kib,
            cpu_seconds: (seconds(after) - seconds(before)) / minutes,
            connections,
        }
    }
}

impl Floor {
    /// Returns the summary of some runs.
    pub(super) fn new(runs: Vec<f64>, at_once: usize) -> Self {
        Self {
            at_once,
            median: median(&runs),
            runs,
        }
    }
}

/// Returns the resource usage of the host that leads.
pub(super) fn leading(row: &Row) -> Option<&Weight> {
    row.leading.as_ref()
}

/// Returns the resource usage of a standby.
pub(super) fn standing_by(row: &Row) -> Option<&Weight> {
    row.standing_by.as_ref()
}

fn slope(from: &Row, to: &Row, of: Of) -> Option<f64> {
    let more = of(to)?.resident_kib as f64 - of(from)?.resident_kib as f64;
    Some(
        more / f64::from(
            to.groups
                .checked_sub(from.groups)
                .filter(|more| *more > 0)?,
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(groups: u16, resident_kib: u64, took: f64) -> Row {
        let weight = Weight {
            processes: 1,
            threads: 1,
            files: 20,
            resident_kib,
            proportional_kib: resident_kib,
            cpu_seconds: 1.0,
            connections: 9,
        };
        let times = Times {
            took: Some(took),
            between: Some(took),
            gap: Some(1.0),
            moved: usize::from(groups),
            lost: 0,
            overlap: 0.0,
        };
        Row {
            leading: Some(weight.clone()),
            standing_by: Some(weight),
            floor: Some(Floor::new(vec![90.0, 100.0, 300.0], 16)),
            stops: vec![times.clone()],
            kill: Some(times.clone()),
            crash: Some(times),
            ..Row::new(Deployment::One.name(), groups, 3)
        }
    }

    fn bad(rows: Vec<Row>) -> Vec<String> {
        let machine = Machine::default();
        let figures = Figures { machine, rows };
        let verdicts = figures.verdicts().into_iter();
        verdicts
            .filter(|one| !one.good)
            .map(|one| one.text)
            .collect()
    }

    #[test]
    fn benchmark_fails_if_memory_per_group_or_handover_time_exceeds_limit() {
        assert_eq!(
            bad(vec![row(10, 9_000, 900.0), row(1000, 56_520, 500.0)]),
            Vec::<String>::new()
        );
        let found = bad(vec![row(10, 9_000, 5.0), row(1000, 56_630, 501.0)]);
        assert_eq!(
            found,
            [
                "memory of each group from 10 to 1000, leading: 48.1 KiB, of 48 at most",
                "memory of each group from 10 to 1000, standing by: 48.1 KiB, of 48 at most",
                "1000 groups: handed over in 5.0 times what a bare client needs, of 5 at most",
            ]
        );
    }

    #[test]
    fn standby_memory_estimate_skips_benchmark_runs_that_had_no_standby() {
        let shared = Row {
            is_shared: true,
            standing_by: None,
            ..row(10_000, 500_000, 5.0)
        };
        let found = bad(vec![row(10, 9_000, 5.0), row(1000, 56_630, 5.0), shared]);
        assert_eq!(
            found,
            [
                "memory of each group from 10 to 10000, leading: 49.1 KiB, of 48 at most",
                "memory of each group from 10 to 1000, standing by: 48.1 KiB, of 48 at most",
            ]
        );
    }

    #[test]
    fn benchmark_fails_on_lost_vip_split_brain_or_missing_measurement() {
        let mut one = row(1, 8_000, 5.0);
        one.kill.as_mut().unwrap().lost = 1;
        one.stops[0].overlap = 0.5;
        one.crash = None;
        one.leading.as_mut().unwrap().connections = 33;
        one.dropped = Some(1);
        assert_eq!(bad(vec![one]).len(), 5);
    }
}
