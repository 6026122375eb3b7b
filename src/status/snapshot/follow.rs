//! Pure: stores the state of a daemon in Patroni mode in the same snapshot as an election's, so
//! that hooks, metrics and the status page work in both modes.

use std::collections::BTreeMap;
use std::time::SystemTime;

use vip_core::election::health::Health;
use vip_core::election::status::Status;
use vip_core::election::time::Timestamp;
use vip_core::follow::Seen;

use super::Snapshot;
use super::update::differ;
use crate::status::Role;
use crate::status::change::Cause;
use crate::status::hosts::HostState;

/// The state that a daemon in Patroni mode publishes after each run of its event loop.
pub(crate) struct Following {
    pub(crate) status: Status,
    /// This host's member name in Patroni.
    pub(crate) name: String,
    /// Why this host holds the VIP, or why it does not.
    pub(crate) why: (Cause, String),
    pub(crate) term: u64,
    pub(crate) held: bool,
    /// Whether another host leads.
    pub(crate) replaced: bool,
    pub(crate) chosen: Option<Seen>,
    /// Patroni's members by name. A member is `HostState::Ready` if its vip-elector daemon replies.
    pub(crate) members: BTreeMap<String, HostState>,
}

impl Snapshot {
    /// Updates the snapshot after a run of the event loop in Patroni mode. Returns whether anything
    /// has changed other than an extension of the lease.
    pub(crate) fn follow(&mut self, at: SystemTime, now: Timestamp, state: Following) -> bool {
        let (before, role) = self.replace_status(at, state.status);
        let why_not = (role != Role::Leader).then(|| state.why.1.clone());
        let has_changed =
            differ(&before, &self.status) || state.held != self.held || why_not != self.why_not;
        let is_still_unhealthy =
            state.why.0 == Cause::Unhealthy && matches!(before.health, Health::Bad(_));
        if why_not != self.why_not && !is_still_unhealthy {
            self.why_since = at;
        }
        self.why_not = why_not;
        if role != self.role {
            self.change_role(at, role, state.why);
            self.term = (role == Role::Leader).then_some(state.term);
        }
        self.set_held(state.held);
        (self.replaced, self.loop_ran_at) = (state.replaced, now);
        (self.about.value, self.chosen) = (state.name, state.chosen);
        let ready = state
            .members
            .values()
            .filter(|part| **part == HostState::Ready);
        self.candidates = (!state.members.is_empty()).then(|| ready.count());
        let leader = self.leader().map(str::to_owned);
        self.moves.follow(at, leader.as_deref());
        self.observed_hosts
            .follow(at, leader.as_deref(), &state.members);
        has_changed
    }
}
