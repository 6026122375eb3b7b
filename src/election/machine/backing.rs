//! Pure: the hosts that vouch for this one while it leads, and the list of them beside the lock.
//! [`voters`](crate::election::voters) has the argument.

mod quick;

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use super::{CALL_TIMEOUT, Core, Options};
use crate::election::call::{Answer, Call, Change, Failure, OpId, Pending};
use crate::election::candidate::{Candidate, Contact, Secret};
use crate::election::lock::LockState;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{Backing as Shown, Caution, Doing, Feature, Unbacked};
use crate::election::time::Timestamp;
use crate::election::voters::{Host, ListNumber, VoterKind, Voters};

/// How long a host may be silent before it is taken off the list. A daemon that is restarted
/// answers again before that.
const SILENT_FOR: Duration = Duration::from_secs(2);

/// How many heartbeats a host must have missed that another one has answered, before a handover avoids it. The
/// voters of a crowd answer only some, so there it is a time.
const MISSED_BEATS: u32 = 4;
const MISSED_IN_CROWD: Duration = Duration::from_secs(1);

/// A host that is still a candidate after so long a silence is alive: only its datagrams are lost.
const PRESUMED_DEAD_FOR: Duration = Duration::from_secs(30);

/// The shortest time between two changes of the list.
const LIST_PACE: Duration = Duration::from_secs(1);

/// How much longer both times are in a crowd, whose voters answer more rarely.
const CROWD_FACTOR: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Backing {
    /// The other hosts of the group that can vouch.
    known: Vec<KnownHost>,
    /// The lists that may be in force: one that a proof has shown, and those that were sent since.
    lists: Vec<SentList>,
    /// The number of the list that the last proof has shown to be in force.
    in_force: Option<ListNumber>,
    /// The index of the lock at the last proof. A new list is written only over that.
    lock_index: Option<u64>,
    /// The request that writes a list.
    writing: Option<Pending>,
    /// Whether the first list has just been written, and counts as soon as a proof shows it.
    wants_proof: bool,
    /// When the list may be changed next.
    change_at: Timestamp,
    /// Whether a list with a short lock-delay may be in force, or is about to be sent.
    is_quick: bool,
    /// Since when the lease could have been short, if the leader waits for a calm time.
    calm_since: Option<Timestamp>,
    /// Whether the last tenure has ended because a short lease ran out.
    has_lapsed: bool,
    /// Until when the lease stays long, because a short one has cost a healthy leader its address.
    wary_until: Timestamp,
    /// Why the lease is to be long even if the voters and the store allow a short one.
    caution: Option<Caution>,
    /// Whether the last proof came late, and the last two of them.
    late: [bool; 2],
}

#[derive(Debug)]
struct KnownHost {
    host: Host,
    contact: Contact,
    /// When the newest question was sent that this host has answered.
    answered: Option<Timestamp>,
    /// What it said when it last vouched. Before that, nothing is expected of it.
    voter: VoterKind,
}

impl KnownHost {
    /// Returns whether the store's own leader runs elsewhere, as far as this host has said.
    fn is_apart(&self) -> bool {
        self.voter != VoterKind::BesideStoreLeader
    }
}

/// A list that was sent to the store. Without a number, the request takes the guard off.
#[derive(Debug)]
struct SentList {
    number: Option<ListNumber>,
    others: Vec<Host>,
    /// Their trigger values, which the status shows after each heartbeat.
    names: Arc<[String]>,
    /// How long a voter waits before it takes the lock.
    lock_delay: Duration,
    /// The index of the lock that the request checks.
    index: u64,
}

impl SentList {
    fn has_exactly(&self, voters: &[&KnownHost]) -> bool {
        let is_listed = |voter: &&KnownHost| self.others.contains(&voter.host);
        self.others.len() == voters.len() && voters.iter().all(is_listed)
    }
}

impl Backing {
    fn known(&self, host: &Host) -> Option<&KnownHost> {
        self.known.iter().find(|known| known.host == *host)
    }

    /// Returns whether the store's own leader runs on the host with this trigger value, as far as that
    /// host has said.
    pub(super) fn is_beside_store_leader(&self, value: &str) -> bool {
        let mut known = self.known.iter();
        known.any(|known| known.host.value == value && !known.is_apart())
    }

    /// Records that a proof has shown the lock as ours. Requests that check an older index are void.
    fn observe(&mut self, index: u64, number: Option<ListNumber>) {
        self.lists
            .retain(|list| list.index == index || number.is_some() && list.number == number);
        self.in_force = number;
        self.lock_index = Some(index);
    }

    /// Returns whether a proof is wanted, and resets that.
    pub(super) fn wants_proof(&mut self) -> bool {
        std::mem::take(&mut self.wants_proof)
    }

    pub(super) fn contacts(&self) -> impl Iterator<Item = Contact> {
        self.known.iter().map(|known| known.contact)
    }

    /// Returns whether this leader has written the list with this number.
    fn wrote(&self, number: Option<ListNumber>) -> bool {
        number.is_some() && self.lists.iter().any(|list| list.number == number)
    }
}

