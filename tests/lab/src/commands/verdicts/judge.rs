//! Pure: compares the readiness verdicts that the machines reported in a round with the outages
//! that the client saw.

use std::fmt;
use std::ops::Range;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use vip_lab::verdict_check::{Reading, Verdict};

use crate::support::table::milliseconds;

/// Once an outage has lasted this long, no machine may report `ready` or `at risk`.
pub(super) const EVIDENT: Duration = Duration::from_secs(12);

/// A reported verdict, with the time of the query.
#[derive(Clone, Debug)]
pub(super) struct Statement {
    /// The period from sending the query to receiving the verdict.
    pub(super) during: Range<Instant>,
    pub(super) reading: Reading,
    /// What `status --check` has printed.
    pub(super) line: Option<String>,
}

/// The verdicts and outages that were recorded in one round.
#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) is_sound: bool,
    /// The verdicts from the period in which the daemons may not have noticed the defect yet. Their
    /// failover times are not checked.
    pub(super) early: Vec<Statement>,
    /// The verdicts just before the machine was powered off.
    pub(super) forecasts: Vec<Statement>,
    /// The verdicts after the machine was powered off.
    pub(super) late: Vec<Statement>,
    /// When the client was not served.
    pub(super) outages: Vec<Range<Instant>>,
    /// How long two running hosts had the VIP.
    pub(super) overlap: Duration,
}

/// The failover time that a `ready` verdict predicted, and the longest outage that followed.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Promise {
    pub(super) within: Duration,
    pub(super) outage: Duration,
}

/// Parses the exit code and the output line of `status --check` into a verdict.
pub(super) fn read_check(code: Option<i32>, line: &str) -> Result<Verdict, String> {
    let state = match (code, line.split(':').next()) {
        (Some(0), Some("READY")) => "ready",
        (Some(1), Some("AT RISK")) => "at-risk",
        (Some(2), Some("DOWN")) => "down",
        (Some(3), _) => "unknown",
        _ => return Err(format!("exit status {code:?} with {line:?}")),
    };
    let within_ms = line.split_once("within ").and_then(|(_, time)| {
        let (number, unit) = time.split_once(' ')?;
        let factor = if unit.starts_with("ms") { 1.0 } else { 1000.0 };
        Some((number.parse::<f64>().ok()? * factor).round() as u64)
    });
    Ok(Verdict {
        state: state.to_owned(),
        within_ms,
        reasons: Vec::new(),
        notes: Vec::new(),
    })
}

impl Statement {
    pub(super) fn state(&self) -> &str {
        self.reading
            .verdict
            .as_ref()
            .map_or("no verdict", |verdict| &verdict.state)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.state() == "ready"
    }

    pub(super) fn promised(&self) -> Option<Duration> {
        let time = self.reading.verdict.as_ref().ok()?.within_ms;
        time.filter(|_| self.is_ready()).map(Duration::from_millis)
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Reading { host, source, .. } = &self.reading;
        match &self.line {
            Some(line) => write!(out, "{source} on {host} says {line}"),
            None => self.reading.fmt(out),
        }
    }
}

impl Record {
    pub(super) fn statements(&self) -> impl Iterator<Item = &Statement> {
        self.early.iter().chain(&self.forecasts).chain(&self.late)
    }

    /// Returns the longest outage, counted from `start`.
    pub(super) fn outage_after(&self, start: Instant) -> Duration {
        let length = |outage: &Range<Instant>| {
            outage
                .end
                .saturating_duration_since(outage.start.max(start))
        };
        self.outages.iter().map(length).max().unwrap_or_default()
    }

    /// Returns the shortest predicted failover time with its outage, if any machine reported
    /// `ready` just before the power failure.
    pub(super) fn promise(&self) -> Option<Promise> {
        let promises = self
            .forecasts
            .iter()
            .filter_map(|forecast| self.promise_of(forecast));
        promises.min_by_key(|promise| promise.within)
    }

    /// Returns a line for each rule that was broken.
    pub(super) fn mistakes(&self) -> Vec<String> {
        let false_alarm = |statement: &Statement| {
            (self.is_sound && !statement.is_ready()).then(|| "false alarm".to_owned())
        };
        let overlap = format!(
            "two running hosts had the VIP for {}",
            milliseconds(self.overlap)
        );
        let mistakes = [
            (!self.overlap.is_zero()).then_some(overlap),
            self.forecasts
                .iter()
                .all(|forecast| forecast.reading.verdict.is_err())
                .then(|| "no machine gave a verdict".to_owned()),
            blame(self.forecasts.iter(), |forecast| {
                self.broken_promise(forecast)
            }),
            blame(self.statements(), |statement| self.denied_outage(statement)),
            blame(self.early.iter().chain(&self.forecasts), false_alarm),
        ];
        mistakes.into_iter().flatten().collect()
    }

    fn promise_of(&self, forecast: &Statement) -> Option<Promise> {
        Some(Promise {
            within: forecast.promised()?,
            outage: self.outage_after(forecast.during.end),
        })
    }

    fn broken_promise(&self, forecast: &Statement) -> Option<String> {
        let Some(Promise { within, outage }) = self.promise_of(forecast) else {
            return forecast
                .is_ready()
                .then(|| "ready without a time".to_owned());
        };
        (outage > within).then(|| format!("broken promise of {}", milliseconds(within)))
    }

