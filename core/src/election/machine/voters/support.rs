//! Pure: lets the leader extend its lease through its peers, the *voters*. A voter *vouches* by
//! replying to a heartbeat with a promise not to take the lock for one lock-delay. This module
//! tracks those replies, and keeps the list of voters in the store up to date.
//!
//! Invariant: [`VoterSupport::vouched_at`] returns an instant only if all voters have vouched since
//! then. If it is uncertain which list the store holds, the voters of all possible lists count.
//! [`voters`](crate::election::voters) has the safety argument.

mod direct;
mod hosts;
mod leader_only;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddr};
use core::num::NonZero;
use core::time::Duration;

use self::hosts::KnownHost;
use self::leader_only::Warning;
use crate::election::call::{Answer, Call, Change, Failure, FailureKind, OpId, Pending};
use crate::election::candidate::Contact;
use crate::election::lease::LeaseParams;
use crate::election::lock::LockState;
use crate::election::machine::outbox::Outbox;
use crate::election::machine::{CALL_TIMEOUT, Params};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{LongLeaseReason, NoVotersReason, VoterSupport as Shown};
use crate::election::time::Timestamp;
use crate::election::voters::{Host, ListNumber, Voters};

/// How long a host may fail to reply before the leader removes it from the voter list. A restarted
/// daemon replies again within this time.
pub(crate) const VOTER_TIMEOUT: Duration = Duration::from_secs(2);

/// The shortest interval between two writes of the voter list. It does not apply to a write that
/// enables or disables the fast takeover.
const LIST_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct VoterSupport {
    /// The other hosts of the group that can act as voters.
    known: Vec<KnownHost>,
    /// The lists of voters that the store may currently hold: the last one that it is known to have
    /// applied, and all that were sent since.
    lists: Vec<SentList>,
    /// The number of the active voter list, according to the last consistent read or successful
    /// write.
    active_list: Option<ListNumber>,
    /// The lock's index at the last consistent read. `None` if this host has written since. The
    /// write of a new voter list checks this index.
    lock_index: Option<u64>,
    /// A lower bound on the lock's index, from the last consistent read or successful write, and
    /// when that response arrived.
    min_index: Option<(u64, Timestamp)>,
    /// The write of a voter list that is in flight, the lock index that it checks, and the list's
    /// number.
    writing: Option<(Pending, u64, Option<ListNumber>)>,
    /// Whether the lock must be read to learn its current modify index. That index is unknown after
    /// each write, and when this host begins to lead.
    wants_confirmation: bool,
    /// The earliest time for the next write of the voter list.
    change_at: Timestamp,
    /// Whether to write the voter list even if its content is unchanged, to show the other hosts
    /// that this leader is alive.
    must_write: bool,
    /// Whether the leader wants to permit the fast takeover, in which a voter takes the lock
    /// without waiting for the leader's session to end.
    wants_direct: bool,
    /// Why the voter list cannot permit a fast takeover, although there are voters.
    obstacle: Option<LongLeaseReason>,
    /// When a voter's reply was last overdue. `None` once all voters have replied steadily for
    /// `STEADY`.
    missed_at: Option<Timestamp>,
    /// When a peer last went silent, measured as the send time of the last heartbeat that it
    /// answered. If several peers have gone silent, this is the latest such time.
    silent_since: Option<Timestamp>,
    /// When the last heartbeat was due. A leader that lists no voter but itself needs no replies,
    /// and extends its lease from this instant.
    requested_at: Option<Timestamp>,
    /// When a peer last answered a query of this leader.
    query_answered_at: Option<Timestamp>,
    /// How long the store took for the last confirmation of the lock.
    confirmation_took: Duration,
    warning: Option<Warning>,
}

/// The leader's own state that is needed to build its list of voters.
#[derive(Debug)]
pub(crate) struct ListBasis {
    /// Why this leader cannot have voters, even if hosts reply to its heartbeats.
    pub(crate) obstacle: Option<NoVotersReason>,
    /// The leader's UDP address.
    pub(crate) address: Option<SocketAddr>,
    /// Whether the kernel's nftables rules are confirmed to block the VIP when the shortened lease
    /// ends. Until then, the leader must not permit the fast takeover, which relies on that lease.
    pub(crate) is_fenced: bool,
}

