//! Pure: remembers the states of the trigger key, and detects a store that has gone back in time.
//!
//! A store that was restored from a snapshot shows the key as it once was. A host that has acquired
//! the lock since the snapshot, the *forgotten leader*, keeps the VIP until its lease ends. So for
//! one lock-delay, this host acts on nothing that the restored store shows: neither on a released
//! lock, nor on a lock that its own session holds.
//!
//! The restored voter list may be out of date too. The forgotten leader's voters can extend its
//! lease for much longer if its own list does not name this host. So a host that is only on an
//! older list waits as long as a host that is on none.
//!
//! A store that has lost all its data counts its indexes from zero again. Its writes then have
//! lower indexes than were seen before, but belong to a newly created key.
//!
//! Invariant: after a restore, [`History::forgotten_until`] is no earlier than the end of the lease
//! of any leader that this host has seen, unless a later state of the key ends the wait.
//!
//! # Signs of a restore
//!
//! - The index of the key's creation, or of its last change, is older than one seen before.
//! - The store counts its indexes from zero again.
//! - An acquire succeeds although it checked an index that this host knows to be outdated.
//!
//! A false suspicion only makes this host wait. One arises if the key was recreated, and is already
//! released when first seen. Another arises if an acquire gets no response, and the leader hands
//! the lock over to this host within 60 s.
//!
//! A restore can give the lock back to a former leader while its successor still has the VIP. So a
//! former leader that has seen a successor sends no release when it stops.
//!
//! # Restores that can cause a split brain (hazard H12)
//!
//! - The daemon started after the restore, or was between two sessions at the time.
//! - The store lost everything, and has since made more changes than it had ever made before.
//! - The key was created and deleted without this host seeing it. A missing key, or the state after
//!   an earlier restore, counts as seen only if a consistent read shows it, and that read was sent
//!   after this host last learned of a change.
//! - The session that holds the restored lock ends while the forgotten leader's voters still extend
//!   its lease.
//! - A request that takes, frees or hands over the lock is sent before the restore, and applied
//!   after it. The other hosts then wait for only one lock-delay.
//! - The leader sends a voter list before it has learned of the restore, and a restored etcd
//!   reaches the same index again and applies the request. Until the leader's next confirmation,
//!   its lease may be longer than that list tells the voters to wait.
//! - This host is frozen or cut off during its wait, and a restored etcd reuses revisions. The lock
//!   then reaches the very index for which the host was waiting, or a higher index in a state that
//!   is not among the last 16 that the host has seen.

use alloc::collections::VecDeque;
use alloc::string::String;
use core::time::Duration;

use super::group::Group;
use crate::election::candidate::GroupRead;
use crate::election::lease::{LeaseParams, MAX_LOCK_DELAY};
use crate::election::lock::{FORCED, LockRead, LockState, REUSES_INDEXES, VACANT};
use crate::election::machine::times::WAIT_EXTRA;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

/// Identifies a state of the key by two store indexes: that of the key's creation, and that of its
/// last change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    created: u64,
    changed: u64,
}

