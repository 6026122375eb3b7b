//! Pure: whether this host is fit to lead, as far as it can tell by itself.

use core::time::Duration;

use super::explanation::Explanation;

/// The combined result of everything that the daemon looks at.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// Not known yet. A leader goes on leading, but a standby does not start to lead.
    #[default]
    Unknown,
    /// Fit to lead.
    Good,
    /// Not fit to lead, with the reason for the operator.
    Bad(Explanation),
    /// The host's check has not been seen passing for too long, as when its agent is gone. A standby does not
    /// start to lead, and a leader gives way to a host that is well.
    Stale,
    /// An operator has drained this host for all of its groups.
    Drained,
    /// A `prefer` check fails. The host leads only while no candidate passes.
    Failing {
        /// The reason for the operator.
        reason: Explanation,
        /// The time between two runs of the check. `None` if Consul's agent does not report it.
        interval: Option<Duration>,
    },
}