/// A request that this leader has sent to the store to write or delete its list of voters.
///
/// `number` is the new list's ID, which the request also stores in the lock's flags. For a
/// deletion, `number` is `None`, and the request clears that ID.
#[derive(Debug)]
struct SentList {
    number: Option<ListNumber>,
    /// This leader's UDP address in the list.
    address: Option<SocketAddr>,
    others: Vec<Host>,
    /// The host names in `others`. They are cached because the status is rebuilt after each
    /// heartbeat.
    names: Arc<[String]>,
    is_direct: bool,
    /// The index of the lock that the request checks.
    index: u64,
}

impl SentList {
    fn has_exactly(&self, voters: &[&KnownHost]) -> bool {
        let is_listed = |voter: &&KnownHost| self.others.contains(&voter.host);
        self.others.len() == voters.len() && voters.iter().all(is_listed)
    }
}

impl VoterSupport {
    fn known(&self, host: &Host) -> Option<&KnownHost> {
        self.known.iter().find(|known| known.host == *host)
    }

    /// Returns whether the store's Raft leader runs on the host named `value`, according to that
    /// host.
    pub(crate) fn runs_store_leader(&self, value: &str) -> bool {
        let mut known = self.known.iter();
        known.any(|known| known.host.value == value && !known.is_apart())
    }

    /// Returns when this leader sent the newest heartbeat that the host named `value` has replied
    /// to.
    pub(crate) fn last_answer_of(&self, value: &str) -> Option<Timestamp> {
        let named = self.known.iter().filter(|known| known.host.value == value);
        named.filter_map(|known| known.answered).max()
    }

    fn newest_answer(&self) -> Option<Timestamp> {
        self.known.iter().filter_map(|known| known.answered).max()
    }

    /// Records a consistent read that shows this host holding the lock. `index` is the lock's
    /// modify index, and `number` is the ID of the voter list in the store.
    ///
    /// Also forgets pending list writes that expected another index, since their compare-and-swap
    /// must fail.
    pub(crate) fn observe(&mut self, now: Timestamp, index: u64, number: Option<ListNumber>) {
        self.lists
            .retain(|list| list.index == index || number.is_some() && list.number == number);
        self.enforce(now, number);
        self.lock_index = Some(index);
        self.min_index = Some((index, now));
    }

    fn enforce(&mut self, now: Timestamp, number: Option<ListNumber>) {
        if core::mem::replace(&mut self.active_list, number).is_none() && number.is_some() {
            // The store has just accepted this leader's first voter list. That list may be
            // incomplete, since it is written as soon as one peer replies. Lift the rate limit on
            // writes, so that the other peers can be added at once.
            self.change_at = now;
        }
    }

    /// Returns whether a consistent read of the lock is needed, and clears that flag.
    pub(crate) fn wants_confirmation(&mut self) -> bool {
        core::mem::take(&mut self.wants_confirmation)
    }

    pub(crate) fn contacts(&self) -> impl Iterator<Item = Contact> {
        self.known.iter().map(|known| known.contact)
    }

    /// Returns whether `number` identifies a voter list from this process that is, or may be, in
    /// the store.
    pub(crate) fn wrote(&self, number: Option<ListNumber>) -> bool {
        number.is_some() && self.lists.iter().any(|list| list.number == number)
    }

    /// Returns the send time of the newest heartbeat that all voters have answered. Each answer is
    /// a promise not to take the lock, so the lease may count from that time.
    ///
    /// "All voters" includes those in unacknowledged writes of the voter list, because the store
    /// may have applied any of these writes. Returns `None` if a voter has never answered, or if
    /// the store may have no list from this process.
    pub(crate) fn vouched_at(
        &self,
        lease_params: &LeaseParams,
        address: Option<SocketAddr>,
    ) -> Option<Timestamp> {
        let active_list = self.active_list?;
        if !self.wrote(Some(active_list)) {
            // The voter list in the store was written before this daemon restarted. The old process
            // may have had a newer list in flight, so we cannot be sure who the voters are. Do not
            // let their replies extend the lease until this process has written its own list.
            return None;
        }
        let each = lease_params.keeps(Rule::EveryListApplies);
        let lists = self
            .lists
            .iter()
            .filter(|list| each || list.number == Some(active_list));
        // Do not rely on a voter list that names this leader by an IP address that it no longer
        // has. A clone of this VM could get that address, mistake itself for a voter, and so take
        // the lock too early.
        let has_moved = |list: &SentList| list.address.is_some() && list.address != address;
        if lists
            .clone()
            .any(|list| list.number.is_none() || has_moved(list))
        {
            return None;
        }
        if self.lists_no_other_host(lease_params) {
            return self.requested_at;
        }
        let voters = lists.flat_map(|list| &list.others);
        let answers = voters.map(|host| self.known(host)?.answered);
        match lease_params.keeps(Rule::EveryVoterVouches) {
            true => answers.min().flatten(),
            false => answers.max().flatten(),
        }
    }

