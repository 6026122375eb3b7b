//! Pure: how long a leader with a failing `prefer` check waits before it hands over.
//!
//! Hosts run a check at different instants. When the check fails or recovers everywhere, one host
//! therefore looks healthier than another for up to one check interval. The first handover does not
//! wait for that interval, because the failure is usually the leader's own. A leader that has taken
//! over from a failing host does wait, so failures that all hosts share move the VIP at most once.
//!
//! Invariant: the wait is never shorter than [`SHORTEST_WAIT`], and an estimated interval is at
//! most [`LONGEST_ASSUMED_INTERVAL`]. The wait only delays a handover, so safety does not depend on
//! it.

use alloc::collections::BTreeMap;
use alloc::string::String;
use core::time::Duration;

use crate::election::candidate::{Candidate, GroupRead, is_demoted};
use crate::election::time::Timestamp;

/// The minimum time for which a leader with a failing health check waits before handing over to a
/// healthy host. At the default `health-interval`, this is long enough for the other host to run
/// its own check again.
pub(crate) const SHORTEST_WAIT: Duration = Duration::from_secs(2);

/// The time that a check's result needs to reach the leader, through the agent and the store.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// The upper limit when estimating how often a Consul script check runs. An estimate is needed
/// because agents before Consul 1.11 do not report the check's interval.
const LONGEST_ASSUMED_INTERVAL: Duration = Duration::from_secs(30);

/// What the candidate entries have shown about the hosts' `prefer` checks.
#[derive(Debug, Default)]
pub(crate) struct CheckSkew {
    /// Whether the previous leader's health check was failing when that host was last seen leading.
    /// That is possible with `health-mode: prefer`.
    was_previous_leader_failing: bool,
    /// The last state of each host's check, by trigger value. A handover replaces a host's entry,
    /// so the state outlives the entry.
    checks: BTreeMap<String, Check>,
    /// Whether two hosts have ever been failing at the same time.
    has_shared_failure: bool,
    /// The duration of the shortest failure that was seen from start to end. It is an upper bound
    /// on the check interval.
    shortest_failure: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
enum Check {
    Passing,
    /// `since` is `None` if the host was never seen passing.
    Failing {
        since: Option<Timestamp>,
    },
}

impl CheckSkew {
    /// Records whether the current leader's health check is failing. `leader` must be another host.
    pub(crate) const fn record_leader(&mut self, leader: &Candidate) {
        self.was_previous_leader_failing = is_demoted(leader.priority);
    }

    /// Records whose health checks are failing, and since when. `candidates` includes this host.
    pub(crate) fn record_candidates(&mut self, now: Timestamp, candidates: &[Candidate]) {
        let mut failing = 0;
        for candidate in candidates {
            let is_failing = is_demoted(candidate.priority);
            failing += u32::from(is_failing);
            let state = match (self.checks.get(&candidate.value), is_failing) {
                (Some(Check::Passing), false) | (Some(Check::Failing { .. }), true) => continue,
                (Some(Check::Passing), true) => Check::Failing { since: Some(now) },
                (None, true) => Check::Failing { since: None },
                (Some(&Check::Failing { since: Some(since) }), false) => {
                    let shortest = self.shortest_failure.get_or_insert(now - since);
                    *shortest = (now - since).min(*shortest);
                    Check::Passing
                }
                (Some(Check::Failing { since: None }) | None, false) => Check::Passing,
            };
            self.checks.insert(candidate.value.clone(), state);
        }
        self.has_shared_failure |= failing > 1;
        // Hosts that have left the group would otherwise stay in memory.
        if self.checks.len() > GroupRead::MAX_CANDIDATES {
            let is_listed = |host: &String| candidates.iter().any(|entry| entry.value == *host);
            self.checks.retain(|host, _| is_listed(host));
        }
    }

    /// Returns how long a leader whose health check fails (`health-mode: prefer`) waits before
    /// handing over to a host whose check passes.
    ///
    /// Normally the wait is short. But if the previous leader was failing too, the failure may
    /// affect all hosts, and the other host may just not have run its check yet. The wait is then
    /// longer than `interval`, the time between two runs of the check.
    ///
    /// If `interval` is unknown, an estimate is used, but only after two hosts have been seen
    /// failing at the same time. The estimate may be high, and should not delay handovers for
    /// failures of a single host.
    pub(crate) fn wait(&self, interval: Option<Duration>) -> Duration {
        let estimate = self.has_shared_failure.then(|| {
            let shortest = self.shortest_failure.unwrap_or(Duration::MAX);
            shortest.min(LONGEST_ASSUMED_INTERVAL)
        });
        match interval.or(estimate) {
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
    use crate::election::candidate::DEMOTION;
    use crate::election::session::SessionId;

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    /// Returns the entry of a host. An upper-case name stands for a failing check.
    fn entry(name: char) -> Candidate {
        Candidate {
            value: name.to_ascii_lowercase().into(),
            session: SessionId::new("session"),
            priority: if name.is_uppercase() { -DEMOTION } else { 0 },
            lock_delay: Duration::ZERO,
            contact: None,
            machine: None,
            addresses: None,
        }
    }

    /// Returns the state after `previous_leader` has led, and after `reads`. Each read has its time
    /// in seconds, and one letter per candidate.
    fn after(previous_leader: char, reads: &[(u64, &str)]) -> CheckSkew {
        let mut skew = CheckSkew::default();
        skew.record_leader(&entry(previous_leader));
        for (at, names) in reads {
            let candidates = Vec::from_iter(names.chars().map(entry));
            skew.record_candidates(Timestamp::ZERO + seconds(*at), &candidates);
        }
        skew
    }

    #[test]
    fn unhealthy_leader_hands_over_quickly_unless_previous_leader_was_also_unhealthy() {
        let skew = after('a', &[(0, "ab"), (1, "AB")]);
        assert_eq!(skew.wait(Some(seconds(10))), SHORTEST_WAIT);
        assert_eq!(skew.wait(None), SHORTEST_WAIT);
    }

    #[test]
    fn second_unhealthy_leader_in_a_row_waits_one_check_interval_before_handover() {
        let skew = after('A', &[]);
        assert_eq!(skew.wait(Some(seconds(10))), seconds(11));
        assert_eq!(skew.wait(Some(seconds(1))), SHORTEST_WAIT);
    }

    #[test]
    fn health_check_interval_is_estimated_from_duration_of_shortest_outage() {
        let separate = [(0, "ab"), (5, "Ab"), (25, "ab"), (30, "aB")];
        assert_eq!(after('A', &separate).wait(None), SHORTEST_WAIT);
        let shared = [
            (0, "ab"),
            (5, "Ab"),
            (7, "b"),
            (9, "AB"),
            (25, "aB"),
            (29, "ab"),
            (39, "aB"),
            (49, "ab"),
        ];
        for (reads, wait) in [(4, 31), (5, 21), (8, 11)] {
            assert_eq!(after('A', &shared[..reads]).wait(None), seconds(wait));
        }
    }

    #[test]
    fn outage_with_unknown_start_is_not_used_to_estimate_health_check_interval() {
        assert_eq!(after('A', &[(0, "AB"), (1, "aB")]).wait(None), seconds(31));
    }
}
