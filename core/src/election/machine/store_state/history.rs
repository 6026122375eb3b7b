//! Pure: remembers the states of the trigger key, and detects a store that has gone back in time.
//!
//! A store that was restored from a snapshot shows the key as it once was. A host that has got the
//! lock since then goes on acting until its lease ends, as after any other loss. So nothing that
//! such a store shows is acted on before a lock-delay is over: neither that the last leader
//! released the lock after its address was off, nor that the lock is ours. The list of voters that it
//! shows may be an old one, too. A leader may go on for much longer if its own list has not this host
//! on it, so a host that was on an older list only waits for as long as one that is on none.
//!
//! A store that has lost everything counts from zero. What it writes from then on has lower indexes
//! than were seen before, but belongs to a key that was created anew.
//!
//! Invariant: after a restore, [`History::forgotten_until`] is no earlier than the end of the lease
//! of any leader that this host has seen, unless a later state of the key ends the wait.

use alloc::collections::VecDeque;
use alloc::string::String;
use core::time::Duration;

use super::group::Group;
use crate::election::candidate::GroupRead;
use crate::election::lease::{LeaseTerms, MAX_LOCK_DELAY};
use crate::election::lock::{COUNTS_AGAIN, FORCED, LockRead, LockState, VACANT};
use crate::election::machine::times::WAIT_EXTRA;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

/// A state of the key, by the indexes of when the key was created and when it was last changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    created: u64,
    changed: u64,
}

impl Version {
    /// A key that was deleted. Whatever state it had is an old one if it comes back.
    const GONE: Self = Self {
        created: u64::MAX,
        changed: u64::MAX,
    };

    fn of(read: &LockRead) -> Option<Self> {
        let created = read.created;
        let changed = read.state.index()?;
        Some(Self { created, changed })
    }
}

#[derive(Debug, Default)]
pub(crate) struct History {
    /// The state of the key that counts as the newest, and since when it is known.
    newest: Option<(Version, Timestamp)>,
    /// The highest version that was ever seen of the key, for each time that it was created.
    highest: VecDeque<Version>,
    /// The last states of the key, in a store whose indexes alone do not tell them from later ones.
    states: VecDeque<LockState>,
    /// The state that the store has gone back to, until a leader that it has forgotten is over.
    restored: Option<Restored>,
    /// The list that guarded the lock in that state.
    restored_list: Option<ListNumber>,
    /// The number of the list of voters that guarded the lock in that newest state.
    guarded_by: Option<ListNumber>,
    /// The highest index that a read of the group has had, and the list of voters that it has shown.
    newest_list: (u64, Option<ListNumber>),
    /// The list of voters beside which the last leader was seen to hold the lock.
    held_beside: Option<ListNumber>,
    /// The index of the lock then.
    held_at: u64,
    /// The last lists of voters that named this host.
    voter_on: VecDeque<ListNumber>,
    /// The last sessions of this process.
    sessions: VecDeque<SessionId>,
    /// What the key was in that newest state, if it was a lock.
    lock: Option<SeenLock>,
    /// The session that last held the key after somebody had written over it.
    overwritten: Option<SessionId>,
    /// The index at which another host was last seen to hold the lock.
    led_elsewhere_at: u64,
    /// Whether the key has ever been another lock than the one that a host writes in place of a missing key.
    has_trace: bool,
    /// The host that a switchover has named as the first leader, while the key has shown no other. It may take its tenure back.
    heir: Option<String>,
}

/// What the wait for a forgotten leader depends on, besides the history itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitBasis {
    pub(crate) terms: LeaseTerms,
    /// The longest known lock-delay, with its margin.
    pub(crate) longest_wait: Duration,
    /// Whether a holder was seen whose lock-delay is still unknown.
    pub(crate) lacks_lock_delay: bool,
    /// The index of the voter list in the last read of the group.
    pub(crate) list_index: Option<u64>,
    /// When this host last vouched.
    pub(crate) vouched_at: Option<Timestamp>,
}

/// How a state of the key relates to those seen before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sighting {
    /// The state is known or outdated, and was not recorded.
    Ignored,
    Newer,
    /// The store has gone back in time.
    Restored,
}

/// How many keys, lists and sessions are remembered. A snapshot that is older than that costs some time.
const REMEMBERED: usize = 16;

