//! Pure: what a host that cannot lead tells the others through the store.

use std::time::Duration;

/// How long the words of a reason stay in the store at least. A check may print something new at each run.
const REWORDED_AFTER: Duration = Duration::from_secs(10);

/// Returns whether the present reason has to replace the one that was written `age` ago.
pub(crate) fn is_due(
    written: Option<&NotLeadingReason>,
    age: Duration,
    present: Option<&NotLeadingReason>,
) -> bool {
    written.map(|it| &it.since) != present.map(|it| &it.since)
        || written != present && age >= REWORDED_AFTER
}

/// Why a host would not lead, as it tells the other hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotLeadingReason {
    /// The reason as a single line; if it is too long for the store, it is cut off when it is written.
    pub why: String,
    /// Codes for the states in `why` that other hosts act on. Version 0.8 writes none.
    pub codes: Vec<String>,
    /// Since when the reason applies, even if its wording has changed since; in RFC 3339.
    pub since: String,
}

/// What a host says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostReason {
    /// Its trigger value.
    pub host: String,
    /// The group that it speaks of. A process that takes part in several may name only one of them.
    pub group: String,
    /// Whether its daemon lives, as far as the store knows.
    pub is_alive: bool,
    /// Why it would not lead, if it says so.
    pub why: Option<String>,
    /// See [`NotLeadingReason::codes`].
    pub codes: Vec<String>,
}
