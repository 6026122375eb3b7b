//! Pure: checks each lease against every list of voters that is in force or can still be carried out.
//!
//! For all that a leader knows, such a list was carried out as soon as it was sent, and the session
//! ended right after the last proof. A host on that list leads one lock-delay after that, or after it
//! last vouched. Beside a direct list, a read is no such proof. A lease that lasts longer is wrong, even if this schedule makes no second holder of it.

use std::time::Duration;

use vip_core::election::call::{Call, Change};
use vip_core::election::rules::Rule;
use vip_core::election::session::SessionId;
use vip_core::election::target::VipTarget;
use vip_core::election::voters::Voters;

use super::World;
use crate::group::{self, Identity};
use crate::invariants::Violation;
use crate::request::{KEY, Request};

/// By how much an instant may differ after it was converted to a host's clock and back.
const ROUNDING: Duration = Duration::from_millis(1);

/// A request that writes a list. It counts even if it is lost, or if its process is gone.
#[derive(Debug)]
pub(super) struct SentList {
    host: usize,
    sent: Duration,
    /// The index of the lock that the request checks.
    index: u64,
    /// `None` takes the guard off, so that every host may lead.
    voters: Option<Voters>,
    lock_delay: Duration,
}

impl World<'_> {
    /// Records a request if it writes a list.
    pub(super) fn record_list(&mut self, request: &Request) {
        let Call::Change(Change::SetVoters { index, voters, .. }) = &request.call else {
            return;
        };
        let direct = voters.as_ref().filter(|it| it.is_direct);
        self.direct_lists.extend(direct.map(|it| it.number));
        self.lists.push(SentList {
            host: request.host,
            sent: request.sent,
            index: *index,
            voters: voters.clone(),
            lock_delay: voters
                .as_ref()
                .map_or(request.plan.lock_delay, |it| it.lock_delay),
        });
        self.look_at_lists(request.host);
    }

    /// Checks the lease that a host has ordered, if it leads.
    pub(super) fn look_at_lists(&mut self, host: usize) {
        // An index says nothing in a store that has gone back in time.
        if self.invariants.restored.is_some() {
            return;
        }
        let it = &self.hosts[host];
        let order = it
            .process
            .as_ref()
            .and_then(|process| process.machine.vip_order());
        let Some(VipTarget::HeldUntil(lease)) = order.map(|order| order.target) else {
            return;
        };
        let end = it.clock.when(lease.end());
        let (from, granted) = (it.clock.when(lease.confirmed_at()), it.granted);
        let (last_from, last_end) = std::mem::replace(&mut self.hosts[host].lease, (from, end));
        // A voter may have sent its takeover when the last lease ended, and vouch all the same.
        if self.now > last_end + ROUNDING && from > last_from.max(granted) + ROUNDING {
            self.violation = Some(Violation::NoLease(host, self.now - last_end));
        }
        if self.lists.is_empty() {
            return;
        }
        let lock = self.cluster.newest().lock(KEY).state;
        self.lists.retain(|list| {
            let is_in_force = |voters: &Voters| Some(voters.number) == lock.list();
            Some(list.index) == lock.index() || list.voters.as_ref().is_some_and(is_in_force)
        });
        let proof = self.invariants.last_proof(host);
        for list in self.lists.iter().filter(|list| list.host == host) {
            for other in (0..self.hosts.len()).filter(|other| *other != host) {
                let is_direct = list.voters.as_ref().is_some_and(|it| it.is_direct);
                let proof = if is_direct { granted } else { proof };
                let leads = proof.max(list.sent).max(self.hosts[other].vouched) + list.lock_delay;
                if end > leads
                    && list
                        .voters
                        .as_ref()
                        .is_none_or(|it| self.is_listed(other, it))
                {
                    self.violation = Some(Violation::BeyondList(host, other, end - leads));
                }
            }
        }
    }

    /// Checks an acquire that was just carried out. A host that has waited for a list deletes it, and the
    /// leader that wrote it keeps the guard.
    pub(super) fn look_at_acquire(&mut self, request: &Request) {
        let store = self.cluster.newest();
        let is_guarded = store.lock(KEY).state.list().is_some();
        let list = store
            .voters(KEY)
            .filter(|_| !is_guarded && !request.plan.old);
        if list.is_some_and(|list| !self.is_listed(request.host, &list)) {
            self.violation = Some(Violation::ListIgnored(request.host));
        }
    }

    /// Checks a takeover that was just carried out: the holder's lease must be over.
    pub(super) fn look_at_takeover(&mut self, request: &Request, holder: &SessionId) {
        let owner = self.invariants.owner(holder);
        let Some(host) = owner.filter(|_| self.invariants.restored.is_none()) else {
            return;
        };
        let (_, end) = self.hosts[host].lease;
        let process = self.hosts[host].process.as_ref();
        let order = process.and_then(|process| process.machine.vip_order());
        if end > self.now && order.is_some_and(|it| matches!(it.target, VipTarget::HeldUntil(_))) {
            self.violation = Some(Violation::BeyondList(host, request.host, end - self.now));
        }
    }

    /// Returns the list in force, if it is a direct one that was sent by then.
    pub(super) fn direct_list(&self, sent_by: Duration) -> Option<&Voters> {
        let in_force = self.cluster.newest().lock(KEY).state.list()?;
        let old = self.lists.iter().filter(|list| list.sent <= sent_by);
        old.filter_map(|list| list.voters.as_ref())
            .find(|voters| voters.number == in_force && voters.is_direct)
    }

    /// Returns whether a host finds itself on a list.
    pub(super) fn is_listed(&self, host: usize, voters: &Voters) -> bool {
        let identity = self.identity(host);
        let (value, machine) = (identity.value(), Some(identity.machine));
        match self.game.broken == Some(Rule::VoterIsOneMachine) {
            true => voters.names(&value, machine),
            false => voters.lists(&value, machine, Some(group::address(host))),
        }
    }

    /// Returns the identity of a host's daemon, or of its next one.
    pub(super) fn identity(&self, host: usize) -> Identity {
        let it = &self.hosts[host];
        it.process
            .as_ref()
            .map_or(it.plan.identity, |process| process.plan.identity)
    }
}