/// The store shows an older state of the key again.
#[derive(Debug)]
struct Restored {
    /// The highest index of the key that it shows.
    index: u64,
    /// Until when a leader that the store has forgotten may still act.
    until: Timestamp,
    /// When that was noticed.
    since: Timestamp,
    /// Whether that leader had voters, and this host was none of them.
    is_unlisted: bool,
}

/// A lock that this process has seen. Somebody may have written over it since.
#[derive(Debug)]
struct SeenLock {
    holder: Option<SessionId>,
}

pub(crate) fn remember<T: PartialEq>(all: &mut VecDeque<T>, one: T) {
    if !all.contains(&one) {
        all.truncate(REMEMBERED - 1);
        all.push_front(one);
    }
}

impl History {
    /// Records a state of the key. Returns the highest index that was seen of that key.
    fn remember_version(&mut self, shown: Version) -> u64 {
        let known = |seen: &&mut Version| seen.created == shown.created;
        if let Some(seen) = self.highest.iter_mut().find(known) {
            seen.changed = seen.changed.max(shown.changed);
            return seen.changed;
        }
        remember(&mut self.highest, shown);
        shown.changed
    }

    /// Records that the key was missing when the store had counted to `index`.
    fn note_deletion(&mut self, index: u64) {
        let Some((last, known)) = self.newest else {
            return;
        };
        self.newest = Some((Version::GONE, known));
        self.heir.take_if(|_| self.has_trace);
        // Such a store does not tell the next key from this one, except by a higher index.
        if last.created == COUNTS_AGAIN {
            let changed = index;
            self.remember_version(Version { changed, ..last });
        }
    }

    /// Records the list of voters in a read of the group, unless the store has gone back in time.
    pub(crate) fn note_list(&mut self, read: &GroupRead) {
        if read.index >= self.newest_list.0 {
            self.newest_list = (
                read.index,
                read.voters.as_ref().map(|list| list.voters.number),
            );
        }
    }

    /// Returns whether another session holds the key than before, and somebody wrote over it. Consul
    /// may have gone back to that session, which then shows only in who holds the key.
    fn is_brought_back(&self, state: &LockState) -> bool {
        let before = self.lock.as_ref().and_then(|lock| lock.holder.as_ref());
        let is_other = |by| before.is_some_and(|before| before != by);
        matches!(state, LockState::Held { by, is_marked: false, .. } if is_other(by))
    }

    fn note_trace(&mut self, state: &LockState) {
        match state {
            LockState::Abandoned {
                value, list: None, ..
            } if value == VACANT => self.has_trace &= self.heir.is_none(),
            LockState::Held { value, .. } | LockState::Abandoned { value, .. } => {
                self.has_trace = true;
                self.heir.take_if(|heir| heir != value && value != VACANT);
            }
            LockState::Released { .. } => (self.has_trace, self.heir) = (true, None),
            LockState::Missing | LockState::NotALock { .. } => {}
        }
    }

    /// Records what the newest state of the key says.
    fn note(&mut self, read: &LockRead) {
        let state = &read.state;
        if read.created == COUNTS_AGAIN {
            remember(&mut self.states, state.clone());
        }
        self.note_trace(state);
        if let LockState::Held { by, index, .. } = state
            && !self.sessions.contains(by)
        {
            self.led_elsewhere_at = *index;
        }
        match state {
            // A plain write takes the mark off, and with it the guard. Its holder goes on.
            LockState::Held {
                by,
                is_marked: false,
                ..
            } => {
                self.lock.take_if(|lock| lock.holder.as_ref() != Some(by));
                self.overwritten = Some(by.clone());
            }
            LockState::Held {
                by, list, index, ..
            } => {
                self.held_at = *index;
                self.guarded_by = *list;
                self.held_beside = *list;
                self.lock = Some(SeenLock {
                    holder: Some(by.clone()),
                });
            }
            LockState::Abandoned { list, value, .. } => {
                self.guarded_by = *list;
                // Somebody had written over the lock or deleted it. Its leader may not know the list.
                self.held_beside.take_if(|_| value == VACANT);
                self.lock = Some(SeenLock { holder: None });
            }
            LockState::Released { .. } => {
                self.guarded_by = None;
                self.held_beside = None;
                self.lock = Some(SeenLock { holder: None });
            }
            LockState::Missing | LockState::NotALock { .. } => {}
        }
    }