    /// Returns whether the response to the read `sent` must be ignored because it arrived out of
    /// order: while the read was in flight, another response showed a newer state of the lock.
    /// Going back to the older state would make the leader forget voter lists that it has sent
    /// since, and that may be active in the store.
    ///
    /// A read sent after that other response is never out of order. If it shows an older state, the
    /// store was restored from a snapshot.
    pub(crate) fn is_overtaken(
        &self,
        sent: Pending,
        state: &LockState,
        lease_params: &LeaseParams,
    ) -> bool {
        let known = self.min_index.zip(state.index());
        known.is_some_and(|((min, came_at), index)| index < min && sent.issued_at <= came_at)
            && lease_params.keeps(Rule::StaleConfirmationIsIgnored)
    }

    /// Forgets all lists of voters, because this host has just acquired the lock, which starts
    /// without one.
    pub(crate) fn forget_lists(&mut self) {
        self.lists.clear();
        self.active_list = None;
    }

    /// Discards the cached modify index of the lock. Called when this host starts or resumes
    /// leading, since the lock may have changed in the meantime.
    pub(crate) fn forget_lock_index(&mut self, lease_params: &LeaseParams) {
        (self.lock_index, self.min_index) = (None, None);
        // Read the lock's index at once, because the list of voters is written by a
        // compare-and-swap on it. Until that list permits the fast takeover, a failover would be
        // slow.
        self.wants_confirmation |= lease_params.may_be_direct();
    }

    /// Resets two things left from this host's previous time as leader: whether it allowed standbys
    /// a fast takeover, and any warning of a planned store outage. Called when it becomes the
    /// leader again.
    pub(crate) fn forget_mode(&mut self) {
        (self.wants_direct, self.must_write) = (false, false);
        (self.obstacle, self.missed_at, self.warning) = (None, None, None);
    }

    /// Returns whether our session has lost the lock, and no other host has held the lock since. In
    /// that case the lock is free, but still contains this host's name and the ID of a voter list
    /// that this process wrote. If so, also records the lock's index.
    pub(crate) fn is_left_to_us(
        &mut self,
        now: Timestamp,
        state: &LockState,
        own_value: &str,
    ) -> bool {
        let LockState::Abandoned { index, value, list } = state else {
            return false;
        };
        let ours = value == own_value && self.wrote(*list);
        if ours {
            self.observe(now, *index, *list);
        }
        ours
    }

    /// Returns what the status shows about this leader's voters (the peers that let it keep the VIP
    /// during a store outage): their names, or the reason why there are none.
    ///
    /// The argument `needed` is copied into the result. It is true if the store has stopped
    /// confirming the lock, so that the leader keeps the VIP only thanks to the voters.
    pub(crate) fn shown(
        &self,
        now: Timestamp,
        params: &Params,
        basis: &ListBasis,
        needed: bool,
    ) -> Shown {
        let lists = &mut self.lists.iter();
        let list = lists.find(|list| list.number.is_some() && list.number == self.active_list);
        match (list, self.wanted_voters(now, params, basis)) {
            (Some(list), wanted) if wanted.is_ok() || list.others.is_empty() => Shown::Voters {
                hosts: Arc::clone(&list.names),
                needed,
            },
            (_, Err(why)) => Shown::NoVoters(why),
            (_, Ok(_)) => Shown::NoVoters(NoVotersReason::NotYet),
        }
    }

