//! Pure: whether the VIP of a leader answers the other hosts, and what the leader does if not.
//!
//! Every standby asks for itself, and tells the leader what it finds. If an operator wants that, a leader
//! whose address answers none of them hands the lock over.
//!
//! It does so **once**. The lock goes to a host that has got no answer itself. So that host knows that the
//! address has moved because of this, and keeps it, until the address has answered for a while. Nothing
//! has to be remembered for that in the store. Neither does such a leader give way to a better candidate,
//! which may be the host that nobody reached.
//!
//! Invariant: a finding only causes a handover, or ends vouching. It never extends a lease.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use crate::election::candidate::Contact;
use crate::election::machine::DeadlineReason;
use crate::election::machine::outbox::Outbox;
use crate::election::machine::store_state::group::Group;
use crate::election::note::PreviousSession;
use crate::election::peer::{Datagram, GroupId, Message, Reachability};
use crate::election::session::SessionId;
use crate::election::status::{Holder, Unanswered};
use crate::election::time::Timestamp;

/// How often a standby repeats what it has found.
pub(crate) const REPEAT: Duration = Duration::from_secs(5);

/// How long that counts. Two datagrams may be lost.
const ANSWER_LIFETIME: Duration = Duration::from_secs(12);

/// For how long the address must have answered no standby before the leader gives it up.
const GIVES_UP_AFTER: Duration = Duration::from_secs(8);

/// For how long it must have answered all standbys before it may move again for this reason.
const SETTLED: Duration = Duration::from_secs(10 * 60);

/// How long a leader listens before it decides. By then, every standby that asks has had its say: they
/// ask for an address one right after the other.
const HEARING: Duration = Duration::from_secs(6);

/// From how many standbys answers are kept.
const MAX_STANDBYS: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct AddressReachability {
    /// What this standby has last found, and the leader whose address that is about.
    found: Option<(SessionId, Reachability)>,
    /// Whether that address, which has answered before, has missed its last question while another machine answers.
    is_missed: bool,
    /// Whether its leader has found itself cut off meanwhile. A leader that dies misses a question, too.
    is_miss_confirmed: bool,
    /// When to tell that leader.
    tell_at: Timestamp,
    /// What the standbys have told this leader, by their sessions.
    told: BTreeMap<SessionId, Told>,
    /// Since when at least one has had its say.
    told_since: Timestamp,
    /// Since when all of them have got answers.
    answers_since: Option<Timestamp>,
    /// Whether the address did not answer before this host led.
    came_unanswered: bool,
    /// Whether this leader may give the address up because it answers nobody.
    may_give_up: bool,
}

#[derive(Clone, Copy, Debug)]
struct Told {
    at: Timestamp,
    sequence: u64,
    silent_since: Option<Timestamp>,
}

impl AddressReachability {
    /// Returns what is known at the start. A leader that goes on with the session of the previous process
    /// does not know why that process led.
    pub(crate) fn after(previous: &PreviousSession) -> Self {
        Self {
            may_give_up: !matches!(previous, PreviousSession::Adoptable { .. }),
            ..Self::default()
        }
    }

    /// Returns since when none of the standbys has got an answer, if that is so.
    fn silent_since(&self) -> Option<Timestamp> {
        let silences = self.told.values().map(|told| told.silent_since);
        silences.collect::<Option<Vec<_>>>()?.into_iter().max()
    }

    /// Records whether the address of `leader` answers this host.
    pub(crate) fn record_finding(
        &mut self,
        now: Timestamp,
        leader: SessionId,
        found: Option<Reachability>,
        is_missed: bool,
    ) {
        self.is_missed = is_missed;
        let last = self.found.as_ref();
        self.is_miss_confirmed &= is_missed && last.is_some_and(|(of, _)| *of == leader);
        self.found = found.map(|found| (leader, found));
        self.tell_at = now;
    }

    /// Tells the leader whether its address answers this standby, if that is due.
    pub(crate) fn tell_leader(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        leader: Option<&Holder>,
        group: &Group,
        group_id: GroupId,
        outbox: &mut Outbox,
    ) {
        let to_tell = leader.zip(self.finding_to_tell(leader, group));
        let Some((leader, (contact, found))) = to_tell.filter(|_| now >= self.tell_at) else {
            return;
        };
        self.tell_at = now + REPEAT;
        let silence = match found {
            Reachability::Answers => Duration::ZERO,
            Reachability::SilentSince(since) => now.since(since).max(Duration::from_millis(1)),
        };
        let mut send =
            |message| outbox.send(contact, Datagram::new(now, own, &leader.session, message));
        if self.is_missed && found == Reachability::Answers {
            send(Message::Question);
        }
        let group = group_id;
        send(Message::Asked { group, silence });
    }

    pub(crate) fn deadline(
        &self,
        leader: Option<&Holder>,
        group: &Group,
    ) -> Option<(Timestamp, DeadlineReason)> {
        self.finding_to_tell(leader, group)?;
        Some((self.tell_at, DeadlineReason::Reachability))
    }

    /// Returns what this host has found out about the address of `leader`, and how to reach that host.
    fn finding_to_tell(
        &self,
        leader: Option<&Holder>,
        group: &Group,
    ) -> Option<(Contact, Reachability)> {
        let leader = leader?;
        let (of, found) = self.found.as_ref()?;
        let candidate = group.by_session(&leader.session)?;
        (leader.session == *of).then_some((candidate.contact?, *found))
    }

