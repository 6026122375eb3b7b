//! Pure: one host's time as leader, which may outlast the session that took the lock.
//!
//! Invariant: the lease is extended only by the store's confirmation of the lock, or by the voters'
//! promises while the lease has not expired.

use core::time::Duration;

use crate::election::lease::{Lease, LeaseParams};
use crate::election::rules::Rule;

use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Tenure {
    lease: Lease,
    /// Since when this host has led.
    since: Timestamp,
    /// The send time of the last request whose response confirmed that our session holds the lock.
    confirmed_at: Timestamp,
    /// The index at which the lock was first seen as ours. An older switchover request was not
    /// meant for this leader.
    taken_at: Option<u64>,
}

impl Tenure {
    pub(crate) const fn new(lease: Lease, taken_at: Option<u64>) -> Self {
        Self {
            since: lease.confirmed_at(),
            confirmed_at: lease.confirmed_at(),
            lease,
            taken_at,
        }
    }

    /// Recomputes the lease with the timing in `lease_params`. Returns whether the lease now ends
    /// earlier than before.
    pub(crate) fn follow(&mut self, lease_params: LeaseParams) -> bool {
        let before = self.lease;
        if *before.params() != lease_params {
            // Recompute the lease with the new timing. A leader may keep the VIP for only a limited
            // time after the store last confirmed its lock (normally 10 minutes). A longer lease
            // could exceed that limit, so `Lease::vouched` caps it.
            self.lease = Lease::vouched(lease_params, before.confirmed_at(), self.confirmed_at);
        }
        self.lease.end() < before.end()
    }

    /// Records that the store has confirmed the lock, in response to a request sent at `sent_at`.
    /// Switches to the timing in `lease_params`, and extends the lease from `sent_at` unless it
    /// already ends later.
    pub(crate) fn confirm(
        &mut self,
        lease_params: LeaseParams,
        sent_at: Timestamp,
        now: Timestamp,
    ) {
        self.follow(lease_params);
        self.confirmed_at = self.confirmed_at.max(sent_at);
        let confirmed = Lease::from_confirm(lease_params, sent_at, now);
        if confirmed.end() > self.lease.end() {
            self.lease = confirmed;
        }
    }

    /// Extends the lease from `vouched_at`, the send time of the newest heartbeat that all voters
    /// have answered with a promise not to take the lock.
    ///
    /// An expired lease is not revived. The voters were free to take the lock in between, so
    /// another host may have led meanwhile.
    pub(crate) fn vouch(&mut self, now: Timestamp, vouched_at: Timestamp) {
        let lease_params = *self.lease.params();
        let lease = Lease::vouched(lease_params, vouched_at, self.confirmed_at);
        // Skip small extensions of the lease, because each one means updating the VIP's lifetime in
        // the kernel. Extend it only about as often as the store confirms the lock.
        //
        // The exception is a lease that nftables enforces. It is short and cheap to extend, so
        // every heartbeat reply extends it.
        let step = match lease_params.is_fenced() {
            true => Duration::ZERO,
            false => lease_params.confirm_interval() * 3 / 4,
        };
        let is_live = self.lease.is_live(now) || !lease_params.keeps(Rule::VouchNeedsLiveLease);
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

    pub(crate) const fn confirmed_at(&self) -> Timestamp {
        self.confirmed_at
    }

    pub(crate) const fn taken_at(&self) -> Option<u64> {
        self.taken_at
    }

    /// Records a consistent read, sent at `sent_at`, which confirmed that this host holds the lock.
    /// The lease is unchanged, but the limit on leading without the store now counts from this
    /// read.
    pub(crate) fn record_read(&mut self, sent_at: Timestamp) {
        self.confirmed_at = self.confirmed_at.max(sent_at);
    }

    /// Records the index at which the lock was first seen as ours. Later calls have no effect.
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
    fn switching_to_longer_lease_keeps_the_time_limit_for_store_outages() {
        let seconds = Duration::from_secs;
        let long = LeaseParams::managed(seconds(3), seconds(10))
            .with_fence()
            .with_direct_lock_delay(seconds(1))
            .with_unlisted_wait(seconds(25));
        let limit = Timestamp::ZERO + long.unlisted_wait();
        let mut tenure = Tenure::new(Lease::new(long.direct(), Timestamp::ZERO), None);
        tenure.lease = Lease::vouched(long.direct(), limit, tenure.confirmed_at);
        tenure.follow(long);
        assert!(tenure.lease.end() < limit, "{:?}", tenure.lease.end());
    }

    #[test]
    fn peer_acknowledgements_extend_lease_only_before_it_expires() {
        let mut tenure = Tenure::new(Lease::new(default_lease_params(), at(0)), None);
        tenure.vouch(at(1000), at(1000));
        assert_eq!(tenure.lease().confirmed_at(), at(1000));
        tenure.vouch(at(5000), at(5000));
        assert_eq!(tenure.lease().confirmed_at(), at(1000));
    }
}
