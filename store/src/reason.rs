//! Pure: the reason that a host publishes in the store when it cannot lead.

use std::time::Duration;

/// The minimum interval at which a host republishes why it cannot lead, if only the wording of the
/// reason has changed.
///
/// The reason may quote a health check's output, which can differ on every run. Without this limit,
/// each run would cause a write to the store.
const REWORDED_AFTER: Duration = Duration::from_secs(10);

/// Returns whether a host must republish its reason for being unable to lead. `written` is the
/// reason in the store, `age` the time since it was written, and `present` the current reason.
///
/// A different reason is published immediately. If only the wording has changed, the write waits
/// until `age` reaches `REWORDED_AFTER`.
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
    /// Machine-readable codes for the reason, such as `keepalived`, so that other hosts need not
    /// parse its text.
    pub codes: Vec<String>,
    /// When the reason first applied, in RFC 3339 format. A change of wording does not reset it.
    pub since: String,
}

/// The status that a host has published about itself in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostReason {
    /// The host's trigger value (its name in the group).
    pub host: String,
    /// The name (trigger key) of the group that this status is for. A daemon that runs several
    /// groups may have published a status for only one of them.
    pub group: String,
    /// Whether the host's daemon is running, according to its liveness check in the store.
    pub is_alive: bool,
    /// Why the host cannot lead, if it has published a reason.
    pub why: Option<String>,
    /// See [`NotLeadingReason::codes`].
    pub codes: Vec<String>,
}
