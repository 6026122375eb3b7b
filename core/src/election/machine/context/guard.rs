//! Pure: how the voter list affects a standby's wait and its writes to the lock. A lock is
//! *guarded* while its flags contain the number of a voter list.
//! [`voters`](crate::election::voters) has the safety argument.

use core::time::Duration;

use super::MachineContext;
use crate::election::call::VotersChange;

use crate::election::machine::times::WAIT_EXTRA;
use crate::election::rules::Rule;
use crate::election::voters::{ListNumber, Voters};

impl MachineContext {
    /// Returns the minimum wait for an abandoned lock that is guarded by the voter list `list`.
    ///
    /// A voter that has seen the last leader hold the lock under this list waits for the list's
    /// lock-delay. Any other host waits for the longest lock-delay that it knows.
    pub(crate) fn wait_for(&self, list: Option<ListNumber>) -> Duration {
        match self
            .voters_of(list)
            .map(|voters| self.lock_delay_of(voters) + WAIT_EXTRA)
        {
            Some(listed_wait) if self.history.was_held_under(list) => listed_wait,
            listed_wait => self.longest_wait().max(listed_wait.unwrap_or_default()),
        }
    }

    /// Returns for how long a leader with this voter list relies on a voter's promise: normally the
    /// list's lock-delay.
    ///
    /// If a restore of the store has brought the list back, the leader may be using a later list
    /// with a longer lease, so the longest known lock-delay applies.
    pub(crate) fn lock_delay_of(&self, voters: &Voters) -> Duration {
        match self.history.is_restored_list(voters.number) {
            true => voters
                .lock_delay
                .max(self.longest_wait().saturating_sub(WAIT_EXTRA)),
            false => voters.lock_delay,
        }
    }

    /// Returns how long this host must wait for an abandoned lock if the last leader's lease may
    /// rest on voters other than this host. The wait is the vouching limit: this host's own or the
    /// list's, whichever is longer.
    ///
    /// Returns `None` if the lock is not guarded by a voter list, or if this host was one of the
    /// last leader's voters.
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

    /// Returns the voter list with this number, if it is the list that was last read and it names
    /// this host.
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

    /// Returns the voter list that was last read, if it names this host.
    pub(crate) fn last_list_with_us(&self) -> Option<&Voters> {
        let last = self.group.voters().map(|read| read.voters.number);
        self.voters_of(last)
    }

    /// Returns whether this host reads the voter list, and may change it.
    pub(crate) fn minds_voters(&self) -> bool {
        self.has_candidates() && self.params.lease_params.is_managed()
    }

    /// Returns what this host's acquire does to the voter list. The list is deleted if the lock is
    /// `guarded` by it or was `released`. The acquire of any other lock checks that no list exists.
    pub(crate) fn voters_when_taken(&self, guarded: bool, released: bool) -> VotersChange {
        match self.minds_voters() {
            false => VotersChange::Ignored,
            true if guarded || released => VotersChange::Deleted,
            true if self.params.lease_params.keeps(Rule::GuardIsRestored) => VotersChange::Missing,
            true => VotersChange::Ignored,
        }
    }

    /// Returns whether a voter list exists. For a lock that has no guard, this means that an
    /// operator or another program has overwritten the lock, and that the guard must be restored.
    pub(crate) fn has_lost_guard(&self) -> bool {
        matches!(self.voters_when_marked(), VotersChange::Kept { .. })
    }

    /// Returns how the write that marks a lock as abandoned treats the voter list. It guards the
    /// lock with the existing list, or else checks that no list exists.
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