    /// Records the state of the key, as a watch or a consistent read has shown it.
    pub(crate) fn record_lock_state(
        &mut self,
        now: Timestamp,
        read: &LockRead,
        basis: WaitBasis,
    ) -> Sighting {
        let newest = self.newest.map(|(newest, _)| newest);
        let is_news = |shown: &Version| newest != Some(*shown) && !self.is_old(read);
        let Some(shown) = Version::of(read).filter(is_news) else {
            return Sighting::Ignored;
        };
        let highest = self.remember_version(shown);
        self.newest = Some((shown, now));
        if self.is_brought_back(&read.state) {
            self.wait_for_forgotten_leader(now, highest, basis);
        }
        self.note(read);
        Sighting::Newer
    }

    /// Takes a key that somebody wrote over for a lock if a candidate holds it. A host that started
    /// after that has never seen the mark of the lock. Returns the holder of the lock.
    pub(crate) fn recognise_lock(&mut self, group: &Group) -> Option<SessionId> {
        let holder = self.overwritten.as_ref();
        if self.lock.is_none()
            && let Some(holder) = holder.filter(|by| group.by_session(by).is_some())
        {
            let holder = Some(holder.clone());
            self.lock = Some(SeenLock { holder });
        }
        self.lock.as_ref()?.holder.clone()
    }

    /// Records the switchover target of a key without a leader, and the voter list that names this host.
    pub(crate) fn record_group(&mut self, group: &Group, list_with_us: Option<ListNumber>) {
        if !self.has_trace
            && let Some(request) = group.request()
        {
            self.heir.clone_from(&request.to);
        }
        if let Some(number) = list_with_us {
            remember(&mut self.voter_on, number);
        }
    }

    pub(crate) const fn is_restored(&self) -> bool {
        self.restored.is_some()
    }

    /// Returns whether a restore has brought this voter list back.
    pub(crate) fn is_restored_list(&self, list: ListNumber) -> bool {
        self.restored_list == Some(list)
    }

    /// Returns whether this host has seen the last leader hold the lock beside this list. If not, the
    /// list may come from a snapshot, and say nothing about that leader.
    pub(crate) fn was_held_beside(&self, list: Option<ListNumber>) -> bool {
        list.is_some() && self.held_beside == list
    }

    /// Returns whether the voters may take the lock from this leader, or have done so. The new holder and the end of the list
    /// are seen one after the other, and perhaps while this host's own takeover is not answered yet.
    pub(crate) fn is_for_voters_to_take(&self, leader: &SessionId, group: &Group) -> bool {
        let (lock, held_beside) = (&self.lock, self.held_beside);
        let list = group.voters().map(|read| &read.voters);
        let is_plain = |number| list.is_some_and(|list| list.number == number && !list.is_direct);
        held_beside.is_some_and(|number| !is_plain(number))
            || lock
                .as_ref()
                .is_some_and(|lock| lock.holder.as_ref() != Some(leader))
    }

    /// Returns whether this host has last seen the leader hold the lock beside a list that does not
    /// name this host, and no list was written since.
    pub(crate) fn was_led_without_us(&self, list_index: Option<u64>) -> bool {
        let is_replaced = list_index > Some(self.held_at);
        !is_replaced
            && self
                .held_beside
                .is_some_and(|list| !self.was_voter_on(list))
    }

    fn was_voter_on(&self, list: ListNumber) -> bool {
        self.voter_on.contains(&list)
    }

    pub(crate) const fn has_seen_other_leader(&self) -> bool {
        self.led_elsewhere_at > 0
    }

    /// Returns whether anything shows that the key has had a leader, or an operator has said that it may have one.
    pub(crate) const fn has_trace_of_leader(&self) -> bool {
        self.has_trace
    }

    /// Returns whether a switchover has named the first leader, and no other host has led.
    pub(crate) const fn has_only_heir_led(&self) -> bool {
        self.heir.is_some()
    }

    /// Makes the tenure of that leader final.
    pub(crate) fn forget_heir(&mut self) {
        self.heir = None;
    }

    /// Returns whether the key was a lock before somebody wrote over it.
    pub(crate) fn was_lock(&self, terms: &LeaseTerms) -> bool {
        self.lock.is_some() && terms.keeps(Rule::GuardIsRestored)
    }

