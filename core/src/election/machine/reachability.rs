//! Pure: whether the address of a leader answers the other hosts, and what the leader does if not.
//!
//! Every standby asks for itself, and tells the leader what it finds. If an operator wants that, a leader
//! whose address answers none of them hands the lock over.
//!
//! It does so **once**. The lock goes to a host that has got no answer itself. So that host knows that the
//! address has moved because of this, and keeps it, until the address has answered for a while. Nothing
//! has to be remembered for that in the store. Neither does such a leader give way to a better candidate,
//! which may be the host that nobody reached.
//!
//! Whatever is said here is only a reason for a handover, or to stop vouching. It never prolongs a lease.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{DeadlineReason, Machine, MachineContext};
use crate::election::candidate::Contact;
use crate::election::note::PreviousSession;
use crate::election::peer::{Datagram, Message, Reachability};
use crate::election::session::SessionId;
use crate::election::status::{Holder, Unanswered};
use crate::election::time::Timestamp;

/// How often a standby repeats what it has found.
pub(super) const REPEAT: Duration = Duration::from_secs(5);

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

#[derive(Debug)]
pub(super) struct AddressReachability {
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
    pub(super) fn after(previous: &PreviousSession) -> Self {
        Self {
            found: None,
            is_missed: false,
            is_miss_confirmed: false,
            tell_at: Timestamp::ZERO,
            told: BTreeMap::new(),
            told_since: Timestamp::ZERO,
            answers_since: None,
            came_unanswered: false,
            may_give_up: !matches!(previous, PreviousSession::Adoptable { .. }),
        }
    }

    /// Returns since when none of the standbys has got an answer, if that is so.
    fn silent_since(&self) -> Option<Timestamp> {
        let silences = self.told.values().map(|told| told.silent_since);
        silences.collect::<Option<Vec<_>>>()?.into_iter().max()
    }
}

impl Machine {
    /// Records for the next finding whether the leader's address has missed its last question while another machine
    /// answers. That is too little for an alarm, and enough to have the leader look at its own port. Beside a finding
    /// of silence, it shows that this port is dead.
    pub const fn set_address_missed(&mut self, is_missed: bool) {
        self.core.reachability.is_missed = is_missed;
        self.core.reachability.is_miss_confirmed &= is_missed;
    }

    /// Returns how many standbys ask for the address before this host, and how many the group has.
    pub fn rank_among_standbys(&self, leader: Option<&Holder>) -> (u32, u32) {
        let own = self.core.params.value.as_str();
        let (mut rank, mut standbys) = (0, 0);
        for other in self.core.group.host_values().filter(|host| *host != own) {
            // The leader is counted in this host's place.
            standbys += 1;
            rank += u32::from(other < own && leader.is_some_and(|leader| leader.value != other));
        }
        (rank, standbys)
    }
}

impl MachineContext {
    /// Records whether the address of `leader` answers this host.
    pub(super) fn record_reachability(
        &mut self,
        now: Timestamp,
        leader: SessionId,
        found: Option<Reachability>,
    ) {
        let last = self.reachability.found.as_ref();
        self.reachability.is_miss_confirmed &= last.is_some_and(|(of, _)| *of == leader);
        self.reachability.found = found.map(|found| (leader, found));
        self.reachability.tell_at = now;
    }

    /// Tells the leader whether its address answers this standby, if that is due.
    pub(super) fn tell_reachability(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        leader: Option<&Holder>,
    ) {
        let to_tell = leader.zip(self.reachability_to_tell(leader));
        let Some((leader, (contact, found))) = to_tell else {
            return;
        };
        if now < self.reachability.tell_at {
            return;
        }
        self.reachability.tell_at = now + REPEAT;
        let silence = match found {
            Reachability::Answers => Duration::ZERO,
            Reachability::SilentSince(since) => now.since(since).max(Duration::from_millis(1)),
        };
        let datagram = Datagram {
            from: own.clone(),
            leader: leader.session.clone(),
            sequence: now.sequence(),
            message: Message::Asked {
                group: self.params.group,
                silence,
            },
        };
        if self.reachability.is_missed && found == Reachability::Answers {
            self.outbox.send(
                contact,
                Datagram {
                    message: Message::Question,
                    ..datagram.clone()
                },
            );
        }
        self.outbox.send(contact, datagram);
    }

    pub(super) fn reachability_deadline(
        &self,
        leader: Option<&Holder>,
    ) -> Option<(Timestamp, DeadlineReason)> {
        self.reachability_to_tell(leader)?;
        Some((self.reachability.tell_at, DeadlineReason::Reachability))
    }

    /// Returns what this host has found out about the address of `leader`, and how to reach that host.
    fn reachability_to_tell(&self, leader: Option<&Holder>) -> Option<(Contact, Reachability)> {
        let leader = leader?;
        let (of, found) = self.reachability.found.as_ref()?;
        let candidate = self.group.by_session(&leader.session)?;
        (leader.session == *of).then_some((candidate.contact?, *found))
    }

