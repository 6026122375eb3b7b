//! Pure: a leader's voters: the hosts that vouch for it, and the voter list that it keeps beside
//! the lock. A voter extends the leader's lease by promising not to take the lock.
//!
//! Invariant: [`VoterSupport::backed`] returns an instant only if every voter on every list that
//! may be active in the store has vouched since. [`voters`](crate::election::voters) has the
//! argument.

mod alone;
mod direct;
mod hosts;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::{Ipv4Addr, SocketAddr};
use core::num::NonZero;
use core::time::Duration;

use self::alone::Warning;
use self::hosts::KnownHost;
use crate::election::call::{Answer, Call, Change, Failure, FailureKind, OpId, Pending};
use crate::election::candidate::Contact;
use crate::election::lease::LeaseTerms;
use crate::election::lock::LockState;
use crate::election::machine::outbox::Outbox;
use crate::election::machine::{CALL_TIMEOUT, Params};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{LongLeaseReason, NoVotersReason, VoterSupport as Shown};
use crate::election::time::Timestamp;
use crate::election::voters::{Host, ListNumber, Voters};

/// How long a host may be silent before it is taken off the list. A daemon that is restarted
/// answers again before that.
pub(crate) const SILENT_FOR: Duration = Duration::from_secs(2);

/// The shortest time between two changes of the list, unless it becomes direct or ceases to be.
const LIST_PACE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct VoterSupport {
    /// The other hosts of the group that can vouch.
    known: Vec<KnownHost>,
    /// The lists that may be in force: one that a proof has shown, and those that were sent since.
    lists: Vec<SentList>,
    /// The number of the list that the last proof has shown to be in force.
    in_force: Option<ListNumber>,
    /// The index of the lock at the last proof, unless this host has written since. A new list is written only over that.
    lock_index: Option<u64>,
    /// The lowest index that the lock can have by the last proof or write, and when that answer came.
    least_index: Option<(u64, Timestamp)>,
    /// The request that writes a list, the index that it checks, and the number of that list.
    writing: Option<(Pending, u64, Option<ListNumber>)>,
    /// Whether a write has ended or this host has begun to lead, so that the lock's index is not known.
    wants_proof: bool,
    /// When the list may be changed next.
    change_at: Timestamp,
    /// Whether to write the list even if it is as wanted.
    must_write: bool,
    /// Whether the list is to be direct.
    wants_direct: bool,
    /// Why it is not, although there are voters.
    obstacle: Option<LongLeaseReason>,
    /// When a voter was last missed, unless all have long answered since.
    missed_at: Option<Timestamp>,
    /// The last answer of the host that has most recently fallen silent.
    silent_since: Option<Timestamp>,
    /// When the last heartbeat was due. A leader that lists only itself answers its own question then.
    asked_at: Option<Timestamp>,
    /// How long the last proof has taken.
    proof_took: Duration,
    warning: Option<Warning>,
}

/// What the voter list depends on, besides the voters' replies.
#[derive(Debug)]
pub(crate) struct ListBasis {
    /// Why this leader can have no voters, whoever replies.
    pub(crate) obstacle: Option<NoVotersReason>,
    /// The leader's UDP address.
    pub(crate) address: Option<SocketAddr>,
    /// Whether the fence already enforces the short lease.
    pub(crate) is_fenced: bool,
}

/// A list that was sent to the store. Without a number, the request takes the guard off.
#[derive(Debug)]
struct SentList {
    number: Option<ListNumber>,
    /// The address of this leader in it.
    address: Option<SocketAddr>,
    others: Vec<Host>,
    /// Their trigger values, which the status shows after each heartbeat.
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

    /// Returns whether the store's own leader runs on the host with this trigger value, as far as that
    /// host has said.
    pub(crate) fn is_beside_store_leader(&self, value: &str) -> bool {
        let mut known = self.known.iter();
        known.any(|known| known.host.value == value && !known.is_apart())
    }

    /// Returns when the newest question was sent that a host with this trigger value has answered.
    pub(crate) fn last_answer_of(&self, value: &str) -> Option<Timestamp> {
        let named = self.known.iter().filter(|known| known.host.value == value);
        named.filter_map(|known| known.answered).max()
    }

    fn newest_answer(&self) -> Option<Timestamp> {
        self.known.iter().filter_map(|known| known.answered).max()
    }

    /// Records that a proof has shown the lock as ours. Requests that check an older index are void.
    pub(crate) fn observe(&mut self, now: Timestamp, index: u64, number: Option<ListNumber>) {
        self.lists
            .retain(|list| list.index == index || number.is_some() && list.number == number);
        self.enforce(now, number);
        self.lock_index = Some(index);
        self.least_index = Some((index, now));
    }

    fn enforce(&mut self, now: Timestamp, number: Option<ListNumber>) {
        if core::mem::replace(&mut self.in_force, number).is_none() && number.is_some() {
            // The first list may name only the host that was the first to answer.
            self.change_at = now;
        }
    }