    fn denied_outage(&self, statement: &Statement) -> Option<String> {
        let Range { start, end } = statement.during;
        let is_evident =
            |outage: &&Range<Instant>| outage.start + EVIDENT <= start && end <= outage.end;
        let age = start - self.outages.iter().find(is_evident)?.start;
        matches!(statement.state(), "ready" | "at-risk")
            .then(|| format!("denied outage of {} s", age.as_secs()))
    }
}

/// Returns a message that quotes the last verdict that violates `rule`, and lists all sources that
/// violated it.
fn blame<'a>(
    statements: impl Iterator<Item = &'a Statement>,
    rule: impl Fn(&Statement) -> Option<String>,
) -> Option<String> {
    let wrong =
        Vec::from_iter(statements.filter_map(|statement| Some((rule(statement)?, statement))));
    let (mistake, last) = wrong.last()?;
    let readings = wrong.iter().map(|(_, statement)| &statement.reading);
    let mut speakers = Vec::from_iter(readings.map(|reading| {
        format!(
            "{} {}",
            reading.host,
            reading.source.trim_start_matches("status ")
        )
    }));
    speakers.sort();
    speakers.dedup();
    Some(format!(
        "{mistake}: {last} ({} in all, by {})",
        wrong.len(),
        speakers.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    fn at(milliseconds: u64) -> Instant {
        static START: LazyLock<Instant> = LazyLock::new(Instant::now);
        *START + Duration::from_millis(milliseconds)
    }

    /// Builds a verdict whose query takes 100 ms. A `ready` predicts a failover within 2 s.
    fn says(state: &str, asked: u64) -> Statement {
        let verdict = Verdict {
            state: state.to_owned(),
            within_ms: (state == "ready").then_some(2000),
            reasons: Vec::new(),
            notes: Vec::new(),
        };
        let reading = Reading {
            host: "lb1".to_owned(),
            source: "/status",
            verdict: Ok(verdict),
        };
        Statement {
            during: at(asked)..at(asked + 100),
            reading,
            line: None,
        }
    }

    /// Builds a round with these verdicts at 25 s, and with one `outage`, in milliseconds.
    fn record(forecasts: &[&str], outage: Range<u64>) -> Record {
        Record {
            forecasts: forecasts.iter().map(|state| says(state, 25_000)).collect(),
            outages: vec![at(0)..at(1), at(outage.start)..at(outage.end)],
            ..Record::default()
        }
    }

    fn broken(record: &Record) -> String {
        let mistakes = record.mistakes();
        mistakes
            .iter()
            .filter_map(|line| line.split(':').next())
            .collect()
    }

    #[test]
    fn trial_fails_if_outage_lasts_longer_than_the_predicted_failover_time() {
        assert_eq!(broken(&record(&["at-risk", "ready"], 26_000..28_000)), "");
        assert_eq!(
            broken(&record(&["at-risk", "ready"], 26_000..28_001)),
            "broken promise of 2000 ms"
        );
        assert_eq!(broken(&record(&["at-risk", "unknown"], 26_000..50_000)), "");
    }

    #[test]
    fn failover_time_prediction_is_not_checked_against_earlier_outages() {
        assert_eq!(broken(&record(&["ready"], 1000..9000)), "");
        assert_eq!(
            broken(&record(&["ready"], 24_000..28_000)),
            "broken promise of 2000 ms"
        );
    }

    #[test]
    fn status_is_judged_wrong_if_it_denies_a_long_ongoing_outage() {
        for (state, asked, mistake) in [
            ("ready", 12_000, "denied outage of 12 s"),
            ("at-risk", 12_000, "denied outage of 12 s"),
            ("ready", 11_999, ""),
            ("down", 12_000, ""),
            ("unknown", 12_000, ""),
            // The outage ends before the verdict arrives, so the verdict is not wrong.
            ("at-risk", 19_950, ""),
        ] {
            let mut before = record(&["at-risk"], 0..20_000);
            before.early.push(says(state, asked));
            let mut after = record(&["at-risk"], 30_000..50_000);
            after.late.push(says(state, 30_000 + asked));
            assert_eq!(
                [broken(&before), broken(&after)],
                [mistake; 2],
                "{state} at {asked}"
            );
        }
    }

    #[test]
    fn status_warning_before_any_fault_is_injected_counts_as_false_alarm() {
        let mut sound = record(&["ready"], 26_000..27_000);
        sound.is_sound = true;
        sound.late.push(says("at-risk", 28_000));
        assert_eq!(broken(&sound), "");
        sound.early.push(says("unknown", 3000));
        assert_eq!(broken(&sound), "false alarm");
    }

    #[test]
    fn split_brain_fails_the_trial_even_if_status_reported_down() {
        let mut double = record(&["down"], 0..1);
        double.overlap = Duration::from_micros(1);
        assert_eq!(broken(&double), "two running hosts had the VIP for 1 ms");
    }

    #[test]
    fn trial_fails_if_output_of_status_command_is_malformed() {
        let mut vague = record(&["ready"], 0..1);
        vague.forecasts[0].reading.verdict = read_check(Some(0), "READY: soon");
        assert_eq!(broken(&vague), "ready without a time");
        vague.forecasts[0].reading.verdict = read_check(Some(0), "DOWN: no leader");
        assert_eq!(broken(&vague), "no machine gave a verdict");
    }

    #[test]
    fn predicted_failover_time_is_parsed_from_output_of_status_check_command() {
        for (time, expected) in [("2.3 s", 2300), ("900 ms; a note", 900)] {
            let verdict = read_check(Some(0), &format!("READY: vip/vip: served within {time}"));
            assert_eq!(verdict.unwrap().within_ms, Some(expected));
        }
    }
}
