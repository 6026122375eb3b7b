//! Pure: translates our log events into those of the Go tool.
//!
//! Programs of its users look for its messages and field names, so these are the same word for
//! word. A field that the Go tool does not have keeps our name, and an event that it does not have
//! keeps our message.

use std::str::FromStr;

use nix::sys::signal::Signal;
use serde_json::Value;
use tracing::Level;
use vip_base::error_chain::Chain;

use super::{Line, Named};
use crate::config::{Origin, Problem, duration};

/// Our message when a group starts.
pub(super) const BEGINNING: &str = "taking part in the election";

/// One of our log events.
pub(super) struct Said {
    pub(super) level: Level,
    pub(super) message: String,
    pub(super) fields: Named,
    /// The fields that its group logged when it started.
    pub(super) beginning: Named,
}

/// Returns the lines that the Go tool writes for an event.
pub(super) fn to_go_lines(mut said: Said) -> Vec<Line> {
    const INFO: Level = Level::INFO;
    const WARN: Level = Level::WARN;
    let message = std::mem::take(&mut said.message);
    let mut lines = match message.as_str() {
        BEGINNING => {
            let configuration = [
                ("dcs_type", "consul".into()),
                ("trigger_key", said.take("group")),
                ("check_id", said.take("check_id")),
                ("session_ttl", nanoseconds(said.take("ttl"))),
                ("lock_delay", nanoseconds(said.take("lock_delay"))),
            ];
            let hostname = [("hostname", said.take("value"))];
            vec![
                Line::new(INFO, "vip-elector starting", []),
                Line::new(INFO, "Configuration", configuration),
                Line::new(INFO, "Using hostname", hostname),
                Line::new(INFO, "Attempting to create session and acquire lock", []),
            ]
        }
        "session created, standing by" => {
            vec![Line::new(INFO, "Session created", [said.session()])]
        }
        "*** LOCK ACQUIRED ***" => {
            let who = [("hostname", said.take("value")), said.session()];
            let words = "LOCK ACQUIRED - This node is now the leader";
            vec![Line::new(INFO, words, who)]
        }
        "*** LOCK LOST ***" if said.begins("reason", "stopping") => {
            vec![Line::new(INFO, "Shutting down, releasing leadership", [])]
        }
        "*** LOCK LOST ***" if said.begins("reason", "consul ended the session") => {
            let words = "SESSION LOST - Re-entering election";
            vec![Line::new(WARN, words, [said.session()])]
        }
        "*** LOCK LOST ***" => vec![Line::new(WARN, "LOCK LOST - Re-entering election", [])],
        "consul ended the session, creating another" => {
            let words = "Session lost while waiting for lock - Re-entering election";
            vec![Line::new(WARN, words, [said.session()])]
        }
        "Health check verification failed" => {
            let error = said.take("error");
            // Some versions of the Go tool write the older message, others the newer one.
            let older = Line::new(WARN, &message, [("error", error.clone())]);
            let newer = "Health check not found on the local Consul agent";
            let newer = Line::new(WARN, newer, [("check_id", said.take("check_id"))]);
            let hint = "register the check on this host, which takes no part until then";
            vec![older, newer, no_session(error, hint)]
        }
        "waiting for check" => {
            let hint = "this host takes no part until the check passes";
            vec![no_session(said.take("reason"), hint)]
        }
        "consul does not answer as it should, trying again" => vec![outage(said.take("error"))],
        "stopping" => {
            let words = "Received signal, initiating shutdown";
            let signal = number(said.take("signal"));
            vec![Line::new(INFO, words, [("signal", signal)])]
        }
        _ => vec![Line::new(said.level, &message, [])],
    };
    if let Some(last) = lines.last_mut() {
        last.fields.append(&mut said.fields);
    }
    lines
}

fn no_session(error: Value, hint: &str) -> Line {
    let fields = [("error", error), ("hint", hint.into())];
    Line::new(Level::ERROR, "Failed to create session", fields)
}

/// Returns the line for a request that Consul has not carried out. The Go tool keeps a session
/// alive by renewing it. We also pass a check for that, so both failures get the same message.
fn outage(error: Value) -> Line {
    let text = error.as_str().unwrap_or_default();
    let what = text.strip_prefix("cannot ").unwrap_or(text);
    if what.starts_with("renew") || what.starts_with("pass") {
        let words = "Failed to renew session, retrying";
        Line::new(Level::WARN, words, [("error", error)])
    } else if what.starts_with("destroy") {
        let words = "Failed to destroy session";
        Line::new(Level::ERROR, words, [("error", error)])
    } else {
        let fields = [("error_type", "consul_retryable".into()), ("error", error)];
        Line::new(Level::WARN, "Lock acquisition failed", fields)
    }
}

