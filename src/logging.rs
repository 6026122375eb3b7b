//! Sets up the log's formats, levels and outputs.

pub(crate) mod code;
mod fields;
mod go;
pub(crate) mod journald;
mod repeats;
mod standard;

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::SystemTime;

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Layered, SubscriberExt};
use tracing_subscriber::registry::Registry;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt};
use vip_base::calendar::rfc3339;

use self::go::Go;
pub use self::go::cannot_start as cannot_start_in_go;
use self::journald::Journald;
pub use self::journald::print_failure;
pub(crate) use self::repeats::Repeats;
use self::standard::{Json, Standard, Writer};
use crate::config::{Log, LogFormat};

/// The log target for warnings that report a change of state, or tell an administrator why a change
/// was refused. Unlike other warnings, they are never rate-limited.
pub(crate) const TRANSITION: &str = "vip_elector::transition";

/// The log target for recovery messages, which can repeat as often as the warning that they follow.
/// They are rate-limited like warnings.
pub(crate) const REPEATED: &str = "vip_elector::repeated";

/// The target of the error that ends the process.
pub(crate) const FATAL: &str = "vip_elector::fatal";

const LOST: &str = "log lines were dropped because the log's reader did not keep up; check \
    whether the reader is stalled or its disk is full";

/// The subscriber below the level filter: the formats, and the rate limit for warnings.
type Outputs =
    Layered<repeats::Layered, Layered<Vec<Box<dyn Layer<Registry> + Send + Sync>>, Registry>>;

/// A handle for reconfiguring and flushing the running log.
#[derive(Clone)]
pub(crate) struct Logging {
    /// The format that `auto` resolves to. It is determined once, because `fstat` on the output may
    /// block if its disk hangs.
    auto: LogFormat,
    shapes: [(LogFormat, reload::Handle<LevelFilter, Registry>); 4],
    levels: reload::Handle<Targets, Outputs>,
    repeats: Repeats,
    writer: Writer,
}

impl Logging {
    /// Changes the format and the level of later lines.
    pub(crate) fn change(&self, log: &Log) {
        let log = resolved(log, self.auto);
        // Reloading only fails if the subscriber has been dropped.
        let _ = self.levels.reload(levels(&log));
        for (format, filter) in &self.shapes {
            let _ = filter.reload(wanted(*format, &log));
        }
    }

    /// Returns the filter for repeated warnings.
    pub(crate) fn repeats(&self) -> &Repeats {
        &self.repeats
    }

    /// Waits briefly for queued lines to be written. Call this before the process exits.
    pub(crate) fn settle(&self) {
        self.writer.settle();
    }
}

/// Sets up logging, either to the systemd journal or to standard output.
///
/// Standard output has three formats: plain text, one JSON object per line, and the format of
/// vip-elector's earlier Go implementation.
///
/// # Errors
///
/// Fails if the thread that writes the lines cannot be started.
pub(crate) fn init(log: &Log) -> io::Result<Logging> {
    let auto = if journald::is_behind(io::stdout()) {
        LogFormat::Journald
    } else {
        LogFormat::Text
    };
    let log = resolved(log, auto);
    let writer = Writer::start()?;
    // Install every format, and disable all but one by filter, because a filter can be replaced
    // while other threads log.
    let (of_text, text) = reload::Layer::new(wanted(LogFormat::Text, &log));
    let (of_json, json) = reload::Layer::new(wanted(LogFormat::Json, &log));
    let (of_go, go) = reload::Layer::new(wanted(LogFormat::Go, &log));
    let (of_journald, journald) = reload::Layer::new(wanted(LogFormat::Journald, &log));
    let layers = vec![
        fmt::layer()
            .with_ansi(io::stdout().is_terminal())
            .with_target(false)
            .with_writer(Arc::new(Standard::new(&writer, io::stdout(), lost_as_text)))
            .with_filter(of_text)
            .boxed(),
        fmt::layer()
            .json()
            .flatten_event(true)
            .with_target(false)
            .with_writer(Arc::new(Json(Standard::new(
                &writer,
                io::stdout(),
                lost_as_json,
            ))))
            .with_filter(of_json)
            .boxed(),
        Go::new(&writer).with_filter(of_go).boxed(),
        Journald::open(&writer).with_filter(of_journald).boxed(),
    ];
    let repeats = Repeats::default();
    // Only the outermost layer can disable a call site permanently. Otherwise, each trace message
    // of the HTTP/2 library would be offered to every format at run time.
    let (of_level, levels) = reload::Layer::new(levels(&log));
    tracing_subscriber::registry()
        .with(layers)
        .with(repeats.layer())
        .with(of_level)
        .init();
    Ok(Logging {
        auto,
        shapes: [
            (LogFormat::Text, text),
            (LogFormat::Json, json),
            (LogFormat::Go, go),
            (LogFormat::Journald, journald),
        ],
        levels,
        repeats,
        writer,
    })
}

/// Replaces `auto` with the format that it stands for.
fn resolved(log: &Log, auto: LogFormat) -> Log {
    let format = match log.format {
        LogFormat::Auto => auto,
        said @ (LogFormat::Text | LogFormat::Json | LogFormat::Go | LogFormat::Journald) => said,
    };
    Log { format, ..*log }
}

/// Returns the filter for `format`, which is off unless that format is the configured one.
fn wanted(format: LogFormat, log: &Log) -> LevelFilter {
    match format == log.format {
        true => LevelFilter::TRACE,
        false => LevelFilter::OFF,
    }
}

/// Returns the filter for the configured log level.
fn levels(log: &Log) -> Targets {
    let level: LevelFilter = log.level.into();
    // Libraries log much that is not worth an operator's time: only their warnings and errors are
    // written.
    Targets::new()
        .with_default(level.min(LevelFilter::WARN))
        .with_target("vip_base", level)
        .with_target("vip_elector", level)
        .with_target("vip_store", level)
        .with_target("vip_netlink", level)
}

fn lost_as_text(lines: u64) -> String {
    let now = rfc3339(SystemTime::now());
    format!("{now}  WARN {LOST} lines={lines}\n")
}

fn lost_as_json(lines: u64) -> String {
    let now = rfc3339(SystemTime::now());
    let entry = serde_json::json!({
        "timestamp": now, "level": "WARN", "message": LOST, "lines": lines,
    });
    format!("{entry}\n")
}
