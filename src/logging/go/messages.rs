//! Pure: translates our log events into those of vip-elector's Go implementation.
//!
//! Users' programs match its messages and field names, so these must stay identical. Fields and
//! events that have no Go equivalent keep our names and messages.

use std::str::FromStr;

use nix::sys::signal::Signal;
use serde_json::Value;
use tracing::Level;
use vip_base::error_chain::Chain;

use super::{Line, Named};
use crate::config::options::VIP_MANAGER_CONFIG;
use crate::config::{Origin, Problem, duration};
use crate::logging::code;
use crate::wording;

/// One of our log events.
pub(super) struct LogEvent {
    /// One of [`code`], or any other text if the Go tool has no such event.
    pub(super) code: &'static str,
    pub(super) level: Level,
    pub(super) message: String,
    pub(super) fields: Named,
    /// The fields that were logged when this group started (`GROUP_STARTED`). The Go log format
    /// repeats some of them in later lines.
    pub(super) beginning: Named,
}

/// Returns the lines that the Go tool writes for an event.
pub(super) fn to_go_lines(mut event: LogEvent) -> Vec<Line> {
    const INFO: Level = Level::INFO;
    const WARN: Level = Level::WARN;
    let mut lines = match event.code {
        code::GROUP_STARTED => {
            let configuration = [
                ("dcs_type", wording::store().name.into()),
                ("trigger_key", event.take("group")),
                ("check_id", event.take("check_id")),
                (
                    either("session_ttl", "lease_ttl"),
                    nanoseconds(event.take("ttl")),
                ),
                ("lock_delay", nanoseconds(event.take("lock_delay"))),
            ];
            let hostname = [("hostname", event.take("value"))];
            vec![
                Line::new(INFO, "vip-elector starting", []),
                Line::new(INFO, "Configuration", configuration),
                Line::new(INFO, "Using hostname", hostname),
                Line::new(
                    INFO,
                    either(
                        "Attempting to create session and acquire lock",
                        "Attempting to grant lease and acquire lock",
                    ),
                    [],
                ),
            ]
        }
        code::SESSION_CREATED => {
            vec![Line::new(
                INFO,
                either("Session created", "Lease granted"),
                [event.session()],
            )]
        }
        code::LOCK_ACQUIRED => {
            let who = [("hostname", event.take("value")), event.session()];
            let go_message = "LOCK ACQUIRED - This node is now the leader";
            vec![Line::new(INFO, go_message, who)]
        }
        code::LEADER_STOPPING => {
            vec![Line::new(INFO, "Shutting down, releasing leadership", [])]
        }
        code::LEADER_SESSION_LOST => {
            let go_message = either(
                "SESSION LOST - Re-entering election",
                "LEASE LOST - Re-entering election",
            );
            vec![Line::new(WARN, go_message, [event.session()])]
        }
        code::LOCK_LOST => vec![Line::new(WARN, "LOCK LOST - Re-entering election", [])],
        code::STANDBY_SESSION_LOST => {
            let go_message = either(
                "Session lost while waiting for lock - Re-entering election",
                "Lease lost while waiting for lock - Re-entering election",
            );
            vec![Line::new(WARN, go_message, [event.session()])]
        }
        code::CHECK_MISSING => {
            let error = event.take("error");
            // Some versions of the Go tool write the older message, others the newer one.
            let older = "Health check verification failed";
            let older = Line::new(WARN, older, [("error", error.clone())]);
            let newer = "Health check not found on the local Consul agent";
            let newer = Line::new(WARN, newer, [("check_id", event.take("check_id"))]);
            let hint = "register the check on this host, which takes no part until then";
            vec![older, newer, no_session(error, hint)]
        }
        code::CHECK_FAILING => {
            let hint = "this host takes no part until the check passes";
            vec![no_session(event.take("reason"), hint)]
        }
        code::RENEW_FAILED => {
            let go_message = either(
                "Failed to renew session, retrying",
                "Failed to renew lease, retrying",
            );
            vec![Line::new(WARN, go_message, [event.error()])]
        }
        code::DESTROY_FAILED => {
            let go_message = either("Failed to destroy session", "Failed to revoke lease");
            vec![Line::new(Level::ERROR, go_message, [event.error()])]
        }
        code::REQUEST_FAILED => {
            let kind = format!("{}_retryable", wording::store().name);
            let fields = [("error_type", kind.into()), event.error()];
            vec![Line::new(WARN, "Lock acquisition failed", fields)]
        }
        code::STOPPING => {
            let go_message = "Received signal, initiating shutdown";
            let signal = number(event.take("signal"));
            vec![Line::new(INFO, go_message, [("signal", signal)])]
        }
        _ => vec![Line::new(event.level, &event.message, [])],
    };
    if let Some(last) = lines.last_mut() {
        last.fields.append(&mut event.fields);
    }
    lines
}

