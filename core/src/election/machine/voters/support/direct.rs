//! Pure: decides whether the leader permits the fast takeover, by marking its list of voters as
//! *direct*.
//!
//! Under a direct list, a voter may take the lock one short lock-delay after its last promise to
//! the leader, without waiting for the leader's session to end. So the lease must be short for as
//! long as the store may hold such a list. The leader first shortens its lease, waits until the
//! kernel enforces that, and only then sends the list.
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

/// How long all voters must answer heartbeats on time, after a late reply, before the leader allows
/// fast takeovers again. It is just under 1 s, so that this wait and the following write to the
/// store take less than a second together.
const STEADY: Duration = Duration::from_millis(900);

impl VoterSupport {
    /// Returns the lease timing that this leader must use: either `usual`, or a shorter one.
    ///
    /// A leader can allow standbys to take its lock after a shorter wait (the fast takeover), and
    /// its lease must then be shorter too. The short timing applies from when the leader decides to
    /// allow that, until the permission is certainly gone from the store.
    pub(crate) fn tenure_params(&self, usual: LeaseParams) -> LeaseParams {
        let is_direct = self.wants_direct || self.may_have_direct_list();
        match is_direct && usual.keeps(Rule::LeaseFollowsList) {
            true => usual.direct(),
            false => usual,
        }
    }

    /// Returns whether standbys may currently be allowed to take the lock away from this leader.
    /// The permission is part of the voter list, so unacknowledged writes of that list count too.
    pub(crate) fn may_have_direct_list(&self) -> bool {
        self.lists.iter().any(|list| list.is_direct)
    }

    /// Returns whether this host may start or extend its lease just because a consistent read shows
    /// that it holds the lock. `list` identifies the voter list that is active in the store.
    ///
    /// It may not in two cases:
    ///
    /// - The list permits standbys to take a lock that is still held (the fast takeover). Such a
    ///   request may already be in flight.
    /// - An earlier process wrote the list. This process cannot rule out that the earlier one gave
    ///   that permission, perhaps in a write that is still in flight.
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

    /// Chooses between a short lease, which lets standbys take over quickly if this leader fails,
    /// and a long lease, which tolerates more delay.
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
        // Allowing fast takeovers shortens the current lease without moving its start. Do so only
        // if more than half of the short lease would remain. Otherwise it could expire before the
        // next heartbeat replies extend it.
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

    /// Updates whether any voter is late in replying to this leader's heartbeats.
    ///
    /// When a peer stops replying, the heartbeats may not be reaching it, and it may think that the
    /// leader is dead. So this also schedules a write of the voter list, even if the list is
    /// unchanged. The peer sees that write through its watch on the store, and so learns that the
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

    /// Returns whether this leader may be able to send but not to receive: all peers have stopped
    /// replying, and the store has not responded since.
    ///
    /// Such a leader reads the lock, and keeps permitting the fast takeover until a response
    /// arrives. A write that withdraws the permission could reach the store without the leader ever
    /// learning so. The standbys would then wait out a long lease that the leader never got.
    /// Returns `false` if the store is slow, because the short lease leaves no time for that read.
    pub(crate) fn may_not_receive(&self, now: Timestamp, params: &Params) -> bool {
        let store_responded_at = self.min_index.map(|(_, came_at)| came_at);
        let interval = params.options.peer_interval.unwrap_or_default();
        let silent_from = self.newest_answer().map(|at| at + interval * 2);
        self.may_have_direct_list()
            && self.confirmation_took < params.voter_timeout()
            && store_responded_at < silent_from
            && silent_from < Some(now)
    }

    /// Returns whether this leader is *deaf*: the store and at least two peers have fallen silent
    /// together, and heartbeats have gone unanswered for a third of the short lease since.
    ///
    /// Either the whole network is silent, or only this host receives nothing. In the second case,
    /// each heartbeat gets a promise that never arrives, and only delays the takeover. So a deaf
    /// leader sends queries instead, and resumes its heartbeats at the first answer.
    ///
    /// A peer whose daemon has restarted during an outage of the store replies only to heartbeats.
    /// That is why one silent peer is not enough, and neither is a store that failed earlier.
    /// Only candidates and witnesses count, because no other peer gets queries.
    pub(crate) fn is_deaf(&self, now: Timestamp, params: &Params) -> bool {
        let Some(last) = self.newest_answer() else {
            return false;
        };
        let span = params.lease_params.direct().span();
        let heard_at = self.query_answered_at.map_or(last, |at| at.max(last));
        let together = Some(last.before(params.voter_timeout()));
        let peers = self
            .known
            .iter()
            .filter(|known| known.is_ready && known.answered >= together);
        let store_responded_at = self.min_index.map(|(_, came_at)| came_at);
        self.requested_at > Some(heard_at + span / 3)
            && self.may_not_receive(now, params)
            && store_responded_at > Some(last.before(params.lease_params.relaxed_interval() * 2))
            && peers.count() >= 2
    }

    /// Records a peer's answer to a query, which shows that this leader is not deaf.
    pub(crate) const fn record_query_answer(&mut self, now: Timestamp) {
        self.query_answered_at = Some(now);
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

    /// Returns the deadline for the slowest voter's next heartbeat reply. Returns `None` if the
    /// daemon runs so many groups that it does not track every reply.
    fn voter_due_at(&self, params: &Params, address: Option<SocketAddr>) -> Option<Timestamp> {
        let vouched_at = self
            .vouched_at(&params.lease_params, address)
            .filter(|_| params.pacing.allows_short_lease)?;
        Some(vouched_at + params.voter_timeout())
    }

    /// Returns the reason why this leader uses, or is switching to, a long lease, which makes a
    /// failover slower. Returns `None` if standbys may use the fast takeover.
    pub(crate) fn long_lease_reason(&self) -> Option<LongLeaseReason> {
        let in_force = |list: &SentList| list.is_direct && list.number == self.active_list;
        let is_direct = self.lists.iter().any(in_force);
        let reason = self.obstacle;
        reason.or((!is_direct).then_some(LongLeaseReason::NotYet))
    }
}
