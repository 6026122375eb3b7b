//! Applier: writes the log in the format of the Go tool of the same name, for programs that read
//! its log.
//!
//! Each line has the format of Go's `log/slog`. The module [`words`] decides what it contains.

mod words;

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Write};
use std::sync::Mutex;
use std::time::SystemTime;

use serde::Serializer;
use serde_json::Value;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use vip_base::calendar::rfc3339;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;

use self::words::{LogEvent, fatal, refused, to_go_lines};
use super::fields::Fields;
use super::standard::{Standard, Writer};
use super::{FATAL, LOST, code};
use crate::config::Problems;

/// Fields, in the order in which they are written.
type Named = Vec<(&'static str, Value)>;

/// The log in the format of the Go tool, on standard output.
pub(super) struct Go {
    out: Standard,
    /// The fields that each group logged when it started: the Go tool repeats some of them later,
    /// and we do not. Missing for groups that started before a reload turned this format on.
    beginnings: Mutex<BTreeMap<String, Named>>,
}

impl Go {
    /// Sets up the output. Nothing is written yet.
    pub(super) fn new(writer: &Writer) -> Self {
        Self {
            out: Standard::new(writer, io::stdout(), lost),
            beginnings: Mutex::default(),
        }
    }

    fn said(&self, event: &Event<'_>) -> LogEvent {
        let (message, fields) = Fields::of(event).json();
        let group = fields.iter().find(|(name, _)| *name == "group");
        let group = group.and_then(|(_, group)| group.as_str());
        let code = event.metadata().name();
        let mut beginnings = lock(&self.beginnings);
        if let Some(group) = group.filter(|_| code == code::GROUP_STARTED) {
            beginnings.insert(group.to_owned(), fields.clone());
        }
        let beginning = group.and_then(|group| beginnings.get(group));
        LogEvent {
            code,
            level: *event.metadata().level(),
            beginning: beginning.cloned().unwrap_or_default(),
            message,
            fields,
        }
    }
}

impl<S: Subscriber> Layer<S> for Go {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let said = self.said(event);
        let lines = match event.metadata().target() {
            FATAL => vec![fatal(&said.message)],
            _ => to_go_lines(said),
        };
        for line in lines {
            let _ = (&self.out).write_all(line.text().as_bytes());
        }
    }
}

/// Returns what the Go tool writes when it cannot start. Used before our log is running.
pub fn cannot_start(error: &(dyn Error + 'static)) -> String {
    match error.downcast_ref::<Problems>() {
        Some(Problems(problems)) => problems.iter().map(refused).map(Line::text).collect(),
        None => fatal(&Chain(error).to_string()).text(),
    }
}

fn lost(lines: u64) -> String {
    Line::new(Level::WARN, LOST, [("lines", lines.into())]).text()
}

/// One line of the log.
struct Line {
    level: Level,
    message: String,
    fields: Named,
}

impl Line {
    fn new<const N: usize>(
        level: Level,
        message: &str,
        fields: [(&'static str, Value); N],
    ) -> Self {
        Self {
            level,
            message: message.to_owned(),
            fields: fields.into(),
        }
    }

    /// Returns the line as it is written.
    fn text(self) -> String {
        let level = match self.level {
            // slog has no name for levels below DEBUG.
            Level::TRACE => "DEBUG-4",
            level => level.as_str(),
        };
        let first: [(&str, Value); 3] = [
            ("time", rfc3339(SystemTime::now()).into()),
            ("level", level.into()),
            ("msg", self.message.into()),
        ];
        let mut text = Vec::new();
        // Writing to memory does not fail.
        let _ = serde_json::Serializer::new(&mut text)
            .collect_map(first.into_iter().chain(self.fields));
        text.push(b'\n');
        String::from_utf8_lossy(&text).into_owned()
    }
}