    /// Returns whether a proof is wanted, and resets that.
    pub(crate) fn wants_proof(&mut self) -> bool {
        core::mem::take(&mut self.wants_proof)
    }

    pub(crate) fn contacts(&self) -> impl Iterator<Item = Contact> {
        self.known.iter().map(|known| known.contact)
    }

    /// Returns whether this leader has written the list with this number.
    pub(crate) fn wrote(&self, number: Option<ListNumber>) -> bool {
        number.is_some() && self.lists.iter().any(|list| list.number == number)
    }

    /// Returns when the oldest question was sent that the voters have answered, if all of them have:
    /// those on the list that is in force, and those on every list that may be.
    pub(crate) fn backed(
        &self,
        terms: &LeaseTerms,
        address: Option<SocketAddr>,
    ) -> Option<Timestamp> {
        let in_force = self.in_force?;
        if !self.wrote(Some(in_force)) {
            // The process before this one wrote it. Another list of that process may still be on its
            // way to the store, so none counts before this process has written one.
            return None;
        }
        let each = terms.keeps(Rule::EveryListCounts);
        let lists = self
            .lists
            .iter()
            .filter(|list| each || list.number == Some(in_force));
        // A clone may get the address that this leader has left, and would take itself for listed.
        let has_moved = |list: &SentList| list.address.is_some() && list.address != address;
        if lists
            .clone()
            .any(|list| list.number.is_none() || has_moved(list))
        {
            return None;
        }
        if self.lists_nobody_else(terms) {
            return self.asked_at;
        }
        let voters = lists.flat_map(|list| &list.others);
        let answers = voters.map(|host| self.known(host)?.answered);
        match terms.keeps(Rule::EveryVoterVouches) {
            true => answers.min().flatten(),
            false => answers.max().flatten(),
        }
    }

    /// Returns whether a proof shows an older lock than one that came while it was under way. By its index, the
    /// lists that were sent since would be taken for void. An older lock in a later proof comes from a snapshot.
    pub(crate) fn is_overtaken(
        &self,
        sent: Pending,
        state: &LockState,
        terms: &LeaseTerms,
    ) -> bool {
        let known = self.least_index.zip(state.index());
        known.is_some_and(|((least, came_at), index)| index < least && sent.issued_at <= came_at)
            && terms.keeps(Rule::OvertakenProofIsIgnored)
    }

    /// Records that this host has just got the lock, and that no list guards it.
    pub(crate) fn forget_lists(&mut self) {
        self.lists.clear();
        self.in_force = None;
    }

    /// Records that this host leads after a time in which it did not hold the lock, or did not know.
    pub(crate) fn forget_lock_index(&mut self, terms: &LeaseTerms) {
        (self.lock_index, self.least_index) = (None, None);
        // No list is written without the index, and until one is direct, a death costs the long lock-delay.
        self.wants_proof |= terms.may_be_direct();
    }

    /// Records that a tenure begins.
    pub(crate) fn forget_mode(&mut self) {
        (self.wants_direct, self.must_write) = (false, false);
        (self.obstacle, self.missed_at, self.warning) = (None, None, None);
    }

    /// Returns whether the lock is free, and nobody has had it since this host led: it says our
    /// trigger value, and is guarded by a list of ours.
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

    /// Returns who keeps this leader leading if the store is silent. `needed` says whether it has been
    /// silent for so long that the leader stands on their word now.
    pub(crate) fn shown(
        &self,
        now: Timestamp,
        params: &Params,
        basis: &ListBasis,
        needed: bool,
    ) -> Shown {
        let lists = &mut self.lists.iter();
        let list = lists.find(|list| list.number.is_some() && list.number == self.in_force);
        match (list, self.wanted_voters(now, params, basis)) {
            (Some(list), wanted) if wanted.is_ok() || list.others.is_empty() => Shown::Voters {
                hosts: Arc::clone(&list.names),
                needed,
            },
            (_, Err(why)) => Shown::Nobody(why),
            (_, Ok(_)) => Shown::Nobody(NoVotersReason::NotYet),
        }
    }

    /// Sends another list if that is due.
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
        if self.writing.is_some() || self.may_be_deaf(now, params) {
            return;
        }
        let usual = params.terms;
        let direct = usual.direct();
        let is_kept = basis.is_fenced || !usual.keeps(Rule::LeaseFollowsList);
        // The next process takes a long lease if it finds no list, and this one may still be on its way then.
        let in_force = self.in_force;
        let follows_list = in_force.is_some() || !usual.keeps(Rule::ShortListFollowsList);
        let is_direct = self.wants_direct && is_kept && follows_list;
        let becomes_direct = is_direct && !self.may_have_direct_list();
        if now < self.change_at && !becomes_direct {
            return;
        }
        let wanted = self.wanted_voters(now, params, basis).unwrap_or_default();
        let is_guarded = !wanted.is_empty() || self.wants_lone_list(now, params, basis);
        let lock_delay = if is_direct { direct } else { usual }.lock_delay();
        let address = basis.address;
        let is_as_wanted = |list: &SentList| {
            list.number.is_some() == is_guarded
                && list.has_exactly(&wanted)
                && list.is_direct == is_direct
                && list.address == address
        };
        // A list that was lost on its way counts until the lock changes, so it is written over as well.
        let is_right = match self.wrote(in_force) {
            true => self.lists.iter().all(is_as_wanted) && !self.must_write,
            false => in_force.is_none() && !is_guarded,
        };
        if is_right {
            return;
        }
        let mut others: Vec<Host> = wanted.iter().map(|voter| voter.host.clone()).collect();
        others.sort();
        // With the same number again, the lock would keep its index.
        let drawn = NonZero::new(rng.u32(1..)).map(ListNumber);
        if drawn == in_force {
            return;
        }
        let number = drawn.filter(|_| is_guarded);
        let host = |machine| Host {
            value: params.value.clone(),
            machine,
            // No host has this address, so no clone takes itself for a leader that has none.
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
        // From now on, this list may be in force.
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
        self.change_at = now + LIST_PACE * params.pacing.voter_time_factor;
    }