    /// Updates the list of voters in the store if it is out of date. Writes are rate-limited, and
    /// only one is in flight at a time.
    pub(crate) fn write_list(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        params: &Params,
        basis: &ListBasis,
        rng: &mut fastrand::Rng,
        outbox: &mut Outbox,
    ) {
        let Some(index) = self.lock_index else {
            return;
        };
        if self.writing.is_some() || self.may_not_receive(now, params) {
            return;
        }
        let usual = params.lease_params;
        let direct = usual.direct();
        let is_kept = basis.is_fenced || !usual.keeps(Rule::LeaseFollowsList);
        // A voter list can let standbys take over after a short wait, which is safe only with a
        // short lease. The first list must not allow that; only a list that replaces another may.
        // Otherwise:
        //
        // 1. The daemon sends its first list, and restarts while the write is in flight.
        // 2. The new process finds no list in the store, and so takes a long lease.
        // 3. The delayed write is applied, and a standby takes over during that lease.
        let active_list = self.active_list;
        let follows_list = active_list.is_some() || !usual.keeps(Rule::ShortListFollowsList);
        let is_direct = self.wants_direct && is_kept && follows_list;
        let becomes_direct = is_direct && !self.may_have_direct_list();
        if now < self.change_at && !becomes_direct {
            return;
        }
        let wanted = self.wanted_voters(now, params, basis).unwrap_or_default();
        let is_guarded = !wanted.is_empty() || self.wants_leader_only_list(now, params, basis);
        let lock_delay = if is_direct { direct } else { usual }.lock_delay();
        let address = basis.address;
        let is_as_wanted = |list: &SentList| {
            list.number.is_some() == is_guarded
                && list.has_exactly(&wanted)
                && list.is_direct == is_direct
                && list.address == address
        };
        // Skip the write only if the stored voter list and all unacknowledged writes already have
        // the wanted content. An unacknowledged write can still be applied for as long as the
        // lock's index stays the same. A new write changes that index, and so cancels it.
        let is_right = match self.wrote(active_list) {
            true => self.lists.iter().all(is_as_wanted) && !self.must_write,
            false => active_list.is_none() && !is_guarded,
        };
        if is_right {
            return;
        }
        let mut others: Vec<Host> = wanted.iter().map(|voter| voter.host.clone()).collect();
        others.sort();
        // The list's random number is stored in the lock's flags, and must differ from the current
        // one. Otherwise the write would not change the lock's index. On a collision, try again at
        // the next step.
        let drawn = NonZero::new(rng.u32(1..)).map(ListNumber);
        if drawn == active_list {
            return;
        }
        let number = drawn.filter(|_| is_guarded);
        let host = |machine| Host {
            value: params.value.clone(),
            machine,
            // Without a UDP address, use `0.0.0.0` as a placeholder. It matches no host, so a copy
            // of this VM cannot mistake the entry for its own.
            address: address.or(Some((Ipv4Addr::UNSPECIFIED, 0).into())),
        };
        let leader = params.options.machine.map(host);
        let voters = number.map(|number| Voters {
            number,
            lock_delay,
            is_direct,
            unlisted_wait: usual.unlisted_wait(),
            hosts: leader.into_iter().chain(others.iter().cloned()).collect(),
        });
        // Record the new voter list before sending it, because the store may apply it at any time,
        // even if we never get a response. From now on, extending the lease needs replies from the
        // hosts on this list too.
        self.lists.push(SentList {
            number,
            address,
            names: others.iter().map(|host| host.value.clone()).collect(),
            others,
            is_direct,
            index,
        });
        let change = Change::SetVoters {
            session: own.clone(),
            index,
            voters,
        };
        let pending = outbox.call(now, CALL_TIMEOUT, Call::Change(change));
        self.writing = Some((pending, index, number));
        self.must_write = false;
        self.change_at = now + LIST_INTERVAL * params.pacing.voter_time_factor;
    }

