//! Pure: checks each lease against every list of voters that is in force or can still be carried out.
//!
//! For all that a leader knows, such a list was carried out as soon as it was sent, and the session
//! ended right after the last proof. A host on that list leads one lock-delay after that, or after it
//! last vouched. Beside a direct list, a read is no such proof. A lease that lasts longer is wrong, even if this schedule makes no second holder of it.

use std::time::Duration;

use vip_core::election::call::{Call, Change};
use vip_core::election::lease::Lease;
use vip_core::election::rules::Rule;
use vip_core::election::session::SessionId;
use vip_core::election::target::VipTarget;
use vip_core::election::voters::Voters;

use super::World;
use crate::group::{Identity, Seat};
use crate::invariants::Violation;
use crate::request::{Part, Request};

/// By how much an instant may differ after it was converted to a host's clock and back.
const ROUNDING: Duration = Duration::from_millis(1);

/// A request that writes a list. It counts even if it is lost, or if its process is gone.
#[derive(Debug)]
pub(super) struct SentList {
    host: usize,
    key: &'static str,
    sent: Duration,
    /// The index of the lock that the request checks.
    index: u64,
    /// `None` takes the guard off, so that every host may lead.
    voters: Option<Voters>,
    lock_delay: Duration,
}

impl World<'_> {
    /// Records a request if it writes a list.
    pub(super) fn record_list(&mut self, request: &Request, part: &Part) {
        self.look_at_lone_request(part);
        let Call::Change(Change::SetVoters { index, voters, .. }) = &part.call else {
            return;
        };
        let direct = voters.as_ref().filter(|it| it.is_direct);
        let group = &mut self.groups[part.seat.group];
        group.direct_lists.extend(direct.map(|it| it.number));
        // Until it has handled its next proof, a leader goes by an index that a restored store has forgotten, and may use again (H12).
        let restored = &group.invariants.restored;
        let proof = match &self.hosts[part.seat].election {
            Some(election) => election.proof_at_list,
            None => group.invariants.last_proof(request.host),
        };
        if restored.as_ref().is_some_and(|it| it.came_after(proof)) {
            return;
        }
        group.lists.push(SentList {
            host: request.host,
            key: part.key,
            sent: request.sent,
            index: *index,
            voters: voters.clone(),
            lock_delay: voters
                .as_ref()
                .map_or(request.plan.lock_delay, |it| it.lock_delay),
        });
        self.look_at_lease(part.seat);
    }

    /// Checks the lease that a host has ordered, if it leads.
    pub(super) fn look_at_lease(&mut self, seat: Seat) {
        let Some(lease) = self.lease(seat) else {
            return;
        };
        let (host, clock) = (seat.host, self.hosts[seat.host].clock);
        let (from, end) = (clock.when(lease.confirmed_at()), clock.when(lease.end()));
        let (last_from, last_end) = std::mem::replace(&mut self.hosts[seat].lease, (from, end));
        // A lone leader vouches for itself in the very step in which a new proof brings its lease back.
        let granted = self.hosts[seat].granted;
        let is_proven = self.hosts[seat].lone.is_confirmed
            && granted > last_from
            && self.now < granted + end.saturating_sub(from);
        // A voter may have sent its takeover when the last lease ended, and vouch all the same.
        if self.now > last_end + ROUNDING && from > last_from.max(granted) + ROUNDING && !is_proven
        {
            self.violate(seat.group, Violation::NoLease(host, self.now - last_end));
        }
        let latest = self.groups[seat.group].invariants.lease_end(host);
        if end > latest {
            self.violate(seat.group, Violation::BeyondProof(host, end - latest));
        }
        if self.beyond_list(seat, end).is_none() {
            return;
        }
        // To read the lock takes long, so void lists are dropped only when one is in the way.
        let store = self.cluster.newest();
        self.groups[seat.group].lists.retain(|list| {
            let lock = store.lock(list.key).state;
            let is_in_force = |voters: &Voters| Some(voters.number) == lock.list();
            Some(list.index) == lock.index() || list.voters.as_ref().is_some_and(is_in_force)
        });
        if let Some(violation) = self.beyond_list(seat, end) {
            self.violate(seat.group, violation);
        }
    }

    /// Returns the lease that the machine of a group has ordered, if it leads.
    pub(super) fn lease(&self, seat: Seat) -> Option<Lease> {
        match self.hosts[seat]
            .election
            .as_ref()?
            .machine
            .vip_order()?
            .target
        {
            VipTarget::HeldUntil(lease) => Some(lease),
            VipTarget::Absent | VipTarget::Kept => None,
        }
    }

    fn beyond_list(&self, seat: Seat, end: Duration) -> Option<Violation> {
        let group = &self.groups[seat.group];
        let mut own = group
            .lists
            .iter()
            .filter(|it| it.host == seat.host && it.key == self.key(seat));
        own.find_map(|list| {
            let voters = list.voters.as_ref();
            let proof = match voters.is_some_and(|it| it.is_direct) {
                true => self.hosts[seat].granted,
                false => group.invariants.last_proof(seat.host),
            };
            self.seats_of(seat.group)
                .filter(|other| *other != seat)
                .find_map(|other| {
                    let leads =
                        proof.max(list.sent).max(self.hosts[other].vouched) + list.lock_delay;
                    (end > leads && voters.is_none_or(|it| self.is_listed(other.host, it)))
                        .then(|| Violation::BeyondList(seat.host, other.host, end - leads))
                })
        })
    }

    /// Checks an acquire that was just carried out. A host that has waited for a list deletes it, and the
    /// leader that wrote it keeps the guard.
    pub(super) fn look_at_acquire(&mut self, request: &Request, part: &Part) {
        let store = self.cluster.newest();
        let is_guarded = store.lock(part.key).state.list().is_some();
        let list = store
            .voters(part.key)
            .filter(|_| !is_guarded && !request.plan.ignores_voters);
        if list.is_some_and(|list| !self.is_listed(request.host, &list)) {
            self.violate(part.seat.group, Violation::ListIgnored(request.host));
        }
    }

    /// Checks a takeover that was just carried out: the holder's lease must be over.
    pub(super) fn look_at_takeover(&mut self, taker: Seat, holder: &SessionId) {
        let Some(seat) = self.sessions.owner(holder).map(|host| taker.on(host)) else {
            return;
        };
        let (it, restored) = (
            &self.hosts[seat],
            &self.groups[seat.group].invariants.restored,
        );
        // A restored list says nothing about a lease that the store has forgotten.
        let is_forgotten = restored
            .as_ref()
            .is_some_and(|restored| restored.came_after(it.granted));
        let (_, end) = it.lease;
        if end > self.now
            && !is_forgotten
            && self.lease(seat).is_some()
            && self.key(seat) == self.key(taker)
        {
            self.violate(
                seat.group,
                Violation::BeyondList(seat.host, taker.host, end - self.now),
            );
        }
    }

    /// Returns the list in force for the first group, if it is a direct one that was sent by then.
    pub(super) fn direct_list(&self, sent_by: Duration) -> Option<&Voters> {
        let in_force = self
            .cluster
            .newest()
            .lock(self.key_in_use(0))
            .state
            .list()?;
        let old = self.groups[0]
            .lists
            .iter()
            .filter(|list| list.sent <= sent_by);
        old.filter_map(|list| list.voters.as_ref())
            .find(|voters| voters.number == in_force && voters.is_direct)
    }

    /// Returns whether a host finds itself on a list.
    pub(super) fn is_listed(&self, host: usize, voters: &Voters) -> bool {
        let identity = self.identity(host);
        let (value, machine) = (identity.value(), Some(identity.machine));
        match self.game.broken == Some(Rule::VoterIsOneMachine) {
            true => voters.names(&value, machine),
            false => voters.lists(
                &value,
                machine,
                Some(self.hosts[host].running_plan().udp_address(host)),
            ),
        }
    }

    /// Returns the identity of a host's daemon, or of its next one.
    pub(super) fn identity(&self, host: usize) -> Identity {
        self.hosts[host].running_plan().identity
    }
}
