//! Pure: the leader's side of vouching. Tracks the voters' replies, and maintains the voter list in
//! the store. A voter *vouches* by promising not to take the lock for one lock-delay, which extends
//! the leader's lease.
//!
//! Invariant: [`VoterSupport::vouched_at`] returns an instant only if every voter on every list that
//! may be active in the store has vouched since that instant. [`voters`](crate::election::voters)
//! has the safety argument.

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
    /// Whether a consistent read is needed to learn the lock's index, because a write has completed
    /// or this host has just begun to lead.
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
    /// For the peer that has most recently stopped replying: the send time of the last heartbeat
    /// that it answered.
    silent_since: Option<Timestamp>,
    /// When the last heartbeat was due. A leader that lists no voter but itself needs no replies,
    /// and extends its lease from this instant.
    requested_at: Option<Timestamp>,
    /// How long the store took for the last confirmation of the lock.
    confirmation_took: Duration,
    warning: Option<Warning>,
}

/// What the voter list depends on, besides the voters' replies.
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

/// A list of voters that this leader has sent to the store. `number` identifies the list, and is
/// also written into the lock's flags. It is `None` for a request that deletes the list and clears
/// those flags.
#[derive(Debug)]
struct SentList {
    number: Option<ListNumber>,
    /// This leader's UDP address in the list.
    address: Option<SocketAddr>,
    others: Vec<Host>,
    /// The trigger values of `others`, cached because the status shows them after each heartbeat.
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

    /// Returns whether the host with this trigger value has reported that it also runs the store's
    /// raft leader.
    pub(crate) fn runs_store_leader(&self, value: &str) -> bool {
        let mut known = self.known.iter();
        known.any(|known| known.host.value == value && !known.is_apart())
    }

    /// Returns the send time of the newest heartbeat to which a host with this trigger value has
    /// replied.
    pub(crate) fn last_answer_of(&self, value: &str) -> Option<Timestamp> {
        let named = self.known.iter().filter(|known| known.host.value == value);
        named.filter_map(|known| known.answered).max()
    }

    fn newest_answer(&self) -> Option<Timestamp> {
        self.known.iter().filter_map(|known| known.answered).max()
    }

    /// Records that a consistent read has shown our lock at `index`, referring to the list of
    /// voters `number`. Each list is written by a compare-and-swap on the lock's index. So any
    /// other sent list that expects a different index can never be applied, and is forgotten.
    pub(crate) fn observe(&mut self, now: Timestamp, index: u64, number: Option<ListNumber>) {
        self.lists
            .retain(|list| list.index == index || number.is_some() && list.number == number);
        self.enforce(now, number);
        self.lock_index = Some(index);
        self.min_index = Some((index, now));
    }

    fn enforce(&mut self, now: Timestamp, number: Option<ListNumber>) {
        if core::mem::replace(&mut self.active_list, number).is_none() && number.is_some() {
            // Allow the next write at once, because the first voter list may name only the host
            // that replied first.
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

    /// Returns whether this leader has sent the voter list with this number, and that list may
    /// still be active.
    pub(crate) fn wrote(&self, number: Option<ListNumber>) -> bool {
        number.is_some() && self.lists.iter().any(|list| list.number == number)
    }

    /// Returns the send time of the newest heartbeat that every voter has answered with a promise
    /// not to take the lock. The leader's lease may be counted from that instant.
    ///
    /// "Every voter" covers the list that is known to be in the store, and all lists sent since,
    /// because the store may have applied any of them. Returns `None` if one of these voters has
    /// never replied, or if the store may hold no list of ours.
    pub(crate) fn vouched_at(
        &self,
        lease_params: &LeaseParams,
        address: Option<SocketAddr>,
    ) -> Option<Timestamp> {
        let active_list = self.active_list?;
        if !self.wrote(Some(active_list)) {
            // The list of voters in the store was written by the previous process. That process may
            // have another write in flight, with voters that we do not know. So promises extend no
            // lease until this process has written its own list.
            return None;
        }
        let each = lease_params.keeps(Rule::EveryListApplies);
        let lists = self
            .lists
            .iter()
            .filter(|list| each || list.number == Some(active_list));
        // Do not rely on a list that has this leader's former IP address. A clone may get that
        // address, and would then consider itself listed.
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

    /// Returns whether the read `sent` must be ignored, because a response with a higher lock index
    /// arrived while the read was in flight. Its index would wrongly discard the voter lists that
    /// were sent since.
    ///
    /// A lower index in a read that was sent after that response is not ignored: it shows a restore
    /// from a snapshot.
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

    /// Forgets the lock's index, because this host begins to lead after a time in which it did not
    /// hold the lock, or was not sure of it.
    pub(crate) fn forget_lock_index(&mut self, lease_params: &LeaseParams) {
        (self.lock_index, self.min_index) = (None, None);
        // Read the lock's index at once, because the list of voters is written by a
        // compare-and-swap on it. Until that list permits the fast takeover, a failover would be
        // slow.
        self.wants_confirmation |= lease_params.may_be_direct();
    }

    /// Resets the state of the fast takeover, and any warning that the store is about to lose its
    /// quorum, because this host begins a new tenure as leader.
    pub(crate) fn forget_mode(&mut self) {
        (self.wants_direct, self.must_write) = (false, false);
        (self.obstacle, self.missed_at, self.warning) = (None, None, None);
    }

    /// Returns whether our session has lost the lock, but no other host has held it since. The
    /// evidence is that the free lock still has this host's name, and refers to a list of voters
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

    /// Returns, for the status, the voters that extend this leader's lease if the store is
    /// unreachable, or why there are none. `needed` means that the lease already rests only on
    /// these voters.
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

    /// Writes a new voter list if the active one is not as wanted, and a write is allowed now.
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
        // The first list of voters must never permit the fast takeover; only a list that replaces
        // another one may. A restarted daemon that finds no list takes a long lease. That would be
        // unsafe if a delayed write then let a voter take over after the short lock-delay.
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
        // Skip the write only if every list that we have sent matches the wanted one. A write that
        // got no response may still be applied until the lock's index changes, so an outdated one
        // must be superseded.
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
            // A leader without a UDP address lists the unspecified address. No host has that
            // address, so no clone mistakes this entry for its own.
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
        // From now on, the store may apply this list at any time, so the lease needs the promises
        // of its voters too.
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

    /// Handles the response to the write of a voter list. Returns `None` if `op` is another
    /// request.
    ///
    /// The inner value is the request if the write has succeeded and no read has superseded it.
    /// Such a write confirms the lock, and extends the lease.
    pub(crate) fn completed(
        &mut self,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> Option<Option<Pending>> {
        let writing = &mut self.writing;
        let (sent, index, number) = writing.take_if(|(pending, ..)| pending.op == op)?;
        // Keep even a refused list among the possibly active ones until the next consistent read.
        // The request may have been sent twice, through two endpoints, and refused only because the
        // first copy was applied.
        if result.is_err() || self.lock_index != Some(index) {
            self.wants_confirmation |=
                matches!(result, Err(failure) if failure.kind == FailureKind::Changed);
            return Some(None);
        }
        // The write has changed the lock's index, so all other sent lists are replaced or can no
        // longer be applied.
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
        // List only one host per trigger value. Another host with the same value waits like any
        // unlisted host.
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

    /// Records that a heartbeat was due which asks the peers to promise not to take the lock.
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
    fn extended_lease_starts_at_time_of_oldest_voter_reply_once_voter_list_is_stored() {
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
        support.vouched(at(10), &contact(2).secret, VoterKind::Prompt);
        support.vouched(at(20), &contact(3).secret, VoterKind::Prompt);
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