impl Version {
    /// The version recorded when the key is deleted. It is newer than every real version, so that a
    /// restored copy of the deleted key is recognised as old.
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
    /// The version of the key that is considered current, and when this host learned of it.
    newest: Option<(Version, Timestamp)>,
    /// The highest version seen of each incarnation of the key. Deleting and recreating the key
    /// starts a new incarnation.
    highest: VecDeque<Version>,
    /// The most recent states of the key. Recorded only for a store that reuses indexes after a
    /// restore (etcd), where an index alone does not identify a state.
    states: VecDeque<LockState>,
    /// The last detected restore of the store, until a later state of the key ends the wait for the
    /// leader that the store has forgotten.
    restored: Option<Restored>,
    /// The ID of the lock's voter list as found right after the store was restored from a snapshot.
    /// That list may be outdated.
    restored_list: Option<ListNumber>,
    /// The number of the voter list that the lock's flags refer to, in the newest state seen.
    guarded_by: Option<ListNumber>,
    /// The highest index of any read of the group, and the voter list that this read has shown.
    newest_list: (u64, Option<ListNumber>),
    /// The ID of the last observed leader's voter list (the peers that extend its lease).
    held_under: Option<ListNumber>,
    /// The lock's index when a leader was last seen holding it.
    held_at: u64,
    /// The most recent voter lists that named this host.
    voter_on: VecDeque<ListNumber>,
    /// The most recent sessions of this process.
    sessions: VecDeque<SessionId>,
    /// The last state in which the key was recognised as a lock. `None` if it never was.
    lock: Option<SeenLock>,
    /// The session that was last seen holding the lock's key after another program had overwritten
    /// that key.
    overwritten: Option<SessionId>,
    /// The index at which another host was last seen to hold the lock.
    led_elsewhere_at: u64,
    /// Whether the key shows that it has had a leader, that is, has been any lock other than the
    /// `(vacant)` placeholder for a missing key.
    has_trace: bool,
    /// The host that an operator has named in a switchover to be the group's first leader. Cleared
    /// once another host has led. Until then, that host may reset the lock to "never had a leader"
    /// if it finds the VIP in use.
    switchover_target: Option<String>,
}

/// The inputs for computing how long to wait after the store was restored from a snapshot. A leader
/// that was elected after the snapshot may still have the VIP, and the wait must outlast its lease.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitBasis {
    pub(crate) lease_params: LeaseParams,
    /// The longest known lock-delay, with its margin.
    pub(crate) longest_wait: Duration,
    /// Whether this host has seen a session hold the lock, but has not learned that session's
    /// lock-delay yet.
    pub(crate) lacks_lock_delay: bool,
    /// The index of the voter list in the last read of the group.
    pub(crate) list_index: Option<u64>,
    /// When this host last promised a leader not to take the lock.
    pub(crate) vouched_at: Option<Timestamp>,
}

/// Whether an observed state of the lock's key is newer or older than those seen before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sighting {
    /// The state is already known or outdated, and was not recorded.
    Ignored,
    Newer,
    /// The store has gone back in time.
    Restored,
}

/// How many past values `History` remembers of each kind: versions of the key, lock states, voter
/// lists and sessions. If the store is restored from a snapshot that is older than all of them, a
/// failover can be slower.
const REMEMBERED: usize = 16;

/// A detected restore: the store shows an older state of the key again.
#[derive(Debug)]
struct Restored {
    /// Only a state of the lock with an index above this one can have been written after the
    /// restore.
    ///
    /// - Consul's indexes keep rising across a restore, so this is the lock's highest index seen so
    ///   far.
    /// - etcd reuses indexes, so this is the index of the read that revealed the restore.
    index: u64,
    /// Until when a leader that was elected after the snapshot may still have a lease.
    until: Timestamp,
    /// When this host detected the restore.
    since: Timestamp,
    /// Whether this host must wait much longer than a lock-delay after the store was restored. True
    /// if the leader from before the restore had peers that extend its lease (voters), and this
    /// host was not one of them. It then cannot tell when they stop.
    is_unlisted: bool,
}

