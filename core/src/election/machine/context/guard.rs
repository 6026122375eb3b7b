//! Pure: what the list of voters beside a lock means for a host that does not lead.
//! [`voters`](crate::election::voters) has the argument.

use core::time::Duration;

use super::MachineContext;
use crate::election::call::VotersChange;

use crate::election::machine::times::WAIT_EXTRA;
use crate::election::rules::Rule;
use crate::election::voters::{ListNumber, Voters};

impl MachineContext {
    /// Returns how long a voter waits for a lock that the last leader has not released. Nobody waits for less.
    pub(crate) fn wait_for(&self, list: Option<ListNumber>) -> Duration {
        match self
            .voters_of(list)
            .map(|voters| self.lock_delay_of(voters) + WAIT_EXTRA)
        {
            Some(said) if self.history.was_held_beside(list) => said,
            said => self.longest_wait().max(said.unwrap_or_default()),
        }
    }

    /// Returns for how long a leader with this list relies on a promise. If a restore has brought the list back, the leader may
    /// go by a later one, with a longer lease.
    pub(crate) fn lock_delay_of(&self, voters: &Voters) -> Duration {
        match self.history.is_restored_list(voters.number) {
            true => voters
                .lock_delay
                .max(self.longest_wait().saturating_sub(WAIT_EXTRA)),
            false => voters.lock_delay,
        }
    }

    /// Returns how long this host waits for that lock if the last leader may rely on other hosts alone.
    pub(crate) fn unlisted_wait(&self, list: Option<ListNumber>) -> Option<Duration> {
        let terms = &self.params.terms;
        let list_index = self.group.voters().map(|read| read.index);
        let is_unlisted = match self.voters_of(list) {
            Some(_) => {
                !self.history.was_held_beside(list) && self.history.was_led_without_us(list_index)
            }
            None => list.is_some() && terms.keeps(Rule::UnlistedWaitsLonger),
        };
        let said = self.group.voters().map(|read| read.voters.unlisted_wait);
        is_unlisted.then(|| terms.unlisted_wait().max(said.unwrap_or_default()))
    }

    /// Returns the list with this number, if it is known and this host is on it.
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
            || self.backing.wrote(Some(voters.number))
    }

    /// Returns the last list that this host has seen, if it is on it.
    pub(crate) fn last_list_with_us(&self) -> Option<&Voters> {
        let last = self.group.voters().map(|read| read.voters.number);
        self.voters_of(last)
    }

    /// Returns whether this host knows of the list of voters, and may change it.
    pub(crate) fn minds_voters(&self) -> bool {
        self.has_candidates() && self.params.terms.is_managed()
    }

    /// Returns what happens to the list of voters when this host takes a lock that is in this state.
    pub(crate) fn voters_when_taken(&self, guarded: bool, released: bool) -> VotersChange {
        match self.minds_voters() {
            false => VotersChange::Ignored,
            true if guarded || released => VotersChange::Deleted,
            true if self.params.terms.keeps(Rule::GuardIsRestored) => VotersChange::Missing,
            true => VotersChange::Ignored,
        }
    }

    /// Returns whether there is a list of voters beside an abandoned lock that is not guarded by it.
    /// Somebody has written over the lock.
    pub(crate) fn has_lost_guard(&self) -> bool {
        matches!(self.voters_when_marked(), VotersChange::Kept { .. })
    }

    /// Returns what happens to the list of voters when this host marks a lock as abandoned.
    pub(crate) fn voters_when_marked(&self) -> VotersChange {
        if !self.minds_voters() || !self.params.terms.keeps(Rule::GuardIsRestored) {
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
