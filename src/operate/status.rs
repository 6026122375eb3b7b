//! Driver: prints the state of groups, once or whenever it changes.
//!
//! Each daemon of the host has a [`StatusReader`]. They are read at the same time, and printed as
//! one report.

mod follower;
mod machine;
pub(super) mod page;
pub(super) mod reader;

use std::time::{Duration, SystemTime};

use tokio::time::sleep;

use self::reader::{Purpose, Reading, StatusReader};
use super::group::view::{GroupView, Survey};
use super::render::layout::Layout;
use super::render::list::list;
use super::render::report::Report;
use super::render::summary::{FEW, summarize};
use super::text::one_line;
use super::wait::interruptible;
use super::{CommandContext, Error, PACE, concurrently, warn, write};
use crate::cli::{output, style};
use crate::wording;

/// How long `--watch` waits between two reads. While a lock-delay is waited out, it waits for
/// [`PACE`].
pub(super) const WATCH_PACE: Duration = Duration::from_secs(1);

/// How `status` and `history` print.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StatusOptions {
    /// The names that were typed. Each reader has those that its daemon knows.
    pub names: Vec<String>,
    /// Whether to print a line for each group.
    pub list: bool,
    /// Whether to print JSON.
    pub json: bool,
    /// Whether to go on until the command is interrupted.
    pub watch: bool,
    /// Whether to show times instead of ages.
    pub wide: bool,
    /// Whether to include the details that rarely matter.
    pub verbose: bool,
}

/// Prints the state of the groups. Returns whether each has a leader, and none is down.
///
/// # Errors
/// When no group has one of the names, or a store does not answer and no leader is known.
pub(crate) fn show_status(
    readers: &[StatusReader<'_>],
    wanted: &StatusOptions,
    place: &CommandContext<'_>,
) -> Result<bool, Error> {
    readers
        .iter()
        .filter_map(StatusReader::warning)
        .for_each(warn);
    let purpose = if wanted.json {
        Purpose::Json
    } else {
        Purpose::Text
    };
    let (mut shown, mut is_well, mut pause) = (None, false, Duration::ZERO);
    loop {
        let Some(mut readings) = read_all(readers, purpose, pause)? else {
            return Ok(is_well);
        };
        is_well = readings.iter().all(|reading| reading.is_well);
        let mut error = readings.iter_mut().find_map(|reading| reading.error.take());
        // Later, a host that was named may just be out of sight.
        if let Some(mistyped) =
            error.take_if(|error| shown.is_none() && matches!(error, Error::NoSuchGroup(_)))
        {
            return Err(mistyped);
        }
        let now = layout(place, wanted);
        if !wanted.watch {
            write(&render(&readings, wanted, now))?;
            return error.map_or(Ok(is_well), Err);
        }
        // `--watch` goes on after an error, so that it shows when the problem is over.
        let error = error.filter(|_| !wanted.json);
        let error = error.map(|error| format!("{error}\n")).unwrap_or_default();
        let text = now.fit(&error) + &render(&readings, wanted, now);
        // Without a terminal, print a new report only if something other than an age has changed.
        let known = Some(match place.terminal {
            true => text.clone(),
            false => error + &render(&readings, wanted, Layout { now: None, ..now }),
        });
        let is_read = match known == shown {
            true => !output::is_closed(),
            false => write(&redrawn(place, &text, shown.is_none() || wanted.json))?,
        };
        if !is_read {
            return Ok(is_well);
        }
        (shown, pause) = (
            known,
            pace(readings.iter().flat_map(|reading| &reading.groups)),
        );
    }
}

/// Reads from all daemons after a pause. Returns `None` if the operator presses Ctrl-C.
fn read_all(
    readers: &[StatusReader<'_>],
    purpose: Purpose,
    pause: Duration,
) -> Result<Option<Vec<Reading>>, Error> {
    let readings = concurrently(readers, |reader| {
        let read = interruptible(async {
            sleep(pause).await;
            Ok(reader.read(purpose).await)
        });
        reader.runtime.block_on(read).ok()
    })?;
    Ok(readings.into_iter().collect())
}

/// Returns the report on all daemons.
fn render(readings: &[Reading], wanted: &StatusOptions, layout: Layout) -> String {
    let groups = || Vec::from_iter(readings.iter().flat_map(|reading| reading.groups.clone()));
    if wanted.json {
        return json(&Survey { groups: groups() }, wanted.watch);
    }
    let is_of_host = readings.iter().any(|reading| reading.is_of_host);
    let mut report = Report::new(layout);
    for problem in readings
        .iter()
        .flat_map(|reading| &reading.unreadable_configuration)
    {
        report.add_paragraph(&format!("{problem}\n"));
    }
    if is_of_host && readings.iter().all(|reading| reading.groups.is_empty()) {
        let hosts = one_line(&wanted.names.join(" or "));
        report.add_paragraph(&format!("no group is led by {hosts}\n"));
    } else if is_of_host || wanted.list {
        report.add_paragraph(&list(&groups(), layout));
    } else {
        for reading in readings {
            wording::choose(reading.wording);
            if wanted.names.is_empty() && reading.groups.len() > FEW {
                report.add_paragraph(&summarize(&reading.groups, &reading.drains, layout));
            } else {
                report.add_groups(&reading.groups, reading.is_follower);
            }
        }
    }
    // A command that is broken into lines cannot be pasted.
    let commands = readings.iter().map(|reading| reading.commands.as_str());
    layout.fit(&layout.with_ages(&report.finish())) + &String::from_iter(commands)
}

/// Returns the text to print for an update. On a terminal, it replaces the one before;
/// elsewhere, it follows it.
fn redrawn(place: &CommandContext<'_>, text: &str, first: bool) -> String {
    match (place.terminal, first) {
        // ECMA-48: move to the first line and clear the screen.
        (true, _) => format!("\x1b[H\x1b[2J{text}"),
        (false, true) => text.to_owned(),
        (false, false) => format!("\n{text}"),
    }
}

/// Returns how a report is shown now.
pub(super) fn layout(place: &CommandContext<'_>, wanted: &StatusOptions) -> Layout {
    Layout {
        style: place.style,
        width: style::width_of_output(),
        now: (!wanted.wide).then(SystemTime::now),
        verbose: wanted.verbose,
    }
}

/// Returns the groups as JSON. With `--watch`, each document is one line.
fn json(survey: &Survey, watch: bool) -> String {
    let text = match watch {
        true => serde_json::to_string(survey),
        false => serde_json::to_string_pretty(survey),
    };
    // Strings and numbers always serialise.
    format!("{}\n", text.unwrap_or_default())
}

/// Returns how long `--watch` waits before it reads these groups again.
pub(super) fn pace<'a>(groups: impl IntoIterator<Item = &'a GroupView>) -> Duration {
    let mut daemons = groups.into_iter().flat_map(|group| &group.daemon);
    let waits = daemons.any(|daemon| daemon.lock_delay_left_ms.is_some());
    if waits { PACE } else { WATCH_PACE }
}
