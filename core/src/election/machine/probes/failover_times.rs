//! Pure: how long another group with this host's settings would take to fail over. A VIP is free
//! only if no machine has answered for longer than that.

use core::time::Duration;

use crate::election::lease::LeaseTerms;
use crate::election::rules::Rule;
use crate::election::time::Timestamp;

/// What a failover takes besides the end of the leader's session and the lock-delay.
const MARGIN: Duration = Duration::from_secs(1);

/// How often a free VIP is probed, as in RFC 5227.
pub(crate) const PROBES: u32 = 3;

#[derive(Clone, Copy, Debug)]
pub(crate) struct FailoverTimes {
    pub(crate) terms: LeaseTerms,
    pub(crate) liveness_ttl: Option<Duration>,
}

impl FailoverTimes {
    /// Returns how long it takes to replace a dead daemon whose session ends after twice its TTL.
    pub(crate) fn slowest(&self) -> Duration {
        self.terms.ttl() * 2 + self.terms.lock_delay() + MARGIN
    }

    pub(crate) fn probe_interval(&self) -> Duration {
        self.usual() / (PROBES - 1)
    }

    /// Returns for how long probes must stay unanswered, given the times of the first and last reply.
    ///
    /// Once the other group is known to be there, its slowest failover counts. The longer it has been
    /// there, the less likely it has gone permanently: its hosts may wait for a service to be promoted,
    /// or for a leader whose voters are lost.
    pub(crate) fn silence_after(&self, answered: Option<(Timestamp, Timestamp)>) -> Duration {
        match answered {
            _ if !self.terms.keeps(Rule::FirstLeaderWaits) => Duration::ZERO,
            Some((first, last)) if self.terms.keeps(Rule::AnswerLengthensWait) => {
                self.slowest() + last.since(first).min(self.terms.unlisted_wait())
            }
            Some(_) | None => self.usual(),
        }
    }

    fn usual(&self) -> Duration {
        let by_check = |ttl| ttl + self.terms.lock_delay() + MARGIN;
        self.liveness_ttl.map_or(self.slowest(), by_check)
    }
}
