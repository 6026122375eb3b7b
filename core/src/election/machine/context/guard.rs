//! Pure: how to take over from a leader whose peers may still be extending its lease.
//!
//! These peers are called *voters*, and extend the lease by promising not to take the lock. The
//! leader publishes their names in a *voter list* in the store. It *guards* the lock by writing
//! that list's ID into the lock's flags, which warns other hosts that the lease may outlast the
//! lock. [`voters`](crate::election::voters) has the safety argument.

use core::time::Duration;

use super::MachineContext;
use crate::election::call::VotersChange;

use crate::election::machine::times::WAIT_EXTRA;
use crate::election::rules::Rule;
use crate::election::voters::{ListNumber, Voters};

impl MachineContext {
    /// Returns the minimum wait before taking a lock that its leader has lost without releasing it.
    ///
    /// The default is the longest known lock-delay. The wait can be shorter if the leader has
    /// published its own lock-delay, in the voter list with the ID `list`. This host trusts that
    /// value only if the list names this host, and it has seen the list in use while the leader
    /// held the lock.
    pub(crate) fn wait_for(&self, list: Option<ListNumber>) -> Duration {
        match self
            .voters_of(list)
            .map(|voters| self.lock_delay_of(voters) + WAIT_EXTRA)
        {
            Some(listed_wait) if self.history.was_held_under(list) => listed_wait,
            listed_wait => self.longest_wait().max(listed_wait.unwrap_or_default()),
        }
    }

    /// Returns for how long a voter's promise not to take the lock is binding. Normally, that is
    /// the lock-delay that the leader has published in `voters`.
    ///
    /// If the store was restored from a snapshot, `voters` may be an outdated copy, and the leader
    /// may be using a longer lock-delay by now. In that case, this returns the longest known
    /// lock-delay.
    pub(crate) fn lock_delay_of(&self, voters: &Voters) -> Duration {
        match self.history.is_restored_list(voters.number) {
            true => voters
                .lock_delay
                .max(self.longest_wait().saturating_sub(WAIT_EXTRA)),
            false => voters.lock_delay,
        }
    }

    /// Returns how long to wait for the lock if this host cannot tell when the last leader's lease
    /// ends.
    ///
    /// A leader that has lost its lock keeps its lease for as long as its voters (the peers that it
    /// has listed) answer its heartbeats. Other hosts do not see those answers, so they must wait
    /// for the time limit on such extensions. If this host and the leader have different limits,
    /// the longer one applies.
    ///
    /// Returns `None` if the leader had no voters, or this host was one of them.
    pub(crate) fn unlisted_wait(&self, list: Option<ListNumber>) -> Option<Duration> {
        let lease_params = &self.params.lease_params;
        let list_index = self.group.voters().map(|read| read.index);
        let is_unlisted = match self.voters_of(list) {
            Some(_) => {
                !self.history.was_held_under(list) && self.history.was_led_without_us(list_index)
            }
            None => list.is_some() && lease_params.keeps(Rule::UnlistedWaitsLonger),
        };
        let listed_wait = self.group.voters().map(|read| read.voters.unlisted_wait);
        is_unlisted.then(|| {
            lease_params
                .unlisted_wait()
                .max(listed_wait.unwrap_or_default())
        })
    }

    /// Returns the voter list (the peers that extend the leader's lease) whose ID is `list`.
    /// Returns `None` if this host is not on it, or last read a different list from the store.
    pub(crate) fn voters_of(&self, list: Option<ListNumber>) -> Option<&Voters> {
        let voters = &self.group.voters()?.voters;
        (Some(voters.number) == list && self.is_listed(voters)).then_some(voters)
    }

    fn is_listed(&self, voters: &Voters) -> bool {
        let (value, machine) = (&self.params.value, self.params.options.machine);
        if !self.keeps(Rule::VoterIsOneMachine) {
            return voters.names(value, machine);
        }
        voters.lists(value, machine, self.identity.address())
            || self.voter_support.wrote(Some(voters.number))
    }

    /// Returns the leader's list of voters as last read from the store, if this host is on it.
    pub(crate) fn last_list_with_us(&self) -> Option<&Voters> {
        let last = self.group.voters().map(|read| read.voters.number);
        self.voters_of(last)
    }

    /// Returns whether this host reads and writes the store key that lists the leader's voters.
    pub(crate) fn minds_voters(&self) -> bool {
        self.has_candidates() && self.params.lease_params.is_managed()
    }

    /// Returns what a transaction that acquires the lock does with the previous leader's voter
    /// list, which is a separate key in the store.
    ///
    /// The list is deleted if the lock refers to it (`guarded`), or if the leader has `released`
    /// the lock. In any other case no list should exist, so the transaction fails if it finds one.
    pub(crate) fn voters_when_taken(&self, guarded: bool, released: bool) -> VotersChange {
        match self.minds_voters() {
            false => VotersChange::Ignored,
            true if guarded || released => VotersChange::Deleted,
            true if self.params.lease_params.keeps(Rule::GuardIsRestored) => VotersChange::Missing,
            true => VotersChange::Ignored,
        }
    }

    /// Returns whether the store has a voter list. Call this for a lock that refers to no list:
    /// `true` then means that an operator or another program has overwritten the lock, and that the
    /// reference must be restored.
    pub(crate) fn has_lost_guard(&self) -> bool {
        matches!(self.voters_when_marked(), VotersChange::Kept { .. })
    }

    /// Returns how a transaction that repairs a deleted or overwritten lock treats the voter list.
    ///
    /// If a list exists, the peers on it may still be extending the last leader's lease. The repair
    /// then links the lock to the list again, so that other hosts keep waiting. Otherwise the
    /// repair checks that there is still no list.
    pub(crate) fn voters_when_marked(&self) -> VotersChange {
        if !self.minds_voters() || !self.params.lease_params.keeps(Rule::GuardIsRestored) {
            return VotersChange::Ignored;
        }
        match self.group.voters() {
            Some(read) => VotersChange::Kept {
                number: read.voters.number,
                index: Some(read.index),
            },
            None => VotersChange::Missing,
        }
    }
}
