//! Pure: decides whether the leader's voter list is *direct*, that is, permits a fast takeover.
//!
//! Under a direct list, a voter takes the lock from a leader for which it has not vouched during
//! the list's short lock-delay. So the lease must be short for as long as such a list may be
//! active. The leader first shortens its lease, waits until the kernel enforces that, and only then
//! sends the list.
//!
//! When a voter's reply is overdue, the leader writes an ordinary list. When no reply has been
//! overdue for [`STEADY`], it writes a direct list again.

use core::net::SocketAddr;
use core::time::Duration;

use super::{ListBasis, SentList, VoterSupport};
use crate::election::lease::{Lease, LeaseParams};
use crate::election::machine::Params;
use crate::election::rules::Rule;
use crate::election::status::LongLeaseReason;
use crate::election::time::Timestamp;
use crate::election::voters::{ListNumber, VoterKind};

/// For how long all voters must have replied on time before the leader permits a fast takeover
/// again. Together with the write of the voter list, that takes less than a second.
const STEADY: Duration = Duration::from_millis(900);

impl VoterSupport {
    /// Returns this leader's lease parameters: the short ones while a voter list that permits a
    /// fast takeover is wanted or may be active, and otherwise `usual`.
    pub(crate) fn tenure_params(&self, usual: LeaseParams) -> LeaseParams {
        let is_direct = self.wants_direct || self.may_have_direct_list();
        match is_direct && usual.keeps(Rule::LeaseFollowsList) {
            true => usual.direct(),
            false => usual,
        }
    }

    /// Returns whether a voter list of this process that permits a fast takeover may be active in
    /// the store.
    pub(crate) fn may_have_direct_list(&self) -> bool {
        self.lists.iter().any(|list| list.is_direct)
    }

    /// Returns whether a read that shows our lock under the voter list `list` may start or extend a
    /// lease. It may if there is no list, or if the list is ours and permits no fast takeover.
    ///
    /// Under a list that permits one, a voter's takeover may already be in flight. Another
    /// process's list may permit one too, or may be about to be replaced by a list that does.
    pub(crate) fn read_gives_lease(
        &self,
        list: Option<ListNumber>,
        lease_params: &LeaseParams,
    ) -> bool {
        let is_plain = |sent: &SentList| sent.number == list && !sent.is_direct;
        list.is_none()
            || self.lists.iter().any(is_plain)
            || !lease_params.keeps(Rule::FastTakeoverLeaseNeedsWrite)
    }

    pub(crate) fn is_foreign_list(
        &self,
        list: Option<ListNumber>,
        lease_params: &LeaseParams,
    ) -> bool {
        list.is_some() && !self.wrote(list) && !self.read_gives_lease(list, lease_params)
    }

    /// Decides whether the voter list should permit a fast takeover, which also selects the short
    /// or the long lease.
    pub(crate) fn choose_params(
        &mut self,
        now: Timestamp,
        params: &Params,
        basis: &ListBasis,
        lease: &Lease,
    ) {
        self.update_missed_voter(now, params, basis.address);
        let usual = params.lease_params;
        let is_first = self.active_list.is_none()
            && self.lock_index.is_some()
            && !usual.keeps(Rule::ShortListFollowsList);
        let voters = self.wanted_voters(now, params, basis);
        let counts_itself = !usual.keeps(Rule::LeaderOnlyListIsNotFast);
        let has_voters = (voters.is_ok() || counts_itself)
            && (self.vouched_at(&usual, basis.address).is_some() || is_first);
        let is_sparse =
            voters.is_ok_and(|all| all.iter().any(|host| host.voter == VoterKind::Sparse));
        let obstacle = if is_sparse {
            Some(LongLeaseReason::SparseVoter)
        } else {
            self.missed_at.map(|_| LongLeaseReason::MissedVoter)
        };
        // Shorten the lease only if more than half of the short lease would be left, so that it
        // lasts until the voters' next replies.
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

    /// Updates whether a voter's reply is overdue.
    ///
    /// Whenever another host stops replying, also schedules a write of the voter list, even an
    /// unchanged one. That host may be missing our heartbeats, and the write shows it that this
    /// leader is alive.
    fn update_missed_voter(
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
            if self.active_list.is_some() {
                (self.must_write, self.change_at) = (true, now);
            }
        }
    }

    /// Returns whether this leader may be able to send but not to receive: all hosts have stopped
    /// replying, and the store has not responded since.
    ///
    /// Such a leader requests a confirmation, and keeps its direct list (which permits a fast
    /// takeover) until the response arrives. Otherwise its write of an ordinary list could reach
    /// the store, and make the other hosts wait out a long lease that this leader never got.
    /// Returns `false` if the store is slow, because the short lease leaves no time for that
    /// confirmation.
    pub(crate) fn may_not_receive(&self, now: Timestamp, params: &Params) -> bool {
        let store_responded_at = self.min_index.map(|(_, came_at)| came_at);
        let interval = params.options.peer_interval.unwrap_or_default();
        let silent_from = self.newest_answer().map(|at| at + interval * 2);
        self.may_have_direct_list()
            && self.confirmation_took < params.voter_timeout()
            && store_responded_at < silent_from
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

    /// Returns when the leader must check whether a voter's reply is overdue.
    pub(crate) fn deadline(
        &self,
        params: &Params,
        address: Option<SocketAddr>,
    ) -> Option<Timestamp> {
        self.voter_due_at(params, address)
            .filter(|_| self.missed_at.is_none())
    }

    /// Returns when the slowest voter's reply becomes overdue. Returns `None` in a process with
    /// many groups, which processes too few of the replies to tell.
    fn voter_due_at(&self, params: &Params, address: Option<SocketAddr>) -> Option<Timestamp> {
        let vouched_at = self
            .vouched_at(&params.lease_params, address)
            .filter(|_| params.pacing.allows_short_lease)?;
        Some(vouched_at + params.voter_timeout())
    }

    /// Returns why the fast takeover is unavailable, or is about to become so. Returns `None` if it
    /// is available.
    pub(crate) fn long_lease_reason(&self) -> Option<LongLeaseReason> {
        let in_force = |list: &SentList| list.is_direct && list.number == self.active_list;
        let is_direct = self.lists.iter().any(in_force);
        let reason = self.obstacle;
        reason.or((!is_direct).then_some(LongLeaseReason::NotYet))
    }
}
