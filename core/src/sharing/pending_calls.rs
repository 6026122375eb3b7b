//! Pure: the groups' store calls that are still waiting for a response.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use super::{LocalGroupId, Ticket};
use crate::election::call::Call;

/// A group's call that is still waiting for a response.
#[derive(Debug)]
pub(super) struct PendingCall {
    pub(super) group: LocalGroupId,
    pub(super) call: Call,
    pub(super) timeout: Duration,
}

/// All calls that are waiting for a response, indexed by ticket and by group. The second index
/// matters in a stopping process, which has thousands of calls and removes its groups one at a
/// time.
#[derive(Debug, Default)]
pub(super) struct PendingCalls {
    all: BTreeMap<Ticket, PendingCall>,
    of_groups: BTreeSet<(LocalGroupId, Ticket)>,
}

impl PendingCalls {
    pub(super) fn insert(
        &mut self,
        ticket: Ticket,
        group: LocalGroupId,
        call: Call,
        timeout: Duration,
    ) {
        self.of_groups.insert((group, ticket));
        self.all.insert(
            ticket,
            PendingCall {
                group,
                call,
                timeout,
            },
        );
    }

    pub(super) fn remove(&mut self, ticket: Ticket) {
        if let Some(pending) = self.all.remove(&ticket) {
            self.of_groups.remove(&(pending.group, ticket));
        }
    }

    /// Removes a group's calls, except those for which `keeps` returns true.
    pub(super) fn remove_group(&mut self, group: LocalGroupId, keeps: impl Fn(Ticket) -> bool) {
        let own: Vec<Ticket> = self.of(group).filter(|ticket| !keeps(*ticket)).collect();
        for ticket in own {
            self.remove(ticket);
        }
    }

    /// Returns how many of the group's writes to the store (`Call::Change`) are queued or in
    /// flight.
    pub(super) fn changes_of(&self, group: LocalGroupId) -> usize {
        let own = self.of(group).filter_map(|ticket| self.get(ticket));
        own.filter(|pending| matches!(pending.call, Call::Change(_)))
            .count()
    }

    fn of(&self, group: LocalGroupId) -> impl Iterator<Item = Ticket> {
        let own = (group, Ticket(0))..=(group, Ticket(u64::MAX));
        self.of_groups.range(own).map(|(_, ticket)| *ticket)
    }

    pub(super) fn get(&self, ticket: Ticket) -> Option<&PendingCall> {
        self.all.get(&ticket)
    }

    pub(super) fn has(&self, ticket: Ticket) -> bool {
        self.all.contains_key(&ticket)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        assert_eq!(self.all.len(), self.of_groups.len());
        self.all.len()
    }
}
