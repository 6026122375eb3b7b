//! Pure: the outcome of a round, and the table of all rounds.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use vip_lab::verdict_check::Cost;

use super::judge::{Promise, Record, Statement};
use super::plan::Kind;
use crate::support::table::{align, milliseconds};

const HEADINGS: [&str; 6] = [
    "defect",
    "rounds",
    "READY",
    "longest outage after READY",
    "its promise",
    "failed",
];

/// What the process of a round reports.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct Outcome {
    /// Short descriptions of the round's verdicts and outages.
    pub(super) notes: Vec<String>,
    /// An output line of `status --check` from just before the power failure.
    pub(super) quote: Option<String>,
    pub(super) promise: Option<Promise>,
    pub(super) mistakes: Vec<String>,
    /// The longest stall of the test machine.
    pub(super) stall: Option<Duration>,
    pub(super) logs: Option<PathBuf>,
}

impl Outcome {
    /// Summarizes a round. `notice` is the period from injecting the defect to powering off the
    /// machine.
    pub(super) fn new(record: &Record, notice: Range<Instant>, is_served: bool) -> Self {
        let states = |statements: &[Statement]| {
            let states = BTreeSet::from_iter(statements.iter().map(Statement::state));
            Vec::from_iter(states).join("/")
        };
        let length_before = |outage: &Range<Instant>| {
            outage
                .end
                .min(notice.end)
                .checked_duration_since(outage.start)
        };
        let before = record.outages.iter().filter_map(length_before).max();
        let outage = record.outage_after(notice.end);
        let notes = [
            before.map(|time| format!("outage before the loss {}", milliseconds(time))),
            Some(format!(
                "{} after {} s",
                states(&record.forecasts),
                (notice.end - notice.start).as_secs()
            )),
            Some(format!("outage {}", Cost { outage, is_served })),
            (!record.late.is_empty()).then(|| format!("then {}", states(&record.late))),
        ];
        let checks = record
            .forecasts
            .iter()
            .filter(|forecast| forecast.line.is_some());
        Self {
            notes: notes.into_iter().flatten().collect(),
            quote: checks
                .min_by_key(|check| !check.is_ready())
                .map(ToString::to_string),
            promise: record.promise(),
            mistakes: record.mistakes(),
            ..Self::default()
        }
    }

    pub(super) fn unplayed(error: anyhow::Error) -> Self {
        Self {
            mistakes: vec![format!("cannot play this round: {error:#}")],
            ..Self::default()
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.mistakes.is_empty()
    }
}

/// Returns a table with one line per kind of defect. Each of `rounds` is a round number with its
/// outcome.
pub(super) fn table(rounds: &[(u32, Outcome)]) -> Vec<String> {
    let row = |kind: &Kind| {
        let of_kind = rounds
            .iter()
            .filter(|(number, _)| Kind::of_round(*number) == *kind);
        let outcomes = Vec::from_iter(of_kind.map(|(_, outcome)| outcome));
        let promises = Vec::from_iter(outcomes.iter().filter_map(|outcome| outcome.promise));
        let worst = promises.iter().max_by_key(|promise| promise.outage);
        let time =
            |part: fn(&Promise) -> Duration| worst.map(part).map_or("-".to_owned(), milliseconds);
        let failed = outcomes.iter().filter(|outcome| outcome.has_failed());
        let cells = [
            format!("{kind:?}").to_lowercase(),
            outcomes.len().to_string(),
            promises.len().to_string(),
            time(|promise| promise.outage),
            time(|promise| promise.within),
            failed.count().to_string(),
        ];
        (!outcomes.is_empty()).then_some(cells)
    };
    let mut rows = vec![HEADINGS.map(str::to_owned)];
    rows.extend(Kind::value_variants().iter().filter_map(row));
    align(&rows, 1)
}
