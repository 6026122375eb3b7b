//! Applier: writes the log in the format of vip-elector's Go implementation, for programs that
//! parse that log.
//!
//! Each line has the JSON format of Go's `log/slog`. The module [`messages`] chooses the messages and
//! fields.

mod messages;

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
use vip_store::text::escape_json;

use self::messages::{LogEvent, fatal, refused, to_go_lines};
use super::fields::Fields;
use super::standard::{Standard, Writer};
use super::{FATAL, LOST, code};
use crate::config::Problems;

/// The names and values of a log line's fields, in output order.
type Named = Vec<(&'static str, Value)>;

/// A tracing layer that writes Go-compatible log lines to standard output.
pub(super) struct Go {
    out: Standard,
    /// The fields of each group's `GROUP_STARTED` log event, by group name. We keep them because
    /// the log format of vip-elector's earlier Go implementation repeats some of them in later
    /// lines.
    ///
    /// Only events logged with `log-format: go` are saved, so a group that started before a reload
    /// selected that format has no entry.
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

    fn log_event(&self, event: &Event<'_>) -> LogEvent {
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
        let log_event = self.log_event(event);
        let lines = match event.metadata().target() {
            FATAL => vec![fatal(&log_event.message)],
            _ => to_go_lines(log_event),
        };
        for line in lines {
            let _ = (&self.out).write_all(line.text().as_bytes());
        }
    }
}

/// Formats a startup error as the Go implementation would log it. This is used before logging is
/// initialised.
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

    /// Serialises the line as JSON, with a trailing newline.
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
        escape_json(&String::from_utf8_lossy(&text))
    }
}
