//! Pure: the calls that have not been answered yet.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use super::{LocalGroupId, Ticket};
use crate::election::call::Call;

/// A call that has not been answered yet.
#[derive(Debug)]
pub(super) struct PendingCall {
    pub(super) group: LocalGroupId,
    pub(super) call: Call,
    pub(super) timeout: Duration,
}

/// All calls that have not been answered yet, by ticket and by group. A process that stops has thousands of
/// them, and its groups end one after the other.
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
        if let Some(asked) = self.all.remove(&ticket) {
            self.of_groups.remove(&(asked.group, ticket));
        }
    }

    /// Removes the calls of a group, except those to keep.
    pub(super) fn remove_group(&mut self, group: LocalGroupId, keeps: impl Fn(Ticket) -> bool) {
        let own: Vec<Ticket> = self.of(group).filter(|ticket| !keeps(*ticket)).collect();
        for ticket in own {
            self.remove(ticket);
        }
    }

    /// Returns how many changes a group has asked for.
    pub(super) fn changes_of(&self, group: LocalGroupId) -> usize {
        let own = self.of(group).filter_map(|ticket| self.get(ticket));
        own.filter(|asked| matches!(asked.call, Call::Change(_)))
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
