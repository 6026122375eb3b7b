//! Pure: checks each lease against every voter list that is active or may still be committed.
//!
//! A leader must assume that a list was committed as soon as it was sent, and that its session
//! ended right after the last lock confirmation. A host on the list may lead one lock-delay after
//! that, or after it last vouched. If the list permits a fast takeover, a read is no confirmation.
//! A lease that lasts longer is a violation, even if this schedule causes no split brain.

use std::time::Duration;

use vip_core::election::call::{Call, Change};
use vip_core::election::lease::Lease;
use vip_core::election::lock::{LockState, VACANT};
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

/// A sent request that writes a voter list. It is considered even if it gets lost, or its process
/// ends.
#[derive(Debug)]
pub(super) struct SentList {
    host: usize,
    key: &'static str,
    sent: Duration,
    /// The index of the lock that the request checks.
    index: u64,
    /// The new voter list. `None` removes the list, so that every host may lead.
    voters: Option<Voters>,
    lock_delay: Duration,
}

impl World<'_> {
    /// Records a request if it writes a voter list.
    pub(super) fn record_list(&mut self, request: &Request, part: &Part) {
        self.check_leader_only_request(part);
        let Call::Change(Change::SetVoters { index, voters, .. }) = &part.call else {
            return;
        };
        let direct = voters.as_ref().filter(|list| list.is_direct);
        let group = &mut self.groups[part.seat.group];
        group.direct_lists.extend(direct.map(|list| list.number));
        // Until it handles its next lock confirmation, a leader relies on an index that the
        // restored store has forgotten and may reuse (hazard H12).
        let restored = &group.invariants.restored;
        let confirmation = match &self.hosts[part.seat].election {
            Some(election) => election.confirmation_at_list,
            None => group.invariants.last_confirmation(request.host),
        };
        if restored
            .as_ref()
            .is_some_and(|restored| restored.came_after(confirmation))
        {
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
                .map_or(request.plan.lock_delay, |list| list.lock_delay),
        });
        self.check_lease(part.seat);
    }

    /// Checks the lease that a host's state machine has set, if the host leads.
    pub(super) fn check_lease(&mut self, seat: Seat) {
        let Some(lease) = self.lease(seat) else {
            return;
        };
        let (host, clock) = (seat.host, self.hosts[seat.host].clock);
        let (from, end) = (clock.when(lease.confirmed_at()), clock.when(lease.end()));
        let (last_from, last_end) = std::mem::replace(&mut self.hosts[seat].lease, (from, end));
        // A leader that is its own only voter vouches for itself in the same step in which a new
        // lock confirmation revives its lease.
        let granted = self.hosts[seat].granted;
        let has_confirmation = self.hosts[seat].lone.is_confirmed
            && granted > last_from
            && self.now < granted + end.saturating_sub(from);
        // Voters must not revive an expired lease: a voter may have sent its takeover when the
        // lease ended, and still vouch.
        if self.now > last_end + ROUNDING
            && from > last_from.max(granted) + ROUNDING
            && !has_confirmation
        {
            self.violate(seat.group, Violation::NoLease(host, self.now - last_end));
        }
        let latest = self.groups[seat.group].invariants.lease_end(host);
        if end > latest {
            self.violate(
                seat.group,
                Violation::BeyondConfirmation(host, end - latest),
            );
        }
        if self.beyond_list(seat, end).is_none() {
            return;
        }
        // Reading the lock is slow, so obsolete lists are dropped only when one would cause a
        // violation.
        let store = self.cluster.newest();
        self.groups[seat.group].lists.retain(|list| {
            let lock = store.lock(list.key).state;
            // A standby that repairs a damaged lock links it to the stored list again. No host
            // trusts that list's lock-delay, because the repaired lock is vacant.
            let is_repaired =
                matches!(&lock, LockState::Abandoned { value, .. } if value == VACANT);
            let is_active = |voters: &Voters| Some(voters.number) == lock.list() && !is_repaired;
            Some(list.index) == lock.index() || list.voters.as_ref().is_some_and(is_active)
        });
        if let Some(violation) = self.beyond_list(seat, end) {
            self.violate(seat.group, violation);
        }
    }

    /// Returns the lease that a group's state machine has set, if it leads.
    pub(super) fn lease(&self, seat: Seat) -> Option<Lease> {
        match self.hosts[seat]
            .election
            .as_ref()?
            .machine
            .desired_vip_state()?
            .target
        {
            VipTarget::HeldUntil(lease) => Some(lease),
            VipTarget::Absent | VipTarget::Kept if self.has_hooks() => self.lease_in_status(seat),
            VipTarget::Absent | VipTarget::Kept => None,
        }
    }

    fn beyond_list(&self, seat: Seat, end: Duration) -> Option<Violation> {
        let group = &self.groups[seat.group];
        let mut own = group
            .lists
            .iter()
            .filter(|other| other.host == seat.host && other.key == self.key(seat));
        own.find_map(|list| {
            let voters = list.voters.as_ref();
            let confirmation = match voters.is_some_and(|list| list.is_direct) {
                true => self.hosts[seat].granted,
                false => group.invariants.last_confirmation(seat.host),
            };
            self.seats_of(seat.group)
                .filter(|other| *other != seat)
                .find_map(|other| {
                    let leads = confirmation.max(list.sent).max(self.hosts[other].vouched)
                        + list.lock_delay;
                    (end > leads && voters.is_none_or(|list| self.is_listed(other.host, list)))
                        .then(|| Violation::BeyondList(seat.host, other.host, end - leads))
                })
        })
    }

    /// Checks that a committed acquire did not ignore a voter list. A host that has waited out a
    /// list deletes it, and the leader that wrote the list keeps the lock's reference to it.
    pub(super) fn check_acquire(&mut self, request: &Request, part: &Part) {
        let store = self.cluster.newest();
        let is_guarded = store.lock(part.key).state.list().is_some();
        let list = store
            .voters(part.key)
            .filter(|_| !is_guarded && !request.plan.ignores_voters);
        if list.is_some_and(|list| !self.is_listed(request.host, &list)) {
            self.violate(part.seat.group, Violation::ListIgnored(request.host));
        }
    }

    /// Checks that the previous holder's lease had ended when a fast takeover was committed.
    pub(super) fn check_takeover(&mut self, taker: Seat, holder: &SessionId) {
        let Some(seat) = self.sessions.owner(holder).map(|host| taker.on(host)) else {
            return;
        };
        let (seat_state, restored) = (
            &self.hosts[seat],
            &self.groups[seat.group].invariants.restored,
        );
        // A restored voter list does not cover a lease that the store has forgotten.
        let is_forgotten = restored
            .as_ref()
            .is_some_and(|restored| restored.came_after(seat_state.granted));
        let (_, end) = seat_state.lease;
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

    /// Returns the first group's active voter list, if it permits a fast takeover and was sent no
    /// later than `sent_by`.
    pub(super) fn direct_list(&self, sent_by: Duration) -> Option<&Voters> {
        let active_list = self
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
            .find(|voters| voters.number == active_list && voters.is_direct)
    }

    /// Returns whether a host recognises itself on the voter list `voters`.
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

    /// Returns the identity of a host's running daemon, or of its next one if none is running.
    pub(super) fn identity(&self, host: usize) -> Identity {
        self.hosts[host].running_plan().identity
    }
}
