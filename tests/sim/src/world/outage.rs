//! Pure: an outage of the whole network, and who leads afterwards.

use std::time::Duration;

use vip_core::election::call::{Call, Change};
use vip_core::election::lock::LockState;

use super::World;
use crate::fault::{Fault, Ways};
use crate::group::Seat;
use crate::invariants::Violation;
use crate::request::KEY;

/// How long the entry of a candidate may take to reach a standby, through a server that lags.
const NOTICED: Duration = Duration::from_millis(500);

/// What the last leader has done since such an outage.
#[derive(Debug, Default)]
pub(super) struct LastLeader {
    /// When it last asked to be a candidate.
    stands_since: Duration,
    has_asked_for_lock: bool,
}

impl World<'_> {
    /// Cuts every host off from the others, the clients and the store, or with `heal` ends that.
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

    /// Checks that no host asks for the lock before the last leader does, if that is a candidate again and nothing has
    /// happened but such an outage.
    pub(super) fn look_at_head_start(&mut self, seat: Seat, call: &Call) {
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
            self.last_leader.has_asked_for_lock = true;
            self.tally.saw("leaders that went first after an outage");
        } else if self.is_on_time(last) {
            self.violation = Some(Violation::LastLeaderOvertaken(seat.host));
        }
    }

    /// A store that elects its own leader just then may lose that host's read or its acquire. Nobody waits for another try.
    fn is_on_time(&self, last: Seat) -> bool {
        let LastLeader {
            stands_since,
            has_asked_for_lock,
        } = self.last_leader;
        let waits = self.hosts[last].election.as_ref().is_some_and(|it| {
            it.last_read <= stands_since && it.machine.status().lock_delay.is_some()
        });
        waits && !has_asked_for_lock && self.now > stands_since + NOTICED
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
            .any(|it| it.value == value);
        (is_back && value == self.identity(last).value()).then_some(Seat::first(last))
    }
}
