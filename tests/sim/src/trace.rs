//! Pure: a readable list of what happened, one line for each event, indented by host.

use std::fmt::Write as _;
use std::time::Duration;

use crate::group::Seat;

/// Collects trace lines if tracing is enabled, and costs nothing otherwise.
#[derive(Debug, Default)]
pub struct Trace {
    lines: Option<Vec<String>>,
}

/// The subject of a trace line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// A host, its daemon or its kernel.
    Host(usize),
    /// One group on a host. The first group is labelled with only the host's name.
    Seat(Seat),
    /// The servers of the store.
    Store,
    /// The simulation itself: its faults and the violations that it finds.
    Fate,
}

impl Trace {
    /// Returns a trace that keeps every line.
    pub const fn kept() -> Self {
        Self {
            lines: Some(Vec::new()),
        }
    }

    /// Adds a line, if lines are kept.
    pub fn log(&mut self, now: Duration, who: Who, what: impl FnOnce() -> String) {
        let Some(lines) = &mut self.lines else { return };
        let mut line = format!("{:>10.4}  ", now.as_secs_f64());
        let indent = match who {
            Who::Fate => 0,
            Who::Store => 2,
            Who::Host(host) | Who::Seat(Seat { host, .. }) => 4 + 2 * host,
        };
        let name = match who {
            Who::Fate => "**".to_owned(),
            Who::Store => "store".to_owned(),
            Who::Host(host) | Who::Seat(Seat { host, group: 0 }) => format!("host{host}"),
            Who::Seat(Seat { host, group }) => format!("host{host} g{group}"),
        };
        // Writing into a string cannot fail.
        let _ = write!(line, "{:indent$}{name}: {}", "", what());
        lines.push(line);
    }

    /// Returns the lines.
    pub fn into_lines(self) -> Vec<String> {
        self.lines.unwrap_or_default()
    }
}
