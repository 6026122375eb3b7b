//! Pure: one host's time as leader, which may outlast the session that took the lock.
//!
//! Invariant: the lease is extended only by a confirmation of the lock, or by the voters while it
//! is still live.

use core::time::Duration;

use crate::election::lease::{Lease, LeaseTerms};
use crate::election::rules::Rule;

use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Tenure {
    lease: Lease,
    /// Since when this host has led.
    since: Timestamp,
    /// When the request was sent whose answer last proved that the lock is ours.
    proven_at: Timestamp,
    /// The index at which the lock was first seen as ours. An older switchover request was not
    /// meant for this leader.
    taken_at: Option<u64>,
}

impl Tenure {
    pub(crate) const fn new(lease: Lease, taken_at: Option<u64>) -> Self {
        Self {
            since: lease.confirmed_at(),
            proven_at: lease.confirmed_at(),
            lease,
            taken_at,
        }
    }

    /// Counts the lease by these terms from now on. Returns whether it is shorter than before.
    pub(crate) fn follow(&mut self, terms: LeaseTerms) -> bool {
        let before = self.lease;
        if *before.terms() != terms {
            // It may rest on the voters, whose word has a limit that longer terms must not pass.
            self.lease = Lease::vouched(terms, before.confirmed_at(), self.proven_at);
        }
        self.lease.end() < before.end()
    }

    /// Makes the lease count by these terms, and from a proof unless there was a newer one.
    pub(crate) fn prove(&mut self, terms: LeaseTerms, sent_at: Timestamp, now: Timestamp) {
        self.follow(terms);
        self.proven_at = self.proven_at.max(sent_at);
        let proven = Lease::from_confirm(terms, sent_at, now);
        if proven.end() > self.lease.end() {
            self.lease = proven;
        }
    }

    /// Makes the lease count from the oldest question that the voters have answered.
    ///
    /// A lease that has run out stays so: somebody may have led since, and the voters may vouch
    /// again because of that.
    pub(crate) fn vouch(&mut self, now: Timestamp, backed: Timestamp) {
        let terms = *self.lease.terms();
        let lease = Lease::vouched(terms, backed, self.proven_at);
        // Each step makes the kernel prolong the address, so the steps are as long as those between
        // two confirms. With a fence, every answer counts: the lease is short, and a step costs little.
        let step = match terms.is_fenced() {
            true => Duration::ZERO,
            false => terms.confirm_interval() * 3 / 4,
        };
        let is_live = self.lease.is_live(now) || !terms.keeps(Rule::VouchNeedsLiveLease);
        if lease.end() >= self.lease.end() + step && is_live {
            self.lease = lease;
        }
    }

    pub(crate) const fn lease(&self) -> Lease {
        self.lease
    }

    pub(crate) const fn since(&self) -> Timestamp {
        self.since
    }

    pub(crate) const fn proven_at(&self) -> Timestamp {
        self.proven_at
    }

    pub(crate) const fn taken_at(&self) -> Option<u64> {
        self.taken_at
    }

    /// Records a read, sent at `sent_at`, that has shown the lock as ours but gives no lease.
    pub(crate) fn record_read(&mut self, sent_at: Timestamp) {
        self.proven_at = self.proven_at.max(sent_at);
    }

    /// Records an index at which the lock is ours. Only the first one counts.
    pub(crate) fn record_index(&mut self, index: u64) {
        self.taken_at.get_or_insert(index);
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn a_lease_that_becomes_long_again_ends_before_a_host_that_is_no_voter_may_lead() {
        let seconds = Duration::from_secs;
        let long = LeaseTerms::managed(seconds(3), seconds(10))
            .with_fence()
            .with_direct_lock_delay(seconds(1))
            .with_unlisted_wait(seconds(25));
        let limit = Timestamp::ZERO + long.unlisted_wait();
        let mut tenure = Tenure::new(Lease::new(long.direct(), Timestamp::ZERO), None);
        tenure.lease = Lease::vouched(long.direct(), limit, tenure.proven_at);
        tenure.follow(long);
        assert!(tenure.lease.end() < limit, "{:?}", tenure.lease.end());
    }

    #[test]
    fn voters_extend_only_live_lease() {
        let mut tenure = Tenure::new(Lease::new(terms(), at(0)), None);
        tenure.vouch(at(1000), at(1000));
        assert_eq!(tenure.lease().confirmed_at(), at(1000));
        tenure.vouch(at(5000), at(5000));
        assert_eq!(tenure.lease().confirmed_at(), at(1000));
    }
}