/// A state in which this process has recognised the key as a lock. The key may have been
/// overwritten since.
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
    /// Records a version of the key. Returns the highest index seen since that incarnation of the
    /// key was created.
    fn remember_version(&mut self, shown: Version) -> u64 {
        let known = |seen: &&mut Version| seen.created == shown.created;
        if let Some(seen) = self.highest.iter_mut().find(known) {
            seen.changed = seen.changed.max(shown.changed);
            return seen.changed;
        }
        remember(&mut self.highest, shown);
        shown.changed
    }

    /// Records that the key was missing at the store index `index`.
    fn record_deletion(&mut self, index: u64) {
        let Some((last, known)) = self.newest else {
            return;
        };
        self.newest = Some((Version::GONE, known));
        self.switchover_target.take_if(|_| self.has_trace);
        // If the deleted key reappears, it was either recreated or restored from a snapshot. On
        // etcd, its creation index cannot tell us which. So remember the store's index now, while
        // the key is missing: only a key with a higher index is new.
        if last.created == REUSES_INDEXES {
            let changed = index;
            self.remember_version(Version { changed, ..last });
        }
    }

    /// Records the voter list from a read of the group, unless the read is older than an earlier
    /// one.
    pub(crate) fn record_list(&mut self, read: &GroupRead) {
        if read.index >= self.newest_list.0 {
            self.newest_list = (
                read.index,
                read.voters.as_ref().map(|list| list.voters.number),
            );
        }
    }

    /// Returns whether restoring a Consul snapshot seems to have revived an old session. The sign
    /// is that the key has a different holder than before, but lacks the flag that every host sets
    /// when it takes the lock. In this case, nothing else reveals the restore.
    fn is_brought_back(&self, state: &LockState) -> bool {
        let before = self.lock.as_ref().and_then(|lock| lock.holder.as_ref());
        let is_other = |by| before.is_some_and(|before| before != by);
        matches!(state, LockState::Held { by, is_marked: false, .. } if is_other(by))
    }

    fn record_trace(&mut self, state: &LockState) {
        match state {
            LockState::Abandoned {
                value, list: None, ..
            } if value == VACANT => self.has_trace &= self.switchover_target.is_none(),
            LockState::Held { value, .. } | LockState::Abandoned { value, .. } => {
                self.has_trace = true;
                self.switchover_target
                    .take_if(|switchover_target| switchover_target != value && value != VACANT);
            }
            LockState::Released { .. } => (self.has_trace, self.switchover_target) = (true, None),
            LockState::Missing | LockState::NotALock { .. } => {}
        }
    }

    /// Records who holds the lock and which voter list it uses, according to `read`.
    fn record_state(&mut self, read: &LockRead) {
        let state = &read.state;
        if read.created == REUSES_INDEXES {
            remember(&mut self.states, state.clone());
        }
        self.record_trace(state);
        if let LockState::Held { by, index, .. } = state
            && !self.sessions.contains(by)
        {
            self.led_elsewhere_at = *index;
        }
        match state {
            // Another program has overwritten the key. That erases its flags, which mark it as a
            // lock and point to the voter list. It does not release the lock, so the same host
            // still leads.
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
                self.held_under = *list;
                self.lock = Some(SeenLock {
                    holder: Some(by.clone()),
                });
            }
            LockState::Abandoned { list, value, .. } => {
                self.guarded_by = *list;
                // The value `(vacant)` means that a host has repaired the lock after it was deleted
                // or overwritten. The repair uses whichever voter list it finds in the store, which
                // may not be the last leader's. So forget which list that leader used.
                self.held_under.take_if(|_| value == VACANT);
                self.lock = Some(SeenLock { holder: None });
            }
            LockState::Released { .. } => {
                self.guarded_by = None;
                self.held_under = None;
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
        let is_new = |shown: &Version| newest != Some(*shown) && !self.is_old(read);
        let Some(shown) = Version::of(read).filter(is_new) else {
            return Sighting::Ignored;
        };
        let highest = self.remember_version(shown);
        self.newest = Some((shown, now));
        if self.is_brought_back(&read.state) {
            self.wait_for_forgotten_leader(now, highest, basis);
        }
        self.record_state(read);
        Sighting::Newer
    }

    /// Returns the session that holds the lock, if any.
    ///
    /// A flag marks the key as a lock, but another program can erase the flag by overwriting the
    /// key. A daemon that starts afterwards never sees the flag. It still accepts the key as a lock
    /// if the session that holds it belongs to a host of this group.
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

    /// Updates the history from a read of the group's keys.
    ///
    /// If the group has never had a leader, remembers the target of any pending switchover.
    /// `list_with_us` is the ID of the current voter list, if this host is on it.
    pub(crate) fn record_group(&mut self, group: &Group, list_with_us: Option<ListNumber>) {
        if !self.has_trace
            && let Some(request) = group.request()
        {
            self.switchover_target.clone_from(&request.to);
        }
        if let Some(number) = list_with_us {
            remember(&mut self.voter_on, number);
        }
    }

    pub(crate) const fn is_restored(&self) -> bool {
        self.restored.is_some()
    }

    /// Returns whether `list` came from a restored snapshot of the store, and so may be outdated.
    pub(crate) fn is_restored_list(&self, list: ListNumber) -> bool {
        self.restored_list == Some(list)
    }

    /// Returns whether `list` is the voter list of the last leader that this host saw. Any other
    /// list may be an outdated one from a restored snapshot.
    pub(crate) fn was_held_under(&self, list: Option<ListNumber>) -> bool {
        list.is_some() && self.held_under == list
    }

    /// Returns whether standbys may take the lock directly from `leader` (the fast takeover), or
    /// have already done so. This host must then not end the leader's session, which would only
    /// delay them.
    ///
    /// The leader gives that permission in its voter list. If the lock refers to a list that this
    /// host has not read, or that has disappeared, assume that the list gives it. A takeover
    /// deletes the list, and this host may see the deletion before it sees the lock's new holder.
    pub(crate) fn is_for_voters_to_take(&self, leader: &SessionId, group: &Group) -> bool {
        let (lock, held_under) = (&self.lock, self.held_under);
        let list = group.voters().map(|read| &read.voters);
        let is_plain = |number| list.is_some_and(|list| list.number == number && !list.is_direct);
        held_under.is_some_and(|number| !is_plain(number))
            || lock
                .as_ref()
                .is_some_and(|lock| lock.holder.as_ref() != Some(leader))
    }

    /// Returns whether the last leader that this host saw had voters (peers that extend its lease),
    /// and this host was not one of them.
    ///
    /// Returns `false` if the voter list was rewritten after this host last saw that leader.
    /// `list_index` is the modify index of the list that is now in the store.
    pub(crate) fn was_led_without_us(&self, list_index: Option<u64>) -> bool {
        let is_replaced = list_index > Some(self.held_at);
        !is_replaced && self.held_under.is_some_and(|list| !self.was_voter_on(list))
    }

    fn was_voter_on(&self, list: ListNumber) -> bool {
        self.voter_on.contains(&list)
    }

    pub(crate) const fn has_seen_other_leader(&self) -> bool {
        self.led_elsewhere_at > 0
    }

    /// Returns whether the group may have had a leader before. That is so if the trigger key has
    /// shown a leader, or if an operator has forced a failover.
    pub(crate) const fn has_trace_of_leader(&self) -> bool {
        self.has_trace
    }

    /// Returns whether an operator has picked a host to be the new group's initial leader, and no
    /// other host has led yet.
    pub(crate) const fn has_only_target_led(&self) -> bool {
        self.switchover_target.is_some()
    }

    /// Forgets which host an operator picked as a new group's initial leader. Until this call, that
    /// host may undo its election if it finds the VIP in use elsewhere, by resetting the lock to
    /// `(vacant)`, which means "never had a leader".
    pub(crate) fn forget_switchover_target(&mut self) {
        self.switchover_target = None;
    }

    /// Returns whether this host has ever recognised the trigger key as a valid lock. If the key
    /// holds something else later, another program must have overwritten it, and this host may
    /// repair it.
    pub(crate) fn was_lock(&self, lease_params: &LeaseParams) -> bool {
        self.lock.is_some() && lease_params.keeps(Rule::GuardIsRestored)
    }

    /// Records a consistent read that was sent at `requested_at`. Only such a read can show
    /// that the store has gone back in time.
    pub(crate) fn record_confirmation(
        &mut self,
        now: Timestamp,
        requested_at: Timestamp,
        read: &LockRead,
        basis: WaitBasis,
    ) -> Sighting {
        let newest = self.newest;
        let was_known = newest.is_some_and(|(_, known)| known <= requested_at);
        if was_known && read.state == LockState::Missing {
            self.record_deletion(read.index);
        }
        // A read that shows an old state of the key has two possible causes: the store was
        // restored, or the read was slow and a watch reported a newer state first. Conclude that it
        // was a restore only if a slow read is ruled out, in one of two ways:
        //
        // - The read was sent after this host already knew the newer state (`was_known`).
        // - The state looks old, but has a higher index than the newest known one (`is_later`). A
        //   slow read would have a lower index.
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
        if !basis.lease_params.keeps(Rule::RestoredStateIsWaitedOut) {
            return Sighting::Ignored;
        }
        let mut highest = 0;
        if shown.created == REUSES_INDEXES {
            // This store reuses indexes. Forget the old ones, or each change would look like
            // another restore until the index has caught up.
            self.highest.clear();
            // On etcd, the snapshot may hold a further old state of the lock, with a higher index,
            // that becomes visible when a key is deleted. It must not be mistaken for a new leader.
            // So only an index above that of this read may end the wait after the restore.
            highest = read.index;
        }
        let highest = highest.max(self.remember_version(shown));
        self.wait_for_forgotten_leader(now, highest, basis);
        self.newest = Some((shown, now));
        self.led_elsewhere_at = 0;
        self.restored_list = read.state.list();
        self.record_state(read);
        Sighting::Restored
    }

    /// Returns whether `read` shows an old state of the key: one that is not the newest, and is no
    /// newer than what was seen before. Consul's indexes keep rising after a restore, so a state
    /// written after the restore is not old.
    ///
    /// An unknown incarnation of the key is old if it was created before some change that this host
    /// has seen. A newer incarnation normally means that an operator has deleted the key, and that
    /// its next holder has waited for the lock-delay. But one that is already released when first
    /// seen may come from a snapshot of another Consul cluster, and is treated as old.
    pub(crate) fn is_old(&self, read: &LockRead) -> bool {
        let (Some(shown), Some((newest, _))) = (Version::of(read), self.newest) else {
            return false;
        };
        if shown == newest {
            return false;
        }
        // A state that was seen before is old, whatever its index. Comparing indexes is not enough
        // after two restores, because the second can bring back a later state that the first had
        // undone.
        if self.states.contains(&read.state) {
            return true;
        }
        let of_this_key = |seen: &&Version| seen.created == shown.created;
        match self.highest.iter().find(of_this_key) {
            // This is a previous key of the same name, from before it was deleted and recreated.
            // Only a restore can bring it back.
            Some(_) if shown.created != newest.created && shown.created != REUSES_INDEXES => true,
            Some(seen) => shown.changed <= seen.changed,
            None => {
                let is_older = |seen: &Version| shown.created <= seen.changed;
                matches!(read.state, LockState::Released { .. })
                    || self.highest.iter().any(is_older)
            }
        }
    }

    /// Starts a delay after the store was restored from a snapshot. A leader elected after the
    /// snapshot may still have the VIP, so the delay must outlast its lease.
    ///
    /// Only a state of the lock with an index above `index` can show that a host has taken the lock
    /// since the restore, which may end the delay early.
    fn wait_for_forgotten_leader(&mut self, now: Timestamp, index: u64, basis: WaitBasis) {
        let mut wait = basis.longest_wait;
        if basis.lacks_lock_delay {
            // The previous leader's lock-delay is unknown, and the restore has erased the session
            // that recorded it. Assume the maximum.
            wait = wait.max(MAX_LOCK_DELAY + WAIT_EXTRA);
        }
        // Find the voter list that the leader used before the restore. Normally the lock pointed to
        // it. If not, use the last list that was read from the store, because the leader may still
        // rely on it. A leader that repairs an overwritten lock drops the pointer, but notices that
        // only at its next read of the lock.
        let (_, unguarded) = core::mem::take(&mut self.newest_list);
        let list = self.guarded_by.or(unguarded);
        // Wait much longer if this host was not one of the previous leader's voters, because they
        // may still be extending its lease. `list` could be outdated by a restore that went
        // unnoticed, so also check the list of the last observed leader.
        let is_unlisted = list.is_some_and(|list| !self.was_voter_on(list))
            || self.was_led_without_us(basis.list_index);
        if is_unlisted {
            wait = wait.max(basis.lease_params.unlisted_wait());
        }
        let until = self.forgotten_until().max(now + wait);
        self.restored = Some(Restored {
            index,
            until,
            since: now,
            is_unlisted: is_unlisted || self.forgotten_unlisted_until() > Some(now),
        });
    }

    /// Ends or shortens the wait after a restore from a snapshot, because the lock has changed
    /// since. The wait protects a leader that was elected after the snapshot, and may still have
    /// the VIP.
    ///
    /// If another host has taken or freed the lock, it may not have waited: perhaps it never saw
    /// that leader, or sent its request before the restore. So the wait still lasts for one
    /// lock-delay after the restore was detected.
    ///
    /// If our own session holds the lock, the wait is not shortened. It also lasts for one
    /// lock-delay after this host's last promise not to take the lock.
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

    /// Records that this host has acquired the lock, with a compare-and-set on `index`.
    ///
    /// That can reveal a restore from a snapshot. For example, this host has seen another leader at
    /// index 9, and yet its acquire at index 5 succeeds. The other leader may still have a lease,
    /// so this host then starts waiting for that lease to end.
    pub(crate) fn record_acquire(&mut self, now: Timestamp, index: u64, basis: WaitBasis) {
        self.has_trace = true;
        let lease_params = &basis.lease_params;
        if self.led_elsewhere_at > index && lease_params.keeps(Rule::RestoredStateIsWaitedOut) {
            let forgotten = core::mem::take(&mut self.led_elsewhere_at);
            self.wait_for_forgotten_leader(now, forgotten, basis);
        }
    }

    /// Returns the time until which this host must stay passive because the store was restored from
    /// a snapshot, or zero if it need not.
    ///
    /// The restore may have erased the record of a leader that still has the VIP. Until that
    /// leader's lease has expired, this host must not acquire or free the lock. It must not lead
    /// either, even if its own session holds the lock.
    pub(crate) fn forgotten_until(&self) -> Timestamp {
        let restored = self.restored.as_ref();
        restored.map_or(Timestamp::ZERO, |restored| restored.until)
    }

    /// Returns the end of the delay after the store was restored from a snapshot, but only if it is
    /// the extra-long delay. That applies if the previous leader had peers that may still be
    /// extending its lease (voters), and this host was not one of them.
    pub(crate) fn forgotten_unlisted_until(&self) -> Option<Timestamp> {
        let restored = self.restored.as_ref()?;
        restored.is_unlisted.then_some(restored.until)
    }

    /// Returns whether the lock has changed since the store was restored from a snapshot, in a way
    /// that may end this host's safety delay after the restore:
    ///
    /// - A host has taken or released the lock.
    /// - An operator has forced a failover.
    /// - The key was deleted.
    pub(crate) fn is_over(&self, state: &LockState) -> bool {
        let Some(restored) = &self.restored else {
            return false;
        };
        match state {
            // The key was deleted, and whichever host recreates it waits for one lock-delay anyway.
            // That can replace the delay after the restore, unless other hosts may still be
            // extending the previous leader's lease, in which case one lock-delay is too short.
            LockState::Missing => !restored.is_unlisted,
            // The snapshot itself may contain an earlier forced failover, so accept only one that
            // was seen after the restore.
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

    /// Returns whether `session` is one of this process's recent sessions.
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
            lease_params: default_lease_params(),
            longest_wait: Duration::from_secs(3),
            lacks_lock_delay: false,
            list_index: None,
            vouched_at: None,
        }
    }

    #[test]
    fn consistent_read_with_lower_index_is_detected_as_snapshot_restore() {
        let mut history = History::default();
        assert_eq!(
            history.record_lock_state(at(0), &held(9, "theirs"), basis()),
            Sighting::Newer
        );
        assert_eq!(
            history.record_confirmation(at(20), at(10), &released(5), basis()),
            Sighting::Restored
        );
        assert_eq!(history.forgotten_until(), at(3020));
    }

    #[test]
    fn read_overtaken_by_newer_watch_result_is_not_mistaken_for_snapshot_restore() {
        let mut history = History::default();
        history.record_lock_state(at(15), &held(9, "theirs"), basis());
        assert_eq!(
            history.record_confirmation(at(20), at(10), &released(5), basis()),
            Sighting::Ignored
        );
        assert!(!history.is_restored());
    }
}
