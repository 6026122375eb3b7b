//! Pure: how long another group with this host's settings would take to fail over. A VIP is
//! considered free only if probes have gone unanswered for longer than that.
//!
//! With the default settings, that is 7 s. After another machine has replied, it is 24 s plus the
//! time for which that machine replied, and at most about 10 minutes.

use core::time::Duration;

use crate::election::lease::LeaseParams;
use crate::election::rules::Rule;
use crate::election::time::Timestamp;

/// The time that a failover needs in addition to the end of the leader's session and the
/// lock-delay.
const MARGIN: Duration = Duration::from_secs(1);

/// How many probes a VIP gets before it is considered free, as in RFC 5227.
pub(crate) const PROBES: u32 = 3;

#[derive(Clone, Copy, Debug)]
pub(crate) struct FailoverTimes {
    pub(crate) lease_params: LeaseParams,
    pub(crate) liveness_ttl: Option<Duration>,
}

impl FailoverTimes {
    /// Returns the worst-case time for replacing a dead leader. Consul may take up to twice the TTL
    /// to expire the leader's session, and the lock-delay follows.
    pub(crate) fn slowest(&self) -> Duration {
        self.lease_params.ttl() * 2 + self.lease_params.lock_delay() + MARGIN
    }

    pub(crate) fn probe_interval(&self) -> Duration {
        self.usual() / (PROBES - 1)
    }

    /// Returns for how long probes must go unanswered before the VIP is considered free. `answered`
    /// has the times of the first and the last reply, if there was any.
    ///
    /// After a reply, the VIP probably belongs to another group, and silence may only mean that
    /// this group is failing over. So the wait covers the slowest failover. It also grows with the
    /// time for which the VIP has replied, because a long-lived group is less likely to be gone
    /// permanently. Its hosts may be waiting for a service to be promoted, or for a lost leader's
    /// extended lease to end.
    pub(crate) fn silence_after(&self, answered: Option<(Timestamp, Timestamp)>) -> Duration {
        match answered {
            _ if !self.lease_params.keeps(Rule::FirstLeaderWaits) => Duration::ZERO,
            Some((first, last)) if self.lease_params.keeps(Rule::AnswerLengthensWait) => {
                self.slowest() + last.since(first).min(self.lease_params.unlisted_wait())
            }
            Some(_) | None => self.usual(),
        }
    }

    fn usual(&self) -> Duration {
        let by_check = |ttl| ttl + self.lease_params.lock_delay() + MARGIN;
        self.liveness_ttl.map_or(self.slowest(), by_check)
    }
}