    /// Records what a standby tells this leader.
    pub(crate) fn record_told(&mut self, now: Timestamp, said: Datagram, silence: Duration) {
        let last = self.told.get(&said.from);
        if last.is_some_and(|last| said.sequence <= last.sequence)
            || last.is_none() && self.told.len() >= MAX_STANDBYS
        {
            return;
        }
        if self.told.is_empty() {
            self.told_since = now;
        }
        let told = Told {
            at: now,
            sequence: said.sequence,
            silent_since: (!silence.is_zero()).then(|| now.before(silence)),
        };
        self.told.insert(said.from, told);
        let mut all = self.told.values();
        self.answers_since = match all.all(|told| told.silent_since.is_none()) {
            true => self.answers_since.or(Some(now)),
            false => None,
        };
    }

    /// Forgets what standbys have said that have been silent themselves since.
    pub(crate) fn forget_old_answers(&mut self, now: Timestamp) {
        self.told.retain(|_, told| now < told.at + ANSWER_LIFETIME);
        let answers_since = self.answers_since;
        self.may_give_up |= answers_since.is_some_and(|since| now >= since + SETTLED);
    }

    /// Begins to count the answers of this host's own address.
    pub(crate) fn begin_tenure(&mut self) {
        self.told.clear();
        self.answers_since = None;
        // Without a new finding, this host may lead again after a moment, and nothing has changed.
        if let Some((_, found)) = self.found.take() {
            self.came_unanswered =
                core::mem::take(&mut self.is_miss_confirmed) || found != Reachability::Answers;
            self.may_give_up = !self.came_unanswered;
        }
    }

    /// Returns whether a standby has just said that this leader's address answers it; `Some(false)` if all say that
    /// it does not.
    pub(crate) fn is_told_reached(&self, now: Timestamp) -> Option<bool> {
        let mut told = self.told.values();
        match told.any(|told| told.silent_since.is_none() && now < told.at + HEARING) {
            true => Some(true),
            false => self.silent_since().map(|_| false),
        }
    }

    /// Returns whether the address did not answer before this host led.
    pub(crate) const fn came_unanswered(&self) -> bool {
        self.came_unanswered
    }

    /// Returns how many standbys get no answer from this leader's address, if any does not.
    pub(crate) fn unanswered(&self) -> Option<Unanswered> {
        let told = &self.told;
        let silent = told.values().filter(|told| told.silent_since.is_some());
        let (silent, asking) = (silent.count(), told.len());
        (silent > 0).then_some(Unanswered { silent, asking })
    }

    pub(crate) const fn confirm_miss(&mut self) {
        self.is_miss_confirmed = self.is_missed;
    }

    /// Returns whether this standby has had no answer to its last question for the address of `leader`.
    pub(crate) fn misses_address(&self, leader: &Holder) -> bool {
        self.address_answers(Some(leader))
            .is_some_and(|answers| !answers || self.is_missed)
    }

    /// Returns whether the address of `leader` stays silent although it has answered before, and another machine answers.
    pub(crate) fn finds_port_dead(&self, leader: &SessionId) -> bool {
        let found = &self.found;
        self.is_missed && matches!(found, Some((of, Reachability::SilentSince(_))) if of == leader)
    }

    /// Returns whether the address of `leader` answers this standby, if it knows that. While it looks again
    /// who leads, the last finding stays.
    pub(crate) fn address_answers(&self, leader: Option<&Holder>) -> Option<bool> {
        let (of, found) = self.found.as_ref()?;
        let is_it = leader.is_none_or(|leader| leader.session == *of);
        is_it.then_some(*found == Reachability::Answers)
    }

    /// Returns whether this leader's VIP has answered no standby for so long that it may move.
    pub(crate) fn should_give_up(&self, now: Timestamp) -> bool {
        let is_long = |since| now >= since + GIVES_UP_AFTER && now >= self.told_since + HEARING;
        self.may_give_up && self.silent_since().is_some_and(is_long)
    }

    pub(crate) fn was_told_by(&self, standby: &SessionId) -> bool {
        self.told.contains_key(standby)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    fn told_silent(mut reachability: AddressReachability) -> AddressReachability {
        let (from, leader) = (voter(2).session, SessionId::new("ours"));
        let said = Datagram {
            from,
            leader,
            sequence: 1,
            message: Message::Question,
        };
        reachability.begin_tenure();
        reachability.record_told(at(0), said, Duration::from_secs(1));
        reachability
    }

    #[test]
    fn leader_gives_up_vip_that_answers_no_standby() {
        let leader = told_silent(AddressReachability::after(&PreviousSession::Nothing));
        assert!(!leader.should_give_up(at(6999)));
        assert!(leader.should_give_up(at(7000)));
    }

    #[test]
    fn vip_that_was_silent_at_previous_leader_stays() {
        let mut standby = AddressReachability::after(&PreviousSession::Nothing);
        standby.record_finding(
            at(0),
            voter(3).session,
            Some(Reachability::SilentSince(at(0))),
            false,
        );
        assert!(!told_silent(standby).should_give_up(at(7000)));
    }
}
