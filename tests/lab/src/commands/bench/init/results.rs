//! Pure: formats the results of `bench --init` as a table.

use std::collections::BTreeMap;
use std::time::Duration;

use super::row::Row;
use crate::bench::record;
use crate::bench::statistics::Summary;
use crate::support::table::{align, milliseconds};

const HEADINGS: [&str; 10] = [
    "row",
    "program",
    "runs",
    "errors",
    "ms without service",
    "no failover",
    "moves",
    "broken",
    "two holders",
    "etcd",
];

pub(super) const NOTES: &str = "\
Three numbers are the minimum, median and maximum. Without service: the sum of all times without an answer.
In printer it is counted from the return of the power, and in switch-reboots from the return of the leader's and the witness's ports.
No failover: the runs without service after 20 s. Broken: of 9 long connections. Errors: further runs, which could not be measured.
With several groups, one host leads them all, and each figure is that of the worst group. Only the first group has long connections.";

/// The impact of one run's fault on the clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    /// The total time without replies; `None` if the service never recovered.
    pub(super) without_service: Option<Duration>,
    /// How often the host that answered the client changed.
    pub(super) moves: usize,
    /// The number of existing TCP connections that the fault broke.
    pub(super) broken: usize,
    pub(super) two_holders: Duration,
    pub(super) etcd_mib: Option<u64>,
}

impl Cost {
    /// Combines the costs of two groups in the same run, by taking the worse of each figure.
    pub(super) fn worse(self, other: Self) -> Self {
        let both = self.without_service.zip(other.without_service);
        Self {
            without_service: both.map(|(one, other)| one.max(other)),
            moves: self.moves.max(other.moves),
            broken: self.broken.max(other.broken),
            two_holders: self.two_holders.max(other.two_holders),
            etcd_mib: self.etcd_mib.max(other.etcd_mib),
        }
    }

    /// Returns whether the run had no split brain and the service recovered. Recovery is not
    /// required in the scenario in which etcd loses its quorum.
    pub(super) fn passes(&self, row: Row) -> bool {
        self.two_holders.is_zero()
            && (self.without_service.is_some() || row == Row::CrashWithoutWitness)
    }

    pub(super) fn sentence(&self) -> String {
        let lost = self.without_service.map(milliseconds);
        format!(
            "{}, {} moves, two holders for {}",
            lost.as_deref().unwrap_or("no failover"),
            self.moves,
            milliseconds(self.two_holders)
        )
    }
}

/// The results of all runs, by scenario and program. `None` stands for a run that ended with an
/// error.
#[derive(Default)]
pub(super) struct Results(BTreeMap<(Row, String), Vec<Option<Cost>>>);

impl Results {
    pub(super) fn add(&mut self, row: Row, program: String, cost: Option<Cost>) {
        self.0.entry((row, program)).or_default().push(cost);
    }

    pub(super) fn table(&self) -> Vec<String> {
        let mut lines = vec![HEADINGS.map(str::to_owned)];
        for ((row, program), runs) in &self.0 {
            lines.push(line(*row, program, runs));
        }
        align(&lines, 2)
    }
}

fn line(row: Row, program: &str, runs: &[Option<Cost>]) -> [String; 10] {
    let costs = || runs.iter().flatten();
    let unserved = costs().filter(|cost| cost.without_service.is_none());
    let two_holders = costs().map(|cost| cost.two_holders).max();
    let memory = costs().filter_map(|cost| cost.etcd_mib).max();
    [
        row.name(),
        program.to_owned(),
        costs().count().to_string(),
        (runs.len() - costs().count()).to_string(),
        spread(costs().map(|cost| cost.without_service.map(record::milliseconds))),
        unserved.count().to_string(),
        spread(costs().map(|cost| Some(cost.moves as f64))),
        spread(costs().map(|cost| Some(cost.broken as f64))),
        two_holders.map(milliseconds).unwrap_or_default(),
        memory.map(|mib| format!("{mib} MiB")).unwrap_or_default(),
    ]
}

fn spread(figures: impl Iterator<Item = Option<f64>>) -> String {
    let print = |figure: Option<f64>| {
        figure.map_or_else(|| "never".to_owned(), |figure| figure.ceil().to_string())
    };
    match Summary::of(&Vec::from_iter(figures)) {
        None => String::new(),
        Some(Summary { min: None, .. }) => "no failover".to_owned(),
        Some(summary) => [summary.min, summary.median, summary.max]
            .map(print)
            .join("/"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cost(lost: Option<u64>) -> Cost {
        Cost {
            without_service: lost.map(Duration::from_millis),
            moves: 1,
            broken: 0,
            two_holders: Duration::ZERO,
            etcd_mib: None,
        }
    }

    #[test]
    fn results_table_shows_runs_that_errored_and_runs_in_which_failover_never_happened() {
        let cells = |runs: &[Option<Cost>]| line(Row::DeadPort, "x", runs)[2..6].join(" | ");
        let [quick, slow, never] = [Some(1000), Some(3000), None].map(cost).map(Some);
        assert_eq!(
            cells(&[never, quick, None, slow]),
            "3 | 1 | 1000/3000/never | 1"
        );
        assert_eq!(cells(&[never, never]), "2 | 0 | no failover | 2");
        assert_eq!(cells(&[None]), "0 | 1 |  | 0");
    }

    #[test]
    fn run_with_several_groups_reports_slowest_group() {
        let slowest = |one, other| cost(one).worse(cost(other)).without_service;
        assert_eq!(slowest(Some(900), Some(2000)), Some(Duration::from_secs(2)));
        assert_eq!(slowest(Some(900), None), None);
    }

    #[test]
    fn benchmark_does_not_require_failover_after_a_crash_that_breaks_quorum() {
        assert!(cost(None).passes(Row::CrashWithoutWitness));
        assert!(!cost(None).passes(Row::RebootWithoutWitness));
        let doubled = Cost {
            two_holders: Duration::from_micros(1),
            ..cost(Some(900))
        };
        assert!(!doubled.passes(Row::CrashWithoutWitness));
    }
}
