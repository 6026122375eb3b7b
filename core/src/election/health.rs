//! Pure: whether this host is fit to lead, according to its local health checks.

use core::time::Duration;

use super::explanation::Explanation;

/// The combined result of all of this host's health checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// There is no result yet. A leader keeps leading, but a standby does not take over.
    #[default]
    Unknown,
    /// Fit to lead.
    Good,
    /// Not fit to lead, with the reason for the operator.
    Bad(Explanation),
    /// The host's check has not been seen passing for too long, for example because the Consul
    /// agent is down. A standby does not take over, and a leader steps down if a healthy host can
    /// lead.
    Stale,
    /// An operator has drained this host for all of its groups.
    Drained,
    /// A health check fails, but with `health-mode: prefer` that only lowers the host's rank. The
    /// host may still lead, as long as no other candidate passes its check.
    Failing {
        /// The reason for the operator.
        reason: Explanation,
        /// The time between two runs of the check. `None` if Consul's agent does not report it.
        interval: Option<Duration>,
    },
}
