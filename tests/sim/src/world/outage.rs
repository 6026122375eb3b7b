//! Pure: models a total network outage, and checks that the last leader goes first afterwards.

use std::time::Duration;

use vip_core::election::call::{Call, Change};
use vip_core::election::lock::LockState;

use super::World;
use crate::fault::{Fault, Ways};
use crate::group::Seat;
use crate::invariants::Violation;
use crate::request::KEY;

/// How long a new candidate entry may take to reach a standby through a lagging server.
const NOTICED: Duration = Duration::from_millis(500);

/// What the last leader has done since a total network outage.
#[derive(Debug, Default)]
pub(super) struct LastLeader {
    /// When the last leader most recently registered as a candidate.
    stands_since: Duration,
    has_requested_lock: bool,
}

impl World<'_> {
    /// Cuts every host off from the others, the clients and the store, or with `heal` reconnects
    /// them.
    pub(super) fn cut_all(&mut self, splits_store: bool, heal: bool) {
        self.last_leader = LastLeader::default();
        for node in 0..self.nodes.len() {
            if splits_store {
                self.network.isolate(node, Ways::Both, heal);
            } else {
                self.network.cut_port(node, heal);
                self.network.cut_local(node, Ways::Both, heal);
            }
        }
    }

    /// Checks that no host requests the lock before the last leader does. Applies if a total
    /// network outage was the only fault, and the last leader is a candidate again.
    pub(super) fn check_head_start(&mut self, seat: Seat, call: &Call) {
        let is_last = self.groups[0].last_holder == Some(seat.host);
        if is_last && matches!(call, Call::Change(Change::RegisterCandidate(_))) {
            self.last_leader.stands_since = self.now;
        }
        if !matches!(call, Call::Change(Change::Acquire { .. })) {
            return;
        }
        let Some(last) = self.returned_leader() else {
            return;
        };
        if is_last {
            self.last_leader.has_requested_lock = true;
            self.tally.saw("leaders that went first after an outage");
        } else if self.is_on_time(last) {
            self.violation = Some(Violation::LastLeaderOvertaken(seat.host));
        }
    }

    /// Returns whether the last leader is still on its first attempt to take the lock, so that
    /// others must wait for it. A raft election may lose its read or acquire, and other hosts need
    /// not wait for a retry.
    fn is_on_time(&self, last: Seat) -> bool {
        let LastLeader {
            stands_since,
            has_requested_lock,
        } = self.last_leader;
        let waits = self.hosts[last].election.as_ref().is_some_and(|election| {
            election.last_read <= stands_since && election.machine.status().lock_delay.is_some()
        });
        waits && !has_requested_lock && self.now > stands_since + NOTICED
    }

    fn returned_leader(&self) -> Option<Seat> {
        let mut faults = self.disturbances();
        let (Some(Fault::Outage { .. }), None) = (faults.next(), faults.next()) else {
            return None;
        };
        let (store, last) = (self.cluster.newest(), self.groups[0].last_holder?);
        let LockState::Abandoned { value, .. } = store.lock(KEY).state else {
            return None;
        };
        let is_back = store
            .group(KEY)
            .candidates
            .iter()
            .any(|entry| entry.value == value);
        (is_back && value == self.identity(last).value()).then_some(Seat::first(last))
    }
}
