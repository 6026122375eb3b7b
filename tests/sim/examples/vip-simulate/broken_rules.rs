//! Applier: disables each rule of the election in turn, and prints how many schedules the
//! simulation needs to detect that.

use std::io::{self, Write};
use std::ops::Range;

use vip_core::election::rules::Rule;
use vip_sim::rules::{self, ModelRule};
use vip_sim::sweep::sweep;
use vip_sim::world::{CountedViolations, RunOptions, why_never_noticed};
use vip_sim::{StoreKind, follow};

/// The seeds that are searched for each rule.
const SEEDS: Range<u64> = 0..20_000;

/// Prints a table of how soon each disabled election rule is detected, or with `several` each rule
/// for multiple groups. Returns whether all were detected.
pub(crate) fn print(store: StoreKind, several: bool) -> io::Result<bool> {
    let mut out = io::stdout().lock();
    let mut all = true;
    match several {
        true => writeln!(
            out,
            "{:<58} {:>9} what was seen first",
            "rule broken", "schedules"
        )?,
        false => writeln!(
            out,
            "{:<58} {:>9} {:<28} {:>11}",
            "rule broken", "schedules", "what was seen first", "two holders"
        )?,
    }
    let rules = if several {
        &rules::election::SHARED[..]
    } else {
        &rules::election::ALL[..]
    };
    for rule in rules {
        let line = if let Some(why) = why_never_noticed(store, *rule) {
            Some(format!("{:>9} {why}", "-"))
        } else if several {
            of_several(store, *rule)
        } else {
            of_one(store, *rule)
        };
        all &= line.is_some();
        writeln!(
            out,
            "{:<58} {}",
            rules::election::text(*rule),
            line.unwrap_or_else(|| "not noticed".to_owned())
        )?;
        out.flush()?;
    }
    if !several {
        for rule in ModelRule::all() {
            let line = first_noticed(RunOptions {
                store,
                broken_in_model: Some(rule),
                ..RunOptions::default()
            });
            all &= line.is_some();
            let line = line.as_deref().unwrap_or("not noticed");
            writeln!(out, "{rule:<58} {line}")?;
        }
    }
    Ok(all)
}

/// Prints a table of how soon each disabled rule of Patroni mode is detected. Returns whether all
/// were detected.
pub(crate) fn print_of_follower() -> io::Result<bool> {
    let mut out = io::stdout().lock();
    let mut all = true;
    writeln!(out, "{:<72} {:>11}", "rule broken", "schedules")?;
    for rule in rules::follower::ALL {
        let options = follow::RunOptions {
            broken: Some(rule),
            ..follow::RunOptions::default()
        };
        let swept = sweep(SEEDS, options, 1);
        let first = swept
            .failures
            .first()
            .map(|failure| (failure.seed + 1).to_string());
        all &= first.is_some();
        let first = first.as_deref().unwrap_or("not noticed");
        writeln!(out, "{:<72} {first:>11}", rules::follower::text(rule))?;
    }
    Ok(all)
}

fn of_several(store: StoreKind, rule: Rule) -> Option<String> {
    first_noticed(RunOptions {
        store,
        has_several_groups: true,
        ..RunOptions::breaking(rule)
    })
}

fn first_noticed(options: RunOptions) -> Option<String> {
    let failed = sweep(SEEDS, options, 1).failures.into_iter().next()?;
    Some(format!(
        "{:>9} {}",
        failed.seed + 1,
        failed.violation.kind()
    ))
}

fn of_one(store: StoreKind, rule: Rule) -> Option<String> {
    let first = |counted_violations| {
        let options = RunOptions {
            store,
            broken: Some(rule),
            counted_violations,
            ..RunOptions::default()
        };
        sweep(SEEDS, options, 1).failures.into_iter().next()
    };
    let failed = first(CountedViolations::All)?;
    let overlap = first(CountedViolations::Overlap);
    let overlap = overlap.map_or("not seen".to_owned(), |failed| {
        format!("after {}", failed.seed + 1)
    });
    Some(format!(
        "{:>9} {:<28} {overlap:>11}",
        failed.seed + 1,
        failed.violation.kind()
    ))
}
