//! Pure: how long a leader with a failing `prefer` check waits before it hands over.
//!
//! Hosts run a check at different instants. When the check fails or recovers everywhere, one host
//! therefore looks healthier than another for up to one check interval. The first handover does not
//! wait for that interval, because the failure is usually the leader's own. A leader that has taken
//! over from a failing host does wait, so failures that all hosts share move the VIP at most once.
//!
//! Invariant: the wait is never shorter than [`SHORTEST_WAIT`]. The wait only delays a handover, so
//! safety does not depend on it.

use core::time::Duration;

use crate::election::candidate::{Candidate, is_demoted};

/// The minimum time for which a leader with a failing health check waits before handing over to a
/// healthy host. At the default `health-interval`, this is long enough for the other host to run
/// its own check again.
pub(crate) const SHORTEST_WAIT: Duration = Duration::from_secs(2);

/// The time that a check's result needs to reach the leader, through the agent and the store.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// What the previous leader's candidate entry has shown about its `prefer` check.
#[derive(Debug, Default)]
pub(crate) struct CheckSkew {
    /// Whether the previous leader's health check was failing when that host was last seen leading.
    /// That is possible with `health-mode: prefer`.
    was_previous_leader_failing: bool,
}

impl CheckSkew {
    /// Records whether the current leader's health check is failing. `leader` must be another host.
    pub(crate) const fn record_leader(&mut self, leader: &Candidate) {
        self.was_previous_leader_failing = is_demoted(leader.priority);
    }

    /// Returns how long a leader whose health check fails (`health-mode: prefer`) waits before
    /// handing over to a host whose check passes.
    ///
    /// Normally the wait is short. But if the previous leader was failing too, the failure may
    /// affect all hosts, and the other host may just not have run its check yet. The wait is then
    /// longer than `interval`, the time between two runs of the check.
    ///
    /// The wait stays short if `interval` is unknown. Past failures do not reveal the interval,
    /// because a long outage looks the same as a check that runs seldom.
    pub(crate) fn wait(&self, interval: Option<Duration>) -> Duration {
        match interval {
            Some(interval) if self.was_previous_leader_failing => {
                SHORTEST_WAIT.max(interval.saturating_add(REPORT_DELAY))
            }
            Some(_) | None => SHORTEST_WAIT,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn unhealthy_leader_hands_over_quickly_unless_previous_leader_was_also_unhealthy() {
        assert_eq!(CheckSkew::default().wait(Some(seconds(10))), SHORTEST_WAIT);
    }

    #[test]
    fn second_unhealthy_leader_in_a_row_waits_one_check_interval_before_handover() {
        let skew = CheckSkew {
            was_previous_leader_failing: true,
        };
        assert_eq!(skew.wait(Some(seconds(10))), seconds(11));
        assert_eq!(skew.wait(Some(seconds(1))), SHORTEST_WAIT);
        assert_eq!(skew.wait(None), SHORTEST_WAIT);
    }
}
