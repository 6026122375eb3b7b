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
    /// The health check's last passing result is too old, but the check is not known to fail. This
    /// happens if the Consul agent is down, for example.
    ///
    /// A standby in this state does not take over. A leader steps down if a healthy host can lead.
    Stale,
    /// An operator has drained this host for all of its groups.
    Drained,
    /// A health check fails, but the host has `health-mode: prefer`. It may therefore still lead,
    /// as long as no other candidate is healthy.
    Failing {
        /// The reason for the operator.
        reason: Explanation,
        /// The time between two runs of the check. `None` if Consul's agent does not report it.
        interval: Option<Duration>,
    },
}
