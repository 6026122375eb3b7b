//! Pure: what the list of voters beside a lock means for a host that does not lead.
//! [`voters`](crate::election::voters) has the argument.

use std::time::Duration;

use super::standby::WAIT_EXTRA;
use super::{Core, Params};
use crate::election::call::VotersChange;
use crate::election::rules::Rule;
use crate::election::voters::{ListNumber, Voters};

impl Core {
    /// Returns how long this host waits for a lock that the last leader has not released.
    pub(super) fn wait_for(&self, list: Option<ListNumber>) -> Duration {
        let wait = self.longest_wait();
        let terms = &self.params.terms;
        match (list, self.voters_of(list)) {
            (None, _) => wait,
            (Some(_), Some(voters)) => {
                let said = voters.lock_delay + WAIT_EXTRA;
                match self.was_held_beside(list) {
                    true => said,
                    false if self.was_led_without_us() => terms.unlisted_wait(),
                    false => wait.max(said),
                }
            }
            (Some(_), None) if !terms.keeps(Rule::UnlistedWaitsLonger) => wait,
            (Some(_), None) => terms.unlisted_wait(),
        }
    }

    /// Returns the list with this number, if it is known and this host is on it.
    pub(super) fn voters_of(&self, list: Option<ListNumber>) -> Option<&Voters> {
        let read = self.group.voters()?;
        let Params { value, options, .. } = &self.params;
        let is_listed = read.voters.names(value, options.machine);
        (Some(read.voters.number) == list && is_listed).then_some(&read.voters)
    }

    /// Returns the last list that this host has seen, if it is on it.
    pub(super) fn last_list_with_us(&self) -> Option<&Voters> {
        let last = self.group.voters().map(|read| read.voters.number);
        self.voters_of(last)
    }

    /// Returns whether this host knows of the list of voters, and may change it.
    fn minds_voters(&self) -> bool {
        self.has_candidates() && self.params.terms.is_managed()
    }

    /// Returns what happens to the list of voters when this host takes a lock that is in this state.
    pub(super) fn voters_when_taken(&self, guarded: bool, released: bool) -> VotersChange {
        match self.minds_voters() {
            false => VotersChange::Ignored,
            true if guarded || released => VotersChange::Deleted,
            true if self.params.terms.keeps(Rule::GuardIsRestored) => VotersChange::Missing,
            true => VotersChange::Ignored,
        }
    }

    /// Returns whether there is a list of voters beside an abandoned lock that is not guarded by it.
    /// Somebody has written over the lock.
    pub(super) fn has_lost_guard(&self) -> bool {
        matches!(self.voters_when_marked(), VotersChange::Kept { .. })
    }

    /// Returns what happens to the list of voters when this host marks a lock as abandoned.
    pub(super) fn voters_when_marked(&self) -> VotersChange {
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
