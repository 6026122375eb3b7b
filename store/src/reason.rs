//! Pure: the reason that a host publishes in the store when it cannot lead.

use std::time::Duration;

/// The minimum interval between store writes that only change a reason's wording. A health check
/// may print different output on every run.
const REWORDED_AFTER: Duration = Duration::from_secs(10);

/// Returns whether the `present` reason must be written over the one that was `written` `age` ago.
/// A new reason is due immediately, and a reworded one after `REWORDED_AFTER`.
pub(crate) fn is_due(
    written: Option<&NotLeadingReason>,
    age: Duration,
    present: Option<&NotLeadingReason>,
) -> bool {
    written.map(|reason| &reason.since) != present.map(|reason| &reason.since)
        || written != present && age >= REWORDED_AFTER
}

/// Why a host cannot lead, as published to the other hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotLeadingReason {
    /// The reason as a single line; if it is too long for the store, it is cut off when it is written.
    pub why: String,
    /// Codes for the states in `why` that other hosts act on. Version 0.8 writes none.
    pub codes: Vec<String>,
    /// When the reason first applied, in RFC 3339 format. A change of wording does not reset it.
    pub since: String,
}

/// The status that a host has published about itself in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostReason {
    /// The host's trigger value (its name in the group).
    pub host: String,
    /// The trigger key of the group that this status is for. A daemon with several groups may
    /// publish it for only one of them.
    pub group: String,
    /// Whether the host's daemon is running, according to its liveness check in the store.
    pub is_alive: bool,
    /// Why the host cannot lead, if it has published a reason.
    pub why: Option<String>,
    /// See [`NotLeadingReason::codes`].
    pub codes: Vec<String>,
}