/// Returns the `session` wording on Consul, and the `lease` wording on etcd.
fn either<T>(session: T, lease: T) -> T {
    match wording::store().go_logs_lease {
        true => lease,
        false => session,
    }
}

fn no_session(error: Value, hint: &str) -> Line {
    let fields = [("error", error), ("hint", hint.into())];
    Line::new(Level::ERROR, "Failed to create session", fields)
}

/// Returns the last line that the Go tool writes when it cannot go on.
pub(super) fn fatal(error: &str) -> Line {
    Line::new(Level::ERROR, "Fatal error", [("error", error.into())])
}

/// Returns the log line for an invalid configuration, in the format of vip-elector's earlier Go
/// implementation.
pub(super) fn refused(problem: &Problem) -> Line {
    let error = Chain(problem);
    fatal(&match &problem.origin {
        // The vip-manager config file named by the flag cannot be read.
        Origin::Flag(flag) if *flag == VIP_MANAGER_CONFIG.flag && problem.value.is_some() => {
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

impl LogEvent {
    /// Returns a field's value, so that the caller can write it under the name that the Go
    /// implementation used. Removes the field from the log event, so that it is not written twice.
    ///
    /// If the event has no such field, falls back on the group's `GROUP_STARTED` event. If that has
    /// none either, returns an empty string, as the Go implementation would log.
    fn take(&mut self, name: &str) -> Value {
        let mut known = self.fields.iter().chain(&self.beginning);
        let value = known.find(|(known, _)| *known == name);
        let value = value.map_or_else(|| "".into(), |(_, value)| value.clone());
        self.fields.retain(|(known, _)| *known != name);
        value
    }

    fn session(&mut self) -> (&'static str, Value) {
        let session = self.take("session");
        let digits = session.as_str().unwrap_or_default().chars();
        let lease = String::from_iter(digits.filter(|digit| *digit != '-').take(16));
        either(("session_id", session), ("lease_id", lease.into()))
    }

    fn error(&mut self) -> (&'static str, Value) {
        ("error", self.take("error"))
    }
}

/// Converts a duration to nanoseconds, as slog writes it.
fn nanoseconds(written: Value) -> Value {
    let duration = written.as_str().and_then(|text| duration::parse(text).ok());
    let nanoseconds = duration.and_then(|duration| u64::try_from(duration.as_nanos()).ok());
    nanoseconds.map_or(written, Value::from)
}

/// Converts the name of a signal to its number, as slog writes it.
fn number(name: Value) -> Value {
    let signal = name.as_str().and_then(|name| Signal::from_str(name).ok());
    signal.map_or(name, |signal| Value::from(signal as i32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_errors_are_logged_with_the_wording_of_the_go_implementation() {
        for (code, message) in [
            (code::RENEW_FAILED, "Failed to renew session, retrying"),
            (code::DESTROY_FAILED, "Failed to destroy session"),
            (code::REQUEST_FAILED, "Lock acquisition failed"),
            ("an event without a code", "our message"),
        ] {
            let error = ("error", Value::from("no answer"));
            let lines = to_go_lines(LogEvent {
                code,
                level: Level::WARN,
                message: "our message".to_owned(),
                fields: vec![error.clone()],
                beginning: Vec::new(),
            });
            assert_eq!(lines.len(), 1, "{code}");
            assert_eq!(lines[0].message, message);
            assert_eq!(lines[0].fields.last(), Some(&error), "{code}");
        }
    }
}
