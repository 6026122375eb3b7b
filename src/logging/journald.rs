//! Applier: writes entries to systemd's journal, in its native protocol
//! (<https://systemd.io/JOURNAL_NATIVE_PROTOCOL/>).
//!
//! Each send has a short timeout, because it blocks the thread that runs the election. An entry
//! that the journal does not accept goes to standard error instead.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::sys::stat::fstat;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use super::fields::Fields;
use super::standard::{Standard, Writer};

const SOCKET: &str = "/run/systemd/journal/socket";

/// The send timeout for one entry. After a failed send, sends do not block until one succeeds.
const SEND_TIMEOUT: Duration = Duration::from_millis(50);

/// The longest field name that the journal accepts.
const MAX_NAME: usize = 64;

/// Returns whether the output of a stream goes to the journal, as systemd says in `$JOURNAL_STREAM`
/// (systemd.exec(5)).
pub(super) fn is_behind(stream: impl AsFd) -> bool {
    let journal_stream = std::env::var("JOURNAL_STREAM").ok();
    let found = fstat(stream.as_fd()).ok();
    journal_stream
        .zip(found)
        .is_some_and(|(journal_stream, found)| {
            journal_stream == format!("{}:{}", found.st_dev, found.st_ino)
        })
}

/// Prints a fatal error to standard error before logging is initialised. Under journald, each line
/// gets an error priority prefix, since it would otherwise be logged as info.
///
/// # Errors
///
/// Fails if standard error cannot be written.
pub fn print_failure(text: &str) -> io::Result<()> {
    let prefix = match is_behind(io::stderr()) {
        true => format!("<{}>", priority(Level::ERROR)),
        false => String::new(),
    };
    let mut stderr = io::stderr().lock();
    text.lines()
        .try_for_each(|line| writeln!(stderr, "{prefix}{line}"))
}

/// The connection to the journal.
pub(super) struct Journald {
    /// The socket to journald; `None` if it could not be created.
    socket: Option<UnixDatagram>,
    /// Whether the journal did not accept the last entry.
    clogged: AtomicBool,
    /// Where entries go that the journal does not accept.
    instead: Standard,
}

impl Journald {
    /// Sets up the socket. Nothing is sent, and the journal need not be there.
    pub(super) fn open(writer: &Writer) -> Self {
        let socket = UnixDatagram::unbound().ok();
        let socket = socket.filter(|socket| socket.set_write_timeout(Some(SEND_TIMEOUT)).is_ok());
        Self {
            socket,
            clogged: AtomicBool::new(false),
            instead: Standard::new(writer, io::stderr(), super::lost_as_text),
        }
    }

    fn send(&self, entry: &[u8]) -> io::Result<()> {
        let Some(socket) = &self.socket else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        // After a failed send, do not block, so that a hung journald delays only one entry.
        socket.set_nonblocking(self.clogged.load(Ordering::Relaxed))?;
        let sent = socket.send_to(entry, SOCKET);
        self.clogged.store(sent.is_err(), Ordering::Relaxed);
        sent.map(drop)
    }
}

impl<S: Subscriber> Layer<S> for Journald {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let fields = Fields::of(event);
        let level = *event.metadata().level();
        if self.send(&entry(level, &fields)).is_err() {
            let line = format!("{level} {}\n", fields.line());
            let _ = (&self.instead).write_all(line.as_bytes());
        }
    }
}

fn entry(level: Level, fields: &Fields) -> Vec<u8> {
    let mut entry = Vec::with_capacity(512);
    add(&mut entry, "MESSAGE", &fields.line());
    add(&mut entry, "PRIORITY", priority(level));
    add(&mut entry, "SYSLOG_IDENTIFIER", "vip-elector");
    for (name, value) in fields.named() {
        add(&mut entry, &own(name), value);
    }
    entry
}

/// Adds one field. Its length is written first, so the value may contain any byte.
fn add(entry: &mut Vec<u8>, name: &str, value: &str) {
    entry.extend_from_slice(name.as_bytes());
    entry.push(b'\n');
    entry.extend_from_slice(&(value.len() as u64).to_le_bytes());
    entry.extend_from_slice(value.as_bytes());
    entry.push(b'\n');
}

/// Returns the priority of a level, as in syslog(3).
fn priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "3",
        Level::WARN => "4",
        Level::INFO => "6",
        Level::DEBUG | Level::TRACE => "7",
    }
}

/// Returns the name of one of our fields in the journal, which accepts capital letters, digits and
/// underscores.
fn own(name: &str) -> String {
    let letters = name.chars().map(|letter| match letter {
        'a'..='z' | 'A'..='Z' | '0'..='9' => letter.to_ascii_uppercase(),
        _ => '_',
    });
    "VIP_ELECTOR_"
        .chars()
        .chain(letters)
        .take(MAX_NAME)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_value_is_length_prefixed() {
        let mut entry = Vec::new();
        add(&mut entry, "MESSAGE", "two\nlines");
        assert_eq!(entry, b"MESSAGE\n\x09\0\0\0\0\0\0\0two\nlines\n");
    }

    #[test]
    fn field_names_are_converted_to_journal_syntax() {
        for (name, taken) in [
            ("group", "VIP_ELECTOR_GROUP"),
            ("lease_ms", "VIP_ELECTOR_LEASE_MS"),
            ("log.target", "VIP_ELECTOR_LOG_TARGET"),
        ] {
            assert_eq!(own(name), taken);
        }
        assert_eq!(own(&"x".repeat(100)).len(), MAX_NAME);
    }
}
