//! Pure: determines from etcd's log why it exited.

use serde_json::Value;
use vip_store::text::{cut, printable};

/// The maximum length of a quoted log message, in characters.
const MAX_QUOTE: usize = 250;

/// The message that a removed member logs, only at warning level, before it exits.
const REMOVED: &str = "permanently removed from the cluster";

/// Fragments of etcd's error messages that indicate a corrupt WAL, snapshot or database.
const DAMAGE: [&str; 11] = [
    "walpb:",
    "wal:",
    "snap:",
    "proto:",
    "read WAL",
    "unexpected EOF",
    "failed to open database",
    "failed to recover v3 backend",
    "freepages:",
    "freelist",
    "corrupt",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ExitCause {
    Damaged,
    RolledBack,
    Removed,
    DiskFull,
    TooOld {
        needed: String,
    },
    /// A member with a newer etcd version has written a Raft log entry that this member cannot
    /// apply.
    UnknownEntry,
    PortTaken(String),
    Other(String),
}

/// Returns the cause of etcd's most recent exit. `log` is the unit's journal, newest line first.
pub(super) fn find(log: &str) -> Option<ExitCause> {
    let lines = Vec::from_iter(log.lines());
    let is_success = |line: &str| {
        line.ends_with(": Deactivated successfully.") || line.ends_with(": Succeeded.")
    };
    // Detect a member that was removed from the cluster. At log level `error`, it exits with status
    // 0 and logs nothing. Require two such exits in a row, since a single one may have been caused
    // by a signal.
    let mut endings = lines
        .split(|line| line.contains(": Scheduled restart job"))
        .skip(1)
        .map(|run_lines| {
            run_lines
                .iter()
                .find(|line| is_success(line) || line.contains(": Failed with result"))
                .is_some_and(|line| is_success(line))
        });
    if endings.next() == Some(true) {
        return (endings.next() == Some(true)).then_some(ExitCause::Removed);
    }
    // Consider only the lines of the last failed process, since an earlier one may have exited for
    // another reason.
    let exit_line = lines
        .iter()
        .position(|line| line.contains(": Failed with result"))
        .unwrap_or_default();
    let start = lines[exit_line..]
        .iter()
        .position(|line| line.starts_with("Starting "));
    let lines = &lines[..start.map_or(lines.len(), |start| exit_line + start)];
    lines.iter().enumerate().find_map(|(index, line)| {
        if line.contains(REMOVED) {
            return Some(ExitCause::Removed);
        }
        if ["panic: ", "fatal error: "]
            .iter()
            .any(|start| line.starts_with(start))
        {
            // Prefer the structured log entry that precedes a panic, because it includes the
            // underlying error.
            let logged = lines.get(index + 1).and_then(|before| of_entry(before));
            return logged.or_else(|| Some(of_panic(line, &lines[..index])));
        }
        // Also accept plain-text errors, which come from the shell, and from etcd 3.4 before it has
        // read its settings.
        let is_plain = line.starts_with("/bin/sh: ")
            || line.contains("error verifying flags")
            || line.contains(" C | ");
        of_entry(line).or_else(|| is_plain.then(|| classify(line)))
    })
}

/// Classifies a Go panic. bbolt has no checksums, and corrupt pages make it panic with many
/// different messages, so any panic with bbolt in the first goroutine's stack is treated as
/// corruption.
fn of_panic(line: &str, later: &[&str]) -> ExitCause {
    let mut stacks = later.rsplit(|line| line.starts_with("goroutine "));
    let stack = stacks.nth(1).unwrap_or_default();
    match stack.iter().any(|frame| frame.contains("/bbolt.")) && !line.contains("out of memory") {
        true => ExitCause::Damaged,
        false => classify(line),
    }
}

fn of_entry(line: &str) -> Option<ExitCause> {
    let entry: Value = serde_json::from_str(line).ok()?;
    let field = |name: &str| entry.get(name)?.as_str();
    let message = field("msg")?;
    if !matches!(field("level")?, "fatal" | "panic") && message != "failed to verify flags" {
        return None;
    }
    // Extract the version from the error `version "X.Y.0" is not supported`. Since 3.6, a binary
    // that is too old for its data fails with this error, before it checks the cluster's version.
    let of_data = || {
        field("error")?
            .strip_prefix("version \"")?
            .strip_suffix(".0\" is not supported")
    };
    Some(
        match (
            field("determined-cluster-version").or_else(of_data),
            field("error"),
        ) {
            (Some(needed), _) => ExitCause::TooOld {
                needed: quote(needed),
            },
            // Ignore the message `discovery failed`, which etcd logs for every failed start, and
            // classify only the error.
            (None, Some(error)) if message == "discovery failed" => classify(error),
            (None, Some(error)) => classify(&format!("{message}: {error}")),
            (None, None) => classify(message),
        },
    )
}

fn classify(message: &str) -> ExitCause {
    let has = |fragments: &[&str]| fragments.iter().any(|fragment| message.contains(fragment));
    if has(&["no space left on device", "disk quota exceeded"]) {
        ExitCause::DiskFull
    } else if has(&["tocommit("]) {
        ExitCause::RolledBack
    } else if message
        .trim_start_matches("panic: ")
        .starts_with("not implemented")
    {
        // etcd 3.4 panics with `not implemented`, and 3.5 with `not implemented apply`. Match only
        // the start, to exclude the kernel's `function not implemented`.
        ExitCause::UnknownEntry
    } else if has(&["address already in use"]) {
        ExitCause::PortTaken(quote(message))
    } else if has(&DAMAGE) && !has(&["permission denied", "input/output error"]) {
        ExitCause::Damaged
    } else {
        ExitCause::Other(quote(message))
    }
}

fn quote(message: &str) -> String {
    cut(&printable(message), MAX_QUOTE)
}