impl Options {
    const fn crowd_factor(&self) -> u32 {
        if self.in_crowd { CROWD_FACTOR } else { 1 }
    }
}

impl Core {
    /// Returns whether the host with this trigger value has vouched after `since`, and then stopped while another
    /// one went on. It is probably dead, which the store notices only seconds later.
    pub(super) fn has_fallen_silent(&self, value: &str, since: Option<Timestamp>) -> bool {
        let (known, options) = (&self.backing.known, &self.params.options);
        let missed = options.peer_interval.unwrap_or_default() * MISSED_BEATS;
        let missed = match options.in_crowd {
            true => missed.max(MISSED_IN_CROWD),
            false => missed,
        };
        let newest = known.iter().filter_map(|known| known.answered).max();
        let own = known.iter().filter(|known| known.host.value == value);
        let last = own.filter_map(|known| known.answered).max();
        let silence = newest.zip(last).map(|(newest, last)| newest.since(last));
        last >= since && silence.is_some_and(|it| missed < it && it < PRESUMED_DEAD_FOR)
    }

    /// Updates how the other hosts are reached, after the candidates have been read. A host that is
    /// no candidate any more is remembered for as long as it answers.
    pub(super) fn meet_voters(&mut self, now: Timestamp, own: &SessionId) {
        let value = &self.params.value;
        let others = self.group.other_voters(own);
        let others = others.filter(|other| other.value != *value);
        let backing = &mut self.backing;
        for other in others {
            let (Some(machine), Some(contact)) = (other.machine, other.contact) else {
                continue;
            };
            let value = other.value.clone();
            let host = Host {
                value,
                machine,
                address: None,
            };
            match backing.known.iter_mut().find(|known| known.host == host) {
                Some(known) => known.contact = contact,
                None => backing.known.push(KnownHost {
                    host,
                    contact,
                    answered: None,
                    voter: VoterKind::Seldom,
                }),
            }
        }
        let silent_for = SILENT_FOR * self.params.options.crowd_factor();
        let group = &self.group;
        let lists = &backing.lists;
        backing.known.retain(|known| {
            let Host { value, machine, .. } = &known.host;
            let is_its =
                |other: &Candidate| other.value == *value && other.machine == Some(*machine);
            let listed = lists.iter().any(|list| list.others.contains(&known.host));
            let answers = known.answered.is_some_and(|at| now < at + silent_for);
            listed || answers || group.other_voters(own).any(is_its)
        });
    }

    /// Records that the host with this secret has answered a question that was sent at `asked_at`.
    pub(super) fn vouched(&mut self, asked_at: Timestamp, by: &Secret, voter: VoterKind) {
        let mut known = self.backing.known.iter_mut();
        if let Some(known) = known.find(|known| known.contact.secret == *by) {
            known.answered = known.answered.max(Some(asked_at));
            known.voter = voter;
        }
    }

    /// Returns when the oldest question was sent that the voters have answered, if all of them have:
    /// those on the list that is in force, and those on every list that may be.
    pub(super) fn backed(&self) -> Option<Timestamp> {
        let backing = &self.backing;
        let terms = &self.params.terms;
        let in_force = backing.in_force?;
        if !backing.wrote(Some(in_force)) {
            // The process before this one wrote it. Another list of that process may still be on its
            // way to the store, so none counts before this process has written one.
            return None;
        }
        let each = terms.keeps(Rule::EveryListCounts);
        let lists = backing
            .lists
            .iter()
            .filter(|list| each || list.number == Some(in_force));
        if lists.clone().any(|list| list.number.is_none()) {
            return None;
        }
        let voters = lists.flat_map(|list| &list.others);
        let answers = voters.map(|host| backing.known(host)?.answered);
        match terms.keeps(Rule::EveryVoterVouches) {
            true => answers.min().flatten(),
            false => answers.max().flatten(),
        }
    }

    /// Records that a proof has shown the lock as ours.
    pub(super) fn observe_lock(&mut self, index: u64, list: Option<ListNumber>) {
        self.backing.observe(index, list);
    }

    /// Records that this host has just got the lock. Which list is in force is known after the next
    /// proof. If the lock is guarded, the process before this one has written that list, and its
    /// lock-delay may be short.
    pub(super) fn forget_list(&mut self, is_guarded: bool) {
        self.backing.in_force = None;
        self.backing.is_quick = is_guarded;
        self.backing.calm_since = None;
        self.forget_lock_index();
    }

    /// Records that this host has taken its lock again, beside the same list as before.
    pub(super) fn forget_lock_index(&mut self) {
        self.backing.lock_index = None;
    }

    /// Returns whether the lock is free, and nobody has had it since this host led: it says our
    /// trigger value, and is guarded by a list of ours.
    pub(super) fn is_left_to_us(&mut self, state: &LockState) -> bool {
        let LockState::Abandoned { index, value, list } = state else {
            return false;
        };
        let ours = *value == self.params.value && self.backing.wrote(*list);
        if ours {
            self.backing.observe(*index, *list);
        }
        ours
    }