/// Returns the last line that the Go tool writes when it cannot go on.
pub(super) fn fatal(error: &str) -> Line {
    Line::new(Level::ERROR, "Fatal error", [("error", error.into())])
}

/// Returns the line that the Go tool writes for a configuration that it cannot use.
pub(super) fn refused(problem: &Problem) -> Line {
    let error = Chain(problem);
    fatal(&match &problem.origin {
        // The file cannot be read.
        Origin::Flag("--vip-manager-config") if problem.value.is_some() => {
            format!("failed to load vip-manager config: {error}")
        }
        Origin::Flag(flag) => format!("failed to parse flags: invalid {flag}: {error}"),
        Origin::Key { .. } | Origin::File(_) => {
            format!("failed to load vip-manager config: {error}")
        }
        Origin::Environment(_)
        | Origin::Credential(_)
        | Origin::HostName
        | Origin::Default
        | Origin::Scale => error.to_string(),
    })
}

impl Said {
    /// Removes a field and returns its value, so that it is not written under our name too. If the
    /// event does not have the field, its value is the one that the group logged when it started,
    /// or else empty, as in Go.
    fn take(&mut self, name: &str) -> Value {
        let mut known = self.fields.iter().chain(&self.beginning);
        let value = known.find(|(known, _)| *known == name);
        let value = value.map_or_else(|| "".into(), |(_, value)| value.clone());
        self.fields.retain(|(known, _)| *known != name);
        value
    }

    fn session(&mut self) -> (&'static str, Value) {
        ("session_id", self.take("session"))
    }

    fn begins(&self, name: &str, with: &str) -> bool {
        let mut fields = self.fields.iter();
        let field = fields.find(|(known, _)| *known == name);
        field.is_some_and(|(_, value)| value.as_str().is_some_and(|text| text.starts_with(with)))
    }
}

/// Converts a duration to nanoseconds, as slog writes it.
fn nanoseconds(written: Value) -> Value {
    let duration = written.as_str().and_then(|text| duration::parse(text).ok());
    let nanoseconds = duration.and_then(|it| u64::try_from(it.as_nanos()).ok());
    nanoseconds.map_or(written, Value::from)
}

/// Converts the name of a signal to its number, as slog writes it.
fn number(name: Value) -> Value {
    let signal = name.as_str().and_then(|name| Signal::from_str(name).ok());
    signal.map_or(name, |signal| Value::from(signal as i32))
}

#[cfg(test)]
mod tests {
    use super::outage;

    #[test]
    fn an_outage_is_told_by_what_was_asked_of_consul() {
        for (error, message) in [
            (
                "cannot renew session 5b0f: refused",
                "Failed to renew session, retrying",
            ),
            (
                "renewing the session: no answer",
                "Failed to renew session, retrying",
            ),
            (
                "cannot pass check 'c': no answer",
                "Failed to renew session, retrying",
            ),
            (
                "destroying the session: no answer",
                "Failed to destroy session",
            ),
            ("cannot read key 'k': refused", "Lock acquisition failed"),
        ] {
            let line = outage(error.into());
            assert_eq!(line.message, message, "{error}");
            assert!(line.fields.contains(&("error", error.into())), "{error}");
        }
    }

    /// If one of our messages were changed only where it is logged, it would no longer be
    /// translated, and nobody would notice.
    #[test]
    fn every_message_that_is_looked_for_is_logged() {
        let here = include_str!("words.rs");
        let logged = [
            include_str!("../../driver/journal.rs"),
            include_str!("../../daemon.rs"),
            include_str!("../../daemon/common.rs"),
        ]
        .concat();
        let arms = here.lines().filter_map(|line| {
            let quoted = line.trim().strip_prefix('"')?;
            let (message, rest) = quoted.split_once('"')?;
            (rest.starts_with(" =>") || rest.starts_with(" if ")).then_some(message)
        });
        let arms: Vec<_> = arms.chain([super::BEGINNING]).collect();
        assert!(arms.len() > 8, "{arms:?}");
        for message in arms {
            assert!(logged.contains(&format!("\"{message}\"")), "{message}");
        }
    }
}