    /// Handles the store's response to a write of the voter list. Returns:
    ///
    /// - `None` if `op` is not that write.
    /// - `Some(Some(request))` if the write succeeded. That proves that this host holds the lock,
    ///   so the caller can extend the lease.
    /// - `Some(None)` if the write failed, or if its response is outdated because a read has
    ///   already shown another lock index.
    pub(crate) fn completed(
        &mut self,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> Option<Option<Pending>> {
        let writing = &mut self.writing;
        let (sent, index, number) = writing.take_if(|(pending, ..)| pending.op == op)?;
        // Even if the store refused the write, assume until the next consistent read that the new
        // voter list may be active. The request may have been sent twice, through two endpoints,
        // and the second copy refused only because the first had succeeded.
        if result.is_err() || self.lock_index != Some(index) {
            self.wants_confirmation |=
                matches!(result, Err(failure) if failure.kind == FailureKind::Changed);
            return Some(None);
        }
        // The write succeeded, so forget all other voter lists that we have sent. Any that was
        // applied earlier is now overwritten. Any still in flight will fail its compare-and-swap,
        // because this write has changed the lock's index.
        self.lists
            .retain(|list| number.is_some() && list.number == number);
        self.enforce(now, number);
        (self.lock_index, self.min_index) = (None, Some((index + 1, now)));
        self.wants_confirmation = true;
        Some(Some(sent))
    }

    /// Returns the peers that the leader should list as its voters, or why there are none. These
    /// are the peers that have recently replied to heartbeats.
    ///
    /// The host that runs the store's raft leader is left out if another peer replies. Its failure
    /// would take away both ways of extending the lease at once: the voters' replies, and the
    /// store. It stays on the list if it is the only replying peer with a session, because the
    /// others may be unable to reach the store to free the lock after a failure.
    fn wanted_voters(
        &self,
        now: Timestamp,
        params: &Params,
        basis: &ListBasis,
    ) -> Result<Vec<&KnownHost>, NoVotersReason> {
        if let Some(obstacle) = &basis.obstacle {
            return Err(obstacle.clone());
        }
        let silent_for = VOTER_TIMEOUT * params.pacing.voter_time_factor;
        let answering = |known: &&KnownHost| known.answered.is_some_and(|at| now < at + silent_for);
        let mut voters: Vec<&KnownHost> = self.known.iter().collect();
        voters.retain(answering);
        // If several hosts share a name, such as a VM and its clone, make only one of them a voter.
        // The rest count as non-voters, so they must wait much longer for the lock if this leader
        // fails.
        voters.dedup_by(|one, other| one.host.value == other.host.value);
        let is_any_ready = voters.iter().any(|voter| voter.is_ready);
        if voters
            .iter()
            .any(|voter| voter.is_apart() && voter.is_ready == is_any_ready)
        {
            voters.retain(|voter| voter.is_apart());
        }
        match voters.is_empty() {
            true => Err(NoVotersReason::NoHostReplies),
            false => Ok(voters),
        }
    }

    /// Records the time of the leader's latest heartbeat that asks the peers to promise not to take
    /// the lock. This is called when the heartbeat is due, even if there is no peer to send it to.
    pub(crate) const fn record_heartbeat(&mut self, now: Timestamp) {
        self.requested_at = Some(now);
    }

    pub(crate) const fn requested_at(&self) -> Option<Timestamp> {
        self.requested_at
    }

    pub(crate) const fn record_confirmation_time(&mut self, took: Duration) {
        self.confirmation_took = took;
    }

    pub(crate) const fn confirmation_took(&self) -> Duration {
        self.confirmation_took
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;
    use crate::election::voters::VoterKind;

    #[test]
    fn leader_extends_its_lease_from_the_oldest_of_its_peers_replies() {
        let (params, own) = (web1(), SessionId::new("ours"));
        let basis = ListBasis {
            obstacle: None,
            address: Some(contact(1).address),
            is_fenced: false,
        };
        let (mut support, mut outbox) = (
            VoterSupport::default(),
            Outbox::new(&default_lease_params()),
        );
        support.meet_voters(at(0), &group_of(vec![voter(2), voter(3)]), &params);
        support.observe(at(0), 7, None);
        support.vouched(at(10), at(10), &contact(2).secret, VoterKind::Prompt);
        support.vouched(at(20), at(20), &contact(3).secret, VoterKind::Prompt);
        let rng = &mut fastrand::Rng::with_seed(1);
        support.write_list(at(30), &own, &params, &basis, rng, &mut outbox);
        assert_eq!(
            support.vouched_at(&default_lease_params(), basis.address),
            None
        );
        support.completed(at(40), only_request(&outbox.take()), &Ok(Answer::Done));
        assert_eq!(
            support.vouched_at(&default_lease_params(), basis.address),
            Some(at(10))
        );
        let moved = Some(contact(9).address);
        assert_eq!(support.vouched_at(&default_lease_params(), moved), None);
    }
}
