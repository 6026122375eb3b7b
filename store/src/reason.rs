//! Pure: the reason that a host publishes in the store when it cannot lead.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use vip_base::lock::lock;

/// The minimum interval at which a host republishes why it cannot lead, if only the wording of the
/// reason has changed.
///
/// The reason may quote a health check's output, which can differ on every run. Without this limit,
/// each run would cause a write to the store.
pub const REWORDED_AFTER: Duration = Duration::from_secs(10);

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

/// A callback that returns why this host currently cannot lead; `None` if it can.
pub type ReasonSource = Arc<dyn Fn() -> Option<NotLeadingReason> + Send + Sync>;

/// The groups that share one daemon record, each with its trigger key and the source of its reason.
#[derive(Default)]
pub(crate) struct ReasonSources(Mutex<Vec<(String, ReasonSource)>>);

impl ReasonSources {
    pub(crate) fn add(&self, group: &str, source: &ReasonSource) {
        lock(&self.0).push((group.to_owned(), Arc::clone(source)));
    }

    pub(crate) fn remove(&self, source: &ReasonSource) {
        lock(&self.0).retain(|(_, known)| !Arc::ptr_eq(known, source));
    }

    /// Returns the reason for the daemon record, which is that of the first group that has one.
    ///
    /// Readers may show this reason for any of the groups. So the text names the group, unless all
    /// groups have the same reason.
    pub(crate) fn reason(&self) -> Option<NotLeadingReason> {
        let sources = lock(&self.0);
        let mut reasons = sources.iter().map(|(group, source)| (group, source()));
        let (group, mut first) = reasons.find_map(|(group, reason)| Some((group, reason?)))?;
        let mut all = sources.iter().map(|(_, source)| source());
        if all.any(|other| other.is_none_or(|other| other.why != first.why)) {
            first.why += &format!(" (in {group})");
        }
        Some(first)
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_reason_names_its_group_unless_all_groups_have_it() {
        for (reasons, expected) in [
            ([None, None], None),
            ([Some("x"), Some("x")], Some("x")),
            ([None, Some("x")], Some("x (in vip/dns)")),
            ([Some("x"), None], Some("x (in vip/web)")),
            ([Some("x"), Some("y")], Some("x (in vip/web)")),
        ] {
            let sources = ReasonSources::default();
            for (group, why) in ["vip/web", "vip/dns"].into_iter().zip(reasons) {
                let source: ReasonSource = Arc::new(move || {
                    Some(NotLeadingReason {
                        why: why?.to_owned(),
                        codes: Vec::new(),
                        since: String::new(),
                    })
                });
                sources.add(group, &source);
            }
            let why = sources.reason().map(|reason| reason.why);
            assert_eq!(why.as_deref(), expected);
        }
    }
}