    /// Records a consistent read that was sent at `asked_at`. Only such a read can show
    /// that the store has gone back in time.
    pub(crate) fn record_proof(
        &mut self,
        now: Timestamp,
        asked_at: Timestamp,
        read: &LockRead,
        basis: WaitBasis,
    ) -> Sighting {
        let newest = self.newest;
        let was_known = newest.is_some_and(|(_, known)| known <= asked_at);
        if was_known && read.state == LockState::Missing {
            self.note_deletion(read.index);
        }
        // A watch may have overtaken the read, but then the read cannot have the higher index.
        let is_later =
            |shown: &Version| newest.is_some_and(|(newest, _)| shown.changed > newest.changed);
        let older = |shown: &Version| (was_known || is_later(shown)) && self.is_old(read);
        let Some(shown) = Version::of(read).filter(older) else {
            let sighting = self.record_lock_state(now, read, basis);
            if self.is_over(&read.state) {
                self.end_wait_for_forgotten_leader(now, &read.state, basis);
            }
            return sighting;
        };
        if !basis.terms.keeps(Rule::RestoredStateIsWaitedOut) {
            return Sighting::Ignored;
        }
        let mut highest = 0;
        if shown.created == COUNTS_AGAIN {
            // Otherwise each change would pass for another restore, until the store has counted as far again.
            self.highest.clear();
            // A deletion may uncover another state of the snapshot, with a higher index. Nobody has waited for that one.
            highest = read.index;
        }
        let highest = highest.max(self.remember_version(shown));
        self.wait_for_forgotten_leader(now, highest, basis);
        self.newest = Some((shown, now));
        self.led_elsewhere_at = 0;
        self.restored_list = read.state.list();
        self.note(read);
        Sighting::Restored
    }

    /// Returns whether this is another state than the newest one, and no newer than any that was ever
    /// seen. Consul goes on counting after it was restored, so what is written then is newer.
    ///
    /// A key that was not seen before is old if it was created before something that was. If it is
    /// newer, an operator has deleted the last one, and its lock has been waited for since. That
    /// shows in its first state, unless it comes from a snapshot of another Consul.
    pub(crate) fn is_old(&self, read: &LockRead) -> bool {
        let (Some(shown), Some((newest, _))) = (Version::of(read), self.newest) else {
            return false;
        };
        if shown == newest {
            return false;
        }
        // A second restore may lead forward, to what the first one has undone.
        if self.states.contains(&read.state) {
            return true;
        }
        let of_this_key = |seen: &&Version| seen.created == shown.created;
        match self.highest.iter().find(of_this_key) {
            // That key was deleted or replaced, so only a restore brings it back.
            Some(_) if shown.created != newest.created && shown.created != COUNTS_AGAIN => true,
            Some(seen) => shown.changed <= seen.changed,
            None => {
                let is_older = |seen: &Version| shown.created <= seen.changed;
                matches!(read.state, LockState::Released { .. })
                    || self.highest.iter().any(is_older)
            }
        }
    }

    /// Waits for a leader that the store has forgotten.
    fn wait_for_forgotten_leader(&mut self, now: Timestamp, index: u64, basis: WaitBasis) {
        let mut wait = basis.longest_wait;
        if basis.lacks_lock_delay {
            // A holder was seen, and its lock-delay may be any. The restored store does not know it.
            wait = wait.max(MAX_LOCK_DELAY + WAIT_EXTRA);
        }
        // A leader that puts an overwritten key back takes the guard off, and relies on its list until its next proof.
        let (_, unguarded) = core::mem::take(&mut self.newest_list);
        let list = self.guarded_by.or(unguarded);
        // That list may itself come from an earlier restore, which this host has not noticed.
        let is_unlisted = list.is_some_and(|list| !self.was_voter_on(list))
            || self.was_led_without_us(basis.list_index);
        if is_unlisted {
            wait = wait.max(basis.terms.unlisted_wait());
        }
        let until = self.forgotten_until().max(now + wait);
        self.restored = Some(Restored {
            index,
            until,
            since: now,
            is_unlisted: is_unlisted || self.forgotten_unlisted_until() > Some(now),
        });
    }