    /// Handles an answer, if `op` is the id of the request that writes the list. The inner value is that request, if it
    /// is the newest proof of the lock.
    pub(crate) fn completed(
        &mut self,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> Option<Option<Pending>> {
        let writing = &mut self.writing;
        let (sent, index, number) = writing.take_if(|(pending, ..)| pending.op == op)?;
        // A list that was refused still counts until the next proof. The request may have been sent
        // twice, through two endpoints, and refused only because it had been carried out already.
        if result.is_err() || self.lock_index != Some(index) {
            self.wants_proof |=
                matches!(result, Err(failure) if failure.kind == FailureKind::Changed);
            return Some(None);
        }
        // The lock has another index now, so all other lists are replaced or void.
        self.lists
            .retain(|list| number.is_some() && list.number == number);
        self.enforce(now, number);
        (self.lock_index, self.least_index) = (None, Some((index + 1, now)));
        self.wants_proof = true;
        Some(Some(sent))
    }

    /// Returns the hosts that should vouch for this leader, or why none can. The host of the store's
    /// own leader is left out if another one answers: if that host is lost, the store is silent until
    /// it has another leader. It stays if it is the only one that is ready, because the others may not reach the
    /// store to free the lock for it.
    fn wanted_voters(
        &self,
        now: Timestamp,
        params: &Params,
        basis: &ListBasis,
    ) -> Result<Vec<&KnownHost>, NoVotersReason> {
        if let Some(obstacle) = &basis.obstacle {
            return Err(obstacle.clone());
        }
        let silent_for = SILENT_FOR * params.pacing.voter_time_factor;
        let answering = |known: &&KnownHost| known.answered.is_some_and(|at| now < at + silent_for);
        let mut voters: Vec<&KnownHost> = self.known.iter().collect();
        voters.retain(answering);
        // A list has one host of each name. Its twin waits as a host that is no voter.
        voters.dedup_by(|one, other| one.host.value == other.host.value);
        let is_any_ready = voters.iter().any(|voter| voter.is_ready);
        if voters
            .iter()
            .any(|voter| voter.is_apart() && voter.is_ready == is_any_ready)
        {
            voters.retain(|voter| voter.is_apart());
        }
        match voters.is_empty() {
            true => Err(NoVotersReason::NobodyAnswers),
            false => Ok(voters),
        }
    }

    /// Records that a heartbeat with a vouch request was due.
    pub(crate) const fn record_heartbeat(&mut self, now: Timestamp) {
        self.asked_at = Some(now);
    }

    pub(crate) const fn asked_at(&self) -> Option<Timestamp> {
        self.asked_at
    }

    pub(crate) const fn record_proof_time(&mut self, took: Duration) {
        self.proof_took = took;
    }

    pub(crate) const fn proof_took(&self) -> Duration {
        self.proof_took
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;
    use crate::election::voters::VoterKind;

    #[test]
    fn leader_is_backed_by_oldest_reply_once_list_is_confirmed() {
        let (params, own) = (web1(), SessionId::new("ours"));
        let basis = ListBasis {
            obstacle: None,
            address: Some(contact(1).address),
            is_fenced: false,
        };
        let (mut support, mut outbox) = (VoterSupport::default(), Outbox::new(&terms()));
        support.meet_voters(at(0), &group_of(vec![voter(2), voter(3)]), &params);
        support.observe(at(0), 7, None);
        support.vouched(at(10), &contact(2).secret, VoterKind::Prompt);
        support.vouched(at(20), &contact(3).secret, VoterKind::Prompt);
        let rng = &mut fastrand::Rng::with_seed(1);
        support.write_list(at(30), &own, &params, &basis, rng, &mut outbox);
        assert_eq!(support.backed(&terms(), basis.address), None);
        support.completed(at(40), only_request(&outbox.take()), &Ok(Answer::Done));
        assert_eq!(support.backed(&terms(), basis.address), Some(at(10)));
        let moved = Some(contact(9).address);
        assert_eq!(support.backed(&terms(), moved), None);
    }
}
