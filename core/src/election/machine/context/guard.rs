//! Pure: how long a standby waits, and how it writes to the lock, if the last leader had voters.
//!
//! Voters are peers that extend the leader's lease by promising not to take the lock. The leader
//! names them in a numbered *voter list* in the store, and *guards* the lock by putting that number
//! into the lock's flags. [`voters`](crate::election::voters) has the safety argument.

use core::time::Duration;

use super::MachineContext;
use crate::election::call::VotersChange;

use crate::election::machine::times::WAIT_EXTRA;
use crate::election::rules::Rule;
use crate::election::voters::{ListNumber, Voters};

impl MachineContext {
    /// Returns the minimum wait before taking a lock that its leader has lost without releasing it.
    /// `list` identifies that leader's list of voters, the peers that could extend its lease.
    ///
    /// The list states the leader's lock-delay. This host trusts that value only if it is on the
    /// list, and has seen the leader hold the lock with it. Otherwise it waits for the longest
    /// lock-delay that it knows.
    pub(crate) fn wait_for(&self, list: Option<ListNumber>) -> Duration {
        match self
            .voters_of(list)
            .map(|voters| self.lock_delay_of(voters) + WAIT_EXTRA)
        {
            Some(listed_wait) if self.history.was_held_under(list) => listed_wait,
            listed_wait => self.longest_wait().max(listed_wait.unwrap_or_default()),
        }
    }

    /// Returns for how long the leader may rely on a promise from one of these voters not to take
    /// the lock. That is normally the lock-delay that the leader has published with the list of
    /// voters.
    ///
    /// A list that came back with a restored snapshot may be outdated, and the leader may have a
    /// longer lease by now. The longest known lock-delay then applies.
    pub(crate) fn lock_delay_of(&self, voters: &Voters) -> Duration {
        match self.history.is_restored_list(voters.number) {
            true => voters
                .lock_delay
                .max(self.longest_wait().saturating_sub(WAIT_EXTRA)),
            false => voters.lock_delay,
        }
    }

    /// Returns the extra-long wait for an abandoned lock, which applies if other hosts may still be
    /// extending the last leader's lease, and this host was not one of those voters.
    ///
    /// The wait is the vouching limit, the longest time for which voters can extend a lease without
    /// the store. The longer of this host's limit and the leader's is used. Returns `None` if the
    /// leader had no voters, or this host was one of them.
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

    /// Returns the leader's list of voters (the peers that extend its lease), provided that the
    /// list last read from the store has the number `list`, and includes this host.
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

    /// Returns what the transaction that acquires the lock does with the key that lists the
    /// previous leader's voters. It deletes the key if the lock refers to that list (`guarded`) or
    /// was `released`. Otherwise it checks that the key does not exist.
    pub(crate) fn voters_when_taken(&self, guarded: bool, released: bool) -> VotersChange {
        match self.minds_voters() {
            false => VotersChange::Ignored,
            true if guarded || released => VotersChange::Deleted,
            true if self.params.lease_params.keeps(Rule::GuardIsRestored) => VotersChange::Missing,
            true => VotersChange::Ignored,
        }
    }

    /// Returns whether the store has a list of the leader's voters. Call this for a lock whose
    /// flags refer to no such list. `true` then means that an operator or another program has
    /// overwritten the lock, and that the reference must be written back.
    pub(crate) fn has_lost_guard(&self) -> bool {
        matches!(self.voters_when_marked(), VotersChange::Kept { .. })
    }

    /// Returns how the write that recreates a deleted or overwritten lock treats the list of the
    /// last leader's voters. If a list exists, its number goes into the lock's flags, so that other
    /// hosts still respect it. Otherwise the write checks that none exists.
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
