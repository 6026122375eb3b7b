//! Pure: the time for which this host leads. It may outlast the session with which the lock was
//! taken.

use core::time::Duration;

use super::MachineContext;
use super::first_leader::ending_beside;
use crate::election::lease::{Lease, LeaseTerms};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Ending;
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(super) struct Tenure {
    pub(super) lease: Lease,
    /// Since when this host has led.
    pub(super) since: Timestamp,
    /// When the request was sent whose answer last proved that the lock is ours.
    pub(super) proven_at: Timestamp,
    /// The index at which the lock was first seen as ours. An older switchover request was not
    /// meant for this leader.
    pub(super) taken_at: Option<u64>,
}

/// A leader whose session has ended, and that takes the lock again with another one. Meanwhile, it
/// leads while its voters vouch for it.
#[derive(Debug)]
pub(super) struct Carried {
    /// The session that has ended.
    pub(super) session: SessionId,
    pub(super) tenure: Tenure,
    /// Whether its voters answer. If not, they may have ended its session because nobody reaches the address.
    pub(super) is_backed: bool,
}

impl Tenure {
    pub(super) const fn new(lease: Lease, taken_at: Option<u64>) -> Self {
        Self {
            since: lease.confirmed_at(),
            proven_at: lease.confirmed_at(),
            lease,
            taken_at,
        }
    }

    /// Counts the lease by these terms from now on. Returns whether it is shorter than before.
    pub(super) fn follow(&mut self, terms: LeaseTerms) -> bool {
        let before = self.lease;
        if *before.terms() != terms {
            // It may rest on the voters, whose word has a limit that longer terms must not pass.
            self.lease = Lease::vouched(terms, before.confirmed_at(), self.proven_at);
        }
        self.lease.end() < before.end()
    }

    /// Makes the lease count by these terms, and from a proof unless there was a newer one.
    pub(super) fn prove(&mut self, terms: LeaseTerms, sent_at: Timestamp, now: Timestamp) {
        self.follow(terms);
        self.proven_at = self.proven_at.max(sent_at);
        self.lease = self.lease.later(Lease::from_confirm(terms, sent_at, now));
    }

    /// Makes the lease count from the oldest question that the voters have answered.
    ///
    /// A lease that has run out stays so: somebody may have led since, and the voters may vouch
    /// again because of that.
    fn vouch(&mut self, now: Timestamp, backed: Timestamp) {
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
}

impl MachineContext {
    /// Lets the lease of a leader follow the answers of its voters.
    pub(super) fn prolong_by_voters(&mut self, now: Timestamp, leading: Option<&mut Tenure>) {
        let Some(backed) = self.backed() else { return };
        let carried = self.carried.as_mut().map(|carried| &mut carried.tenure);
        if let Some(tenure) = leading.or(carried) {
            tenure.vouch(now, backed);
            self.liveness.record_sign_of_life();
        }
    }

    /// Goes on leading without a session, until the lock is taken again.
    pub(super) fn carry(&mut self, now: Timestamp, session: &SessionId, tenure: Tenure) {
        self.rely_on_voters(now, true);
        self.carried = Some(Carried {
            session: session.clone(),
            tenure,
            is_backed: false,
        });
    }

    /// Gives up leading without a session, if this host does.
    pub(super) fn drop_carried(&mut self, now: Timestamp, ending: Ending) {
        if self.carried.take().is_some() {
            self.departure.record_reason(ending);
            self.peers.hold_off(now);
        }
    }

    /// Ends the lead of a host without a session if its lease is over, or if something prevents it.
    pub(super) fn check_carried(&mut self, now: Timestamp) {
        let is_backed = !self.misses_voter(now);
        let Some(carried) = &mut self.carried else {
            return;
        };
        carried.is_backed = is_backed;
        if !carried.tenure.lease.is_live(now) {
            self.drop_carried(now, Ending::LeaseExpired);
        } else if let Some(rival) = self.first_leader.rival() {
            self.drop_carried(now, ending_beside(rival));
        } else if self.departure.is_stopping() {
            self.drop_carried(now, Ending::Stopping);
        } else if let Some(blocker) = self.blocker().cloned() {
            self.drop_carried(now, Ending::Blocked(blocker));
        } else if let Some(ending) = self.health.illness(&self.params.terms) {
            self.drop_carried(now, ending);
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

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
}
