//! Pure: what a host that cannot lead tells the others through the store.

/// Why a host would not lead, as it tells the other hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotLeadingReason {
    /// The reason as a single line; if it is too long for the store, it is cut off when it is written.
    pub why: String,
    /// Since when the reason applies, even if its wording has changed since; in RFC 3339.
    pub since: String,
}
