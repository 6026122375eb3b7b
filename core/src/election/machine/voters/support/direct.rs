//! Pure: whether a leader's list of voters is direct.
//!
//! Under a direct list, a voter takes the lock from a leader that it has not vouched for during the list's
//! lock-delay. The lease is as short for as long as such a list may be in force. So it gets shorter, and the kernel
//! knows that, before the list is sent.
//!
//! There are two changes of mode. A leader that misses a voter writes a list that is not direct. When no voter has
//! been missed for [`STEADY`], it writes a direct one again.

use core::net::SocketAddr;
use core::time::Duration;

use super::{ListBasis, SentList, VoterSupport};
use crate::election::lease::{Lease, LeaseTerms};
use crate::election::machine::Params;
use crate::election::rules::Rule;
use crate::election::status::LongLeaseReason;
use crate::election::time::Timestamp;
use crate::election::voters::{ListNumber, VoterKind};

/// For how long no voter must have been missed. With the write that follows, that takes less than a second.
const STEADY: Duration = Duration::from_millis(900);

impl VoterSupport {
    /// Returns the terms of the lease of this host while it leads.
    pub(crate) fn tenure_terms(&self, usual: LeaseTerms) -> LeaseTerms {
        let is_direct = self.wants_direct || self.may_have_direct_list();
        match is_direct && usual.keeps(Rule::LeaseFollowsList) {
            true => usual.direct(),
            false => usual,
        }
    }

    /// Returns whether a direct list of this process may be in force.
    pub(crate) fn may_have_direct_list(&self) -> bool {
        self.lists.iter().any(|list| list.is_direct)
    }

    /// Returns whether a read that shows our lock beside this list may start or prolong a lease. Beside a direct list
    /// it may not, because a voter may have sent its takeover already. A list of another process may be a direct one,
    /// or be about to be replaced by one.
    pub(crate) fn read_gives_lease(&self, list: Option<ListNumber>, terms: &LeaseTerms) -> bool {
        let is_plain = |sent: &SentList| sent.number == list && !sent.is_direct;
        list.is_none()
            || self.lists.iter().any(is_plain)
            || !terms.keeps(Rule::DirectLeaseNeedsWrite)
    }

    pub(crate) fn is_foreign_list(&self, list: Option<ListNumber>, terms: &LeaseTerms) -> bool {
        list.is_some() && !self.wrote(list) && !self.read_gives_lease(list, terms)
    }

    /// Decides whether the list is to be direct.
    pub(crate) fn choose_terms(
        &mut self,
        now: Timestamp,
        params: &Params,
        basis: &ListBasis,
        lease: &Lease,
    ) {
        self.look_for_missed_voter(now, params, basis.address);
        let usual = params.terms;
        let is_first = self.in_force.is_none()
            && self.lock_index.is_some()
            && !usual.keeps(Rule::ShortListFollowsList);
        let voters = self.wanted_voters(now, params, basis);
        let counts_itself = !usual.keeps(Rule::LoneListIsNotDirect);
        let has_voters = (voters.is_ok() || counts_itself)
            && (self.backed(&usual, basis.address).is_some() || is_first);
        let is_seldom =
            voters.is_ok_and(|all| all.iter().any(|host| host.voter == VoterKind::Seldom));
        let obstacle = if is_seldom {
            Some(LongLeaseReason::SeldomVoter)
        } else {
            self.missed_at.map(|_| LongLeaseReason::MissedVoter)
        };
        // A lease that is shortened must last until the next answers have come.
        let shortened = Lease::new(usual.direct(), lease.confirmed_at());
        let may_begin = shortened.left(now) > usual.direct().span() / 2;
        let was_wanted = self.wants_direct;
        self.obstacle = obstacle;
        self.wants_direct =
            usual.may_be_direct() && has_voters && obstacle.is_none() && (was_wanted || may_begin);
        if was_wanted && !self.wants_direct {
            self.change_at = now;
        }
    }

    /// A leader writes its list, direct or not, whenever another host falls silent. That host then sees that it is alive.
    fn look_for_missed_voter(
        &mut self,
        now: Timestamp,
        params: &Params,
        address: Option<SocketAddr>,
    ) {
        match self.misses_voter(now, params, address) {
            true => self.missed_at = Some(now),
            false => self.missed_at = self.missed_at.filter(|at| now < *at + STEADY),
        }
        let answers = self.known.iter().filter_map(|known| known.answered);
        let silent_since = answers
            .filter(|at| now >= *at + params.voter_timeout())
            .max();
        if silent_since > self.silent_since && params.pacing.allows_short_lease {
            self.silent_since = silent_since;
            if self.in_force.is_some() {
                (self.must_write, self.change_at) = (true, now);
            }
        }
    }

    /// Returns whether neither a host nor the store has been heard since all hosts fell silent. Such a leader asks for a
    /// proof, and keeps its direct list until that comes. A write might arrive although no answer does, and make the
    /// others wait for a long lease that this host never gets. A slow store leaves no time for that proof.
    pub(crate) fn may_be_deaf(&self, now: Timestamp, params: &Params) -> bool {
        let store_heard_at = self.least_index.map(|(_, came_at)| came_at);
        let interval = params.options.peer_interval.unwrap_or_default();
        let silent_from = self.newest_answer().map(|at| at + interval * 2);
        self.may_have_direct_list()
            && self.proof_took < params.voter_timeout()
            && store_heard_at < silent_from
            && silent_from < Some(now)
    }

    pub(crate) fn misses_voter(
        &self,
        now: Timestamp,
        params: &Params,
        address: Option<SocketAddr>,
    ) -> bool {
        self.voter_due_at(params, address)
            .is_some_and(|at| now >= at)
    }

    /// Returns when the leader has to look whether it misses a voter.
    pub(crate) fn deadline(
        &self,
        params: &Params,
        address: Option<SocketAddr>,
    ) -> Option<Timestamp> {
        self.voter_due_at(params, address)
            .filter(|_| self.missed_at.is_none())
    }

    /// The groups of a large process take note of few answers, and so miss none.
    fn voter_due_at(&self, params: &Params, address: Option<SocketAddr>) -> Option<Timestamp> {
        let backed = self
            .backed(&params.terms, address)
            .filter(|_| params.pacing.allows_short_lease)?;
        Some(backed + params.voter_timeout())
    }

    /// Returns why no direct list is in force, or soon will not be.
    pub(crate) fn long_lease_reason(&self) -> Option<LongLeaseReason> {
        let in_force = |list: &SentList| list.is_direct && list.number == self.in_force;
        let is_direct = self.lists.iter().any(in_force);
        let reason = self.obstacle;
        reason.or((!is_direct).then_some(LongLeaseReason::NotYet))
    }
}