    /// Records what a standby tells this leader.
    pub(super) fn record_told(&mut self, now: Timestamp, said: Datagram, silence: Duration) {
        let asker = self.group.by_session(&said.from);
        if asker.is_some_and(|asker| self.has_other_addresses(asker)) {
            // It has asked for another address.
            return;
        }
        let reachability = &mut self.reachability;
        let last = reachability.told.get(&said.from);
        if last.is_some_and(|last| said.sequence <= last.sequence)
            || last.is_none() && reachability.told.len() >= MAX_STANDBYS
        {
            return;
        }
        if reachability.told.is_empty() {
            reachability.told_since = now;
        }
        let told = Told {
            at: now,
            sequence: said.sequence,
            silent_since: (!silence.is_zero()).then(|| now.before(silence)),
        };
        reachability.told.insert(said.from, told);
        let mut all = reachability.told.values();
        reachability.answers_since = match all.all(|told| told.silent_since.is_none()) {
            true => reachability.answers_since.or(Some(now)),
            false => None,
        };
    }

    /// Forgets what standbys have said that have been silent themselves since.
    pub(super) fn forget_old_answers(&mut self, now: Timestamp) {
        let reachability = &mut self.reachability;
        reachability
            .told
            .retain(|_, told| now < told.at + ANSWER_LIFETIME);
        let answers_since = reachability.answers_since;
        reachability.may_give_up |= answers_since.is_some_and(|since| now >= since + SETTLED);
    }

    /// Begins to count the answers of this host's own address.
    pub(super) fn begin_to_be_reached(&mut self) {
        let reachability = &mut self.reachability;
        reachability.told.clear();
        reachability.answers_since = None;
        // Without a new finding, this host may lead again after a moment, and nothing has changed.
        if let Some((_, found)) = reachability.found.take() {
            reachability.came_unanswered = core::mem::take(&mut reachability.is_miss_confirmed)
                || found != Reachability::Answers;
            reachability.may_give_up = !reachability.came_unanswered;
        }
    }

    /// Returns the host that should have the address, because it answers nobody here. That host must know
    /// this, so that it does not do the same.
    pub(super) fn reached_elsewhere(&self, now: Timestamp, own: &SessionId) -> Option<String> {
        let reachability = &self.reachability;
        let may = self.params.options.gives_up_unanswered && reachability.may_give_up;
        let silent_since = reachability.silent_since().filter(|_| may)?;
        if now < silent_since + GIVES_UP_AFTER || now < reachability.told_since + HEARING {
            return None;
        }
        let knows = |session: &SessionId| reachability.told.contains_key(session);
        let best = self.successor(own, None)?;
        if knows(&best.session) {
            return Some(best.value);
        }
        let mut others = self.group.others(own).filter(|one| knows(&one.session));
        let next = others.find_map(|one| self.successor(own, Some(&one.value)))?;
        Some(next.value)
    }

    /// Returns whether a standby has just said that this leader's address answers it; `Some(false)` if all say that
    /// it does not.
    pub(super) fn is_told_reached(&self, now: Timestamp) -> Option<bool> {
        let mut told = self.reachability.told.values();
        match told.any(|told| told.silent_since.is_none() && now < told.at + HEARING) {
            true => Some(true),
            false => self.reachability.silent_since().map(|_| false),
        }
    }

    /// Returns whether the address did not answer before this host led.
    pub(super) const fn came_unanswered(&self) -> bool {
        self.reachability.came_unanswered
    }

    /// Returns how many standbys get no answer from this leader's address, if any does not.
    pub(super) fn unanswered(&self) -> Option<Unanswered> {
        let told = &self.reachability.told;
        let silent = told.values().filter(|told| told.silent_since.is_some());
        let (silent, asking) = (silent.count(), told.len());
        (silent > 0).then_some(Unanswered { silent, asking })
    }

    pub(super) const fn confirm_miss(&mut self) {
        self.reachability.is_miss_confirmed = self.reachability.is_missed;
    }

    /// Returns whether this standby has had no answer to its last question for the address of `leader`.
    pub(super) fn misses_address(&self, leader: &Holder) -> bool {
        self.address_answers(Some(leader))
            .is_some_and(|answers| !answers || self.reachability.is_missed)
    }

    /// Returns whether the address of `leader` stays silent although it has answered before, and another machine answers.
    pub(super) fn finds_port_dead(&self, leader: &SessionId) -> bool {
        let found = &self.reachability.found;
        self.reachability.is_missed
            && matches!(found, Some((of, Reachability::SilentSince(_))) if of == leader)
    }

    /// Returns whether the address of `leader` answers this standby, if it knows that. While it looks again
    /// who leads, the last finding stays.
    pub(super) fn address_answers(&self, leader: Option<&Holder>) -> Option<bool> {
        let (of, found) = self.reachability.found.as_ref()?;
        let is_it = leader.is_none_or(|leader| leader.session == *of);
        is_it.then_some(*found == Reachability::Answers)
    }
}
