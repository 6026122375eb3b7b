//! Driver: prints the state of groups, once or whenever it changes.
//!
//! Each daemon of the host has a [`StatusReader`]. They are read at the same time, and printed as
//! one report.

mod follower;
mod machine;
pub(super) mod page;
pub(super) mod reader;

use std::io::{self, IsTerminal};
use std::time::{Duration, SystemTime};

use tokio::time::sleep;
use vip_store::text::escape_json;

use self::reader::{Purpose, Reading, StatusReader};
use super::group::view::{GroupView, GroupsReport};
use super::render::layout::Layout;
use super::render::list::list;
use super::render::report::Report;
use super::render::summary::{MAX_DETAILED_GROUPS, summarize};
use super::text::one_line;
use super::wait::interruptible;
use super::{Error, POLL_INTERVAL, concurrently, warn, write};
use crate::cli::style::{self, Style};
use crate::cli::{Cli, output};
use crate::wording;

/// The polling interval of `--watch`. While a lock-delay is counting down, [`POLL_INTERVAL`] is used
/// instead.
pub(super) const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Prints the state of the groups. Returns true if every group has a leader and none is down.
///
/// # Errors
///
/// Fails if a name matches no group, or if the store is unreachable and no leader is known.
pub(crate) fn show_status(readers: &[StatusReader<'_>], cli: &Cli) -> Result<bool, Error> {
    readers
        .iter()
        .filter_map(StatusReader::warning)
        .for_each(warn);
    let purpose = if cli.json {
        Purpose::Json
    } else {
        Purpose::Text
    };
    let (mut shown, mut is_ok, mut pause) = (None, false, Duration::ZERO);
    loop {
        let Some(mut readings) = read_all(readers, purpose, pause)? else {
            return Ok(is_ok);
        };
        is_ok = readings.iter().all(|reading| reading.is_ok);
        let mut error = readings.iter_mut().find_map(|reading| reading.error.take());
        // An unknown name is fatal only on the first read. Later during `--watch`, the named host
        // may just be temporarily absent.
        if let Some(mistyped) =
            error.take_if(|error| shown.is_none() && matches!(error, Error::NoSuchGroup(_)))
        {
            return Err(mistyped);
        }
        let now = layout(cli);
        if !cli.watch {
            write(&render(&readings, cli, now))?;
            return error.map_or(Ok(is_ok), Err);
        }
        // `--watch` goes on after an error, so that it shows when the problem is over.
        let error = error.filter(|_| !cli.json);
        let error = error.map(|error| format!("{error}\n")).unwrap_or_default();
        let text = now.wrap_lines(&error) + &render(&readings, cli, now);
        // Without a terminal, print a new report only if something other than an age has changed.
        let known = Some(match io::stdout().is_terminal() {
            true => text.clone(),
            false => error + &render(&readings, cli, Layout { now: None, ..now }),
        });
        let is_read = match known == shown {
            true => !output::is_closed(),
            false => write(&redrawn(&text, shown.is_none() || cli.json))?,
        };
        if !is_read {
            return Ok(is_ok);
        }
        (shown, pause) = (
            known,
            poll_interval(readings.iter().flat_map(|reading| &reading.groups)),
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
fn render(readings: &[Reading], cli: &Cli, layout: Layout) -> String {
    let groups = || Vec::from_iter(readings.iter().flat_map(|reading| reading.groups.clone()));
    if cli.json {
        return json(&GroupsReport { groups: groups() }, cli.watch);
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
        let hosts = one_line(&cli.groups().join(" or "));
        report.add_paragraph(&format!("no group is led by {hosts}\n"));
    } else if is_of_host || cli.list {
        report.add_paragraph(&list(&groups(), layout));
    } else {
        for reading in readings {
            wording::choose(reading.wording);
            if cli.groups().is_empty() && reading.groups.len() > MAX_DETAILED_GROUPS {
                report.add_paragraph(&summarize(&reading.groups, &reading.drains, layout));
            } else {
                report.add_groups(&reading.groups, reading.is_follower);
            }
        }
    }
    // Append the suggested shell commands unwrapped, so that they can be copied and pasted.
    let commands = readings.iter().map(|reading| reading.commands.as_str());
    layout.wrap_lines(&layout.with_ages(&report.finish())) + &String::from_iter(commands)
}

/// Returns the text to print for a `--watch` update. On a terminal, it clears the screen first.
/// Otherwise, a blank line separates it from the previous update.
fn redrawn(text: &str, first: bool) -> String {
    match (io::stdout().is_terminal(), first) {
        // ECMA-48: move to the first line and clear the screen.
        (true, _) => format!("\x1b[H\x1b[2J{text}"),
        (false, true) => text.to_owned(),
        (false, false) => format!("\n{text}"),
    }
}

/// Returns the output layout for the flags in `cli`, the terminal and the current time.
pub(super) fn layout(cli: &Cli) -> Layout {
    Layout {
        style: Style::of_output(),
        width: style::width_of_output(),
        now: (!cli.wide).then(SystemTime::now),
        verbose: cli.flags.verbose,
    }
}

/// Returns the groups as JSON. With `--watch`, each document is one line.
fn json(groups_report: &GroupsReport, watch: bool) -> String {
    let text = match watch {
        true => serde_json::to_string(groups_report),
        false => serde_json::to_string_pretty(groups_report),
    };
    // Strings and numbers always serialise.
    escape_json(&text.unwrap_or_default()) + "\n"
}

/// Returns how long `--watch` waits before it reads these groups again.
pub(super) fn poll_interval<'a>(groups: impl IntoIterator<Item = &'a GroupView>) -> Duration {
    let mut daemons = groups.into_iter().flat_map(|group| &group.daemon);
    let waits = daemons.any(|daemon| daemon.lock_delay_left_ms.is_some());
    if waits { POLL_INTERVAL } else { WATCH_INTERVAL }
}