    /// Ends that wait. Another host may have taken or freed the lock without having waited: it has never seen the forgotten
    /// leader, or its request is from before the restore. So that cuts the wait only down to a lock-delay. A lock that is ours
    /// cuts nothing, and does not end a promise either.
    fn end_wait_for_forgotten_leader(
        &mut self,
        now: Timestamp,
        state: &LockState,
        basis: WaitBasis,
    ) {
        let wait = basis.longest_wait;
        let is_by_a_host = matches!(state, LockState::Held { .. } | LockState::Released { .. });
        let is_ours = state.holder().is_some_and(|by| self.has_had(by));
        let promised = basis.vouched_at.map_or(Timestamp::ZERO, |at| at + wait);
        match &mut self.restored {
            Some(restored) if is_ours && now < restored.until.max(promised) => {
                restored.until = restored.until.max(promised);
            }
            Some(restored) if is_by_a_host && now < restored.since + wait => {
                restored.until = restored.since + wait;
                restored.is_unlisted = false;
            }
            restored => *restored = None,
        }
    }

    /// Checks an acquire of this host that was carried out, and that was only to be carried out if the
    /// key was still as it was at `index`. If another host has led since, the store has gone back to that
    /// state in between, and that host may still act.
    pub(crate) fn record_acquire(&mut self, now: Timestamp, index: u64, basis: WaitBasis) {
        self.has_trace = true;
        let terms = &basis.terms;
        if self.led_elsewhere_at > index && terms.keeps(Rule::RestoredStateIsWaitedOut) {
            let forgotten = core::mem::take(&mut self.led_elsewhere_at);
            self.wait_for_forgotten_leader(now, forgotten, basis);
        }
    }

    /// Returns the instant before which this host must neither acquire a released lock, nor lead
    /// because the lock seems to be its own. Until then, another leader may still act.
    pub(crate) fn forgotten_until(&self) -> Timestamp {
        let restored = self.restored.as_ref();
        restored.map_or(Timestamp::ZERO, |restored| restored.until)
    }

    /// Returns that instant if it is so late because this host was no voter of the forgotten leader.
    pub(crate) fn forgotten_unlisted_until(&self) -> Option<Timestamp> {
        let restored = self.restored.as_ref()?;
        restored.is_unlisted.then_some(restored.until)
    }

    /// Returns whether this state of the key may end the wait for a forgotten leader: a host has got the lock since the store
    /// went back, or an operator has ended the wait.
    pub(crate) fn is_over(&self, state: &LockState) -> bool {
        let Some(restored) = &self.restored else {
            return false;
        };
        match state {
            // A missing key is waited out, but only for as long as a voter waits.
            LockState::Missing => !restored.is_unlisted,
            // The snapshot itself may show an earlier declaration.
            LockState::Abandoned { value, .. } if value == FORCED => {
                self.newest.is_some_and(|(_, known)| known > restored.since)
            }
            LockState::Held {
                index,
                is_marked: true,
                ..
            }
            | LockState::Released { index } => *index > restored.index,
            LockState::Held { .. } | LockState::Abandoned { .. } | LockState::NotALock { .. } => {
                false
            }
        }
    }

    /// Records a session of this host.
    pub(crate) fn record_session(&mut self, session: &SessionId) {
        remember(&mut self.sessions, session.clone());
    }

    /// Returns whether this process has used a session.
    pub(crate) fn has_had(&self, session: &SessionId) -> bool {
        self.sessions.contains(session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    fn basis() -> WaitBasis {
        WaitBasis {
            terms: terms(),
            longest_wait: Duration::from_secs(3),
            lacks_lock_delay: false,
            list_index: None,
            vouched_at: None,
        }
    }

    #[test]
    fn older_state_in_consistent_read_is_waited_out() {
        let mut history = History::default();
        assert_eq!(
            history.record_lock_state(at(0), &held(9, "theirs"), basis()),
            Sighting::Newer
        );
        assert_eq!(
            history.record_proof(at(20), at(10), &released(5), basis()),
            Sighting::Restored
        );
        assert_eq!(history.forgotten_until(), at(3020));
    }

    #[test]
    fn read_overtaken_by_watch_is_no_restore() {
        let mut history = History::default();
        history.record_lock_state(at(15), &held(9, "theirs"), basis());
        assert_eq!(
            history.record_proof(at(20), at(10), &released(5), basis()),
            Sighting::Ignored
        );
        assert!(!history.is_restored());
    }
}
