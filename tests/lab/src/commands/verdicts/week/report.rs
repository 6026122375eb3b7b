//! Pure: formats the report and the log of the `--week` test.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use vip_lab::verdict_check::Reason;

use super::judge::{Offence, Played, Record, reasons};
use crate::support::table::milliseconds;
use crate::verdicts::judge::Statement;

/// Lists the offending verdicts by event, offence, code and text.
pub(super) fn offenders(record: &Record) -> Vec<String> {
    let mut lines =
        vec!["Times show when each query was sent, relative to the end of the event.".to_owned()];
    for (number, event) in record.events.iter().enumerate() {
        let mut groups = BTreeMap::<_, (String, Vec<_>)>::new();
        for said in &record.statements {
            if record.events[1..].partition_point(|event| event.during.start <= said.during.end)
                != number
            {
                continue;
            }
            for (offence, reason) in record.offences(said) {
                let text = quote(said, reason.into_iter());
                let key = (offence, without_numbers(&text));
                groups.entry(key).or_insert((text, Vec::new())).1.push(said);
            }
        }
        let took = milliseconds(event.during.end - event.during.start);
        lines.push(format!("\n{}. {}, took {took}", number + 1, event.title));
        for ((offence, _), (text, all)) in groups {
            lines.push(format!("  {offence:?} x{}: {text}", all.len()));
            lines.push(format!("      {}", speakers(&all, event)));
        }
    }
    lines.push(String::new());
    lines
}

/// Returns one line of statistics per verdict source, such as `/status`.
pub(super) fn figures(record: &Record) -> Vec<String> {
    let line = |source| {
        let all = || {
            record
                .statements
                .iter()
                .filter(|statement| statement.reading.source == source)
        };
        let verdicts = all()
            .filter(|statement| statement.reading.verdict.is_ok())
            .count();
        let [down, advice, alarms] = [Offence::FalseDown, Offence::WrongAdvice, Offence::NotReady]
            .map(|offence| {
                all()
                    .filter(|statement| record.commits(statement, offence))
                    .count()
            });
        let calm = all().filter(|statement| record.is_calm(statement)).count();
        let ready = 100.0 * (calm - alarms) as f64 / calm.max(1) as f64;
        let downs = all().filter(|statement| statement.state() == "down");
        let stale = downs
            .filter(|statement| record.is_served(&(statement.during.end..statement.during.end)));
        let stale = stale.count() - down;
        let slowest = all()
            .map(|statement| statement.during.end - statement.during.start)
            .max();
        let slowest = milliseconds(slowest.unwrap_or_default());
        format!(
            "{source}: {verdicts} verdicts, {down} falsely DOWN ({stale} more were out of date on arrival), \
             {advice} with wrong advice, {ready:.1} % of {calm} READY in calm times, slowest {slowest}"
        )
    };
    let sources = BTreeSet::from_iter(
        record
            .statements
            .iter()
            .map(|statement| statement.reading.source),
    );
    sources.into_iter().map(line).collect()
}

/// Adds all events, verdicts and service changes to `lines`, and sorts them by time.
pub(super) fn timeline(
    record: &Record,
    mut lines: Vec<(Instant, String)>,
) -> Vec<(Instant, String)> {
    for Played { title, during, .. } in &record.events {
        lines.push((during.start, format!("BEGIN {title}")));
        lines.push((during.end, format!("END {title}")));
    }
    for (host, run) in &record.service {
        lines.push((run.start, format!("{host} begins to serve the client")));
        lines.push((run.end, format!("{host} ceases to serve the client")));
    }
    for said in &record.statements {
        let offences = BTreeSet::from_iter(record.offences(said).iter().map(|offence| offence.0));
        let marks = String::from_iter(offences.iter().map(|offence| format!("{offence:?}! ")));
        let took = milliseconds(said.during.end - said.during.start);
        let text = format!(
            "{marks}{}, {took} later: {}",
            speaker(said),
            quote(said, reasons(said))
        );
        lines.push((said.during.start, text));
    }
    lines.sort();
    lines
}

fn quote<'a>(said: &Statement, reasons: impl Iterator<Item = &'a Reason>) -> String {
    let reasons =
        reasons.map(|reason| format!(" [{}: {} => {}]", reason.code, reason.what, reason.remedy));
    match &said.reading.verdict {
        Ok(verdict) => format!("{}{}", verdict.state, String::from_iter(reasons)),
        Err(error) => format!("no verdict: {error}"),
    }
}

/// Removes the words that start with a digit, so that verdicts that differ only in times or counts
/// are grouped together. Names such as `lb1` are kept.
fn without_numbers(text: &str) -> String {
    let words = text.split_inclusive(' ');
    String::from_iter(words.filter(|word| !word.starts_with(|first: char| first.is_ascii_digit())))
}

fn speaker(said: &Statement) -> String {
    format!("{} on {}", said.reading.source, said.reading.host)
}

/// Describes which sources reported these verdicts, how often, and when relative to the end of
/// `event`.
fn speakers(all: &[&Statement], event: &Played) -> String {
    let mut times = BTreeMap::<_, Vec<f64>>::new();
    for said in all {
        let (asked, end) = (said.during.start, event.during.end);
        let after = asked.saturating_duration_since(end).as_secs_f64();
        let before = end.saturating_duration_since(asked).as_secs_f64();
        times.entry(speaker(said)).or_default().push(after - before);
    }
    let parts = times.iter().map(|(who, times)| {
        let count = times.len();
        format!(
            "{who} x{count} {:+.1}..{:+.1} s",
            times[0],
            times[count - 1]
        )
    });
    Vec::from_iter(parts).join("; ")
}
