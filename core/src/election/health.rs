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
    /// The health check has not been seen passing for too long, but is not known to fail. For
    /// example, the Consul agent is down. In this state a standby does not take over, and a leader
    /// steps down if a healthy host can lead.
    Stale,
    /// An operator has drained this host for all of its groups.
    Drained,
    /// A health check fails on a host with `health-mode: prefer`. In that mode, a failure only
    /// lowers the host's rank: the host may still lead while no other candidate is healthy.
    Failing {
        /// The reason for the operator.
        reason: Explanation,
        /// The time between two runs of the check. `None` if Consul's agent does not report it.
        interval: Option<Duration>,
    },
}