    /// Returns the hosts that should vouch for this leader, or why none can. The host of the store's
    /// own leader is left out if another one answers: if that host is lost, the store is silent until
    /// it has another leader.
    fn wanted_voters(&self, now: Timestamp, own: &SessionId) -> Result<Vec<&KnownHost>, Unbacked> {
        if self.params.options.machine.is_none() {
            return Err(Unbacked::Off);
        }
        if !self.has(Feature::Voters) || !self.has_candidates() {
            return Err(Unbacked::NotAllowed);
        }
        let value = &self.params.value;
        let others = self.group.others(own);
        let mut mute = others.filter(|other| other.machine.is_none() || other.contact.is_none());
        if let Some(other) = mute.find(|other| other.value != *value) {
            return Err(Unbacked::CannotVouch(other.value.clone()));
        }
        let silent_for = SILENT_FOR * self.params.options.crowd_factor();
        let answering = |known: &&KnownHost| known.answered.is_some_and(|at| now < at + silent_for);
        let mut voters: Vec<&KnownHost> = self.backing.known.iter().collect();
        voters.retain(answering);
        if voters.iter().any(|voter| voter.is_apart()) {
            voters.retain(|voter| voter.is_apart());
        }
        match voters.is_empty() {
            true => Err(Unbacked::NobodyAnswers),
            false => Ok(voters),
        }
    }

    /// Returns who keeps this leader leading if the store is silent. `needed` says whether it has been
    /// silent for so long that the leader stands on their word now.
    pub(super) fn shown_backing(&self, now: Timestamp, own: &SessionId, needed: bool) -> Shown {
        let backing = &self.backing;
        let lists = &mut backing.lists.iter();
        let list = lists.find(|list| list.number.is_some() && list.number == backing.in_force);
        match (list, self.wanted_voters(now, own)) {
            (Some(list), Ok(_)) => Shown::Voters {
                hosts: Arc::clone(&list.names),
                needed,
            },
            (_, Err(why)) => Shown::Nobody(why),
            (None, Ok(_)) => Shown::Nobody(Unbacked::NotYet),
        }
    }

    /// Writes another list if that is due. `answers` says whether the store has answered lately.
    pub(super) fn write_voters(&mut self, now: Timestamp, own: &SessionId, answers: bool) {
        let Some(index) = self.backing.lock_index else {
            return;
        };
        if !answers || self.backing.writing.is_some() || now < self.backing.change_at {
            return;
        }
        let wanted = self.wanted_voters(now, own).unwrap_or_default();
        let usual = self.params.terms;
        let is_known = self.vip_is_fenced(&usual.quick()) || !usual.keeps(Rule::LeaseFollowsList);
        let is_wanted = self.backing.is_quick && self.backing.caution.is_none();
        let is_quick = is_wanted && is_known && self.can_be_quick(now, own);
        let terms = if is_quick { usual.quick() } else { usual };
        let lock_delay = terms.lock_delay();
        let in_force = self.backing.in_force;
        let is_as_wanted =
            |list: &SentList| list.has_exactly(&wanted) && list.lock_delay == lock_delay;
        // A list that was lost on its way counts until the lock changes, so it is written over as well.
        let is_right = match self.backing.wrote(in_force) {
            true => self.backing.lists.iter().all(is_as_wanted),
            false => in_force.is_none() && wanted.is_empty(),
        };
        if is_right {
            return;
        }
        let mut others: Vec<Host> = wanted.iter().map(|voter| voter.host.clone()).collect();
        others.sort();
        let number = NonZero::new(self.rng.u32(1..)).filter(|_| !others.is_empty());
        let number = number.map(ListNumber);
        let host = |machine| Host {
            value: self.params.value.clone(),
            machine,
            address: None,
        };
        let leader = self.params.options.machine.map(host);
        let voters = number.map(|number| Voters {
            number,
            lock_delay,
            unlisted_wait: usual.unlisted_wait(),
            hosts: leader.into_iter().chain(others.iter().cloned()).collect(),
        });
        // From now on, this list may be in force.
        self.backing.lists.push(SentList {
            number,
            names: others.iter().map(|host| host.value.clone()).collect(),
            others,
            lock_delay,
            index,
        });
        let change = Change::SetVoters {
            session: own.clone(),
            index,
            voters,
        };
        let pending = self.call(now, CALL_TIMEOUT, Call::Change(change));
        self.backing.writing = Some(pending);
        self.backing.change_at = now + LIST_PACE * self.params.options.crowd_factor();
    }

    /// Handles an answer. Returns whether `op` is the id of the request that writes the list.
    pub(super) fn voters_written(&mut self, op: OpId, result: &Result<Answer, Failure>) -> bool {
        let writing = &mut self.backing.writing;
        if writing.take_if(|pending| pending.op == op).is_none() {
            return false;
        }
        self.note(Doing::Locking, result);
        // A command ends when it sees the list, and the operator may stop the store then.
        self.backing.wants_proof = result.is_ok() && self.backing.in_force.is_none();
        // A list that was refused still counts until the next proof. The request may have been sent
        // twice, through two endpoints, and refused only because it had been carried out already.
        if let Err(failure) = result
            && failure.is_final()
        {
            self.disable_feature(Feature::Voters, failure);
        }
        true
    }
}
