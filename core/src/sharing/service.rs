//! Pure: the Consul service that carries this process's liveness check, by which Consul detects a
//! dead daemon. All groups whose sessions have the same settings share one service.

use alloc::collections::BTreeSet;
use core::time::Duration;

use super::LocalGroupId;
use crate::election::call::{Answer, Call, Failure, FailureKind};
use crate::election::time::Timestamp;

/// Limits redundant refreshes of the Consul TTL check that several groups share. A group skips its
/// refresh if the last one is younger than the refresh interval divided by this number.
///
/// Skipping can delay a refresh by that long. For example, a lock-delay below 2.5 s gives an
/// interval of 0.4 s, and so a delay of up to 50 ms. That is safe, because even the shortest TTL
/// tolerates a delay of 70 ms.
const FRESH: u32 = 8;

/// Replaces `FRESH` if the shared TTL check's refresh interval is `SLOW_REFRESH_INTERVAL` or
/// longer. One group's refresh then serves the others for half of the interval.
///
/// The longer delay is safe. The interval is only that long if protection from split brain does not
/// depend on when the check expires.
const FRESH_IF_SLOW: u32 = 2;
const SLOW_REFRESH_INTERVAL: Duration = Duration::from_millis(800);

#[derive(Debug, Default)]
pub(super) struct Service {
    /// The groups that need the service. `leaders` has those of them that this host leads.
    groups: BTreeSet<LocalGroupId>,
    leaders: BTreeSet<LocalGroupId>,
    /// Whether the service, as registered with the Consul agent, says that this host leads a group.
    /// `None` if the agent may not know the service, or while a new registration is in flight.
    registered_leads: Option<bool>,
    refreshed_at: Option<Timestamp>,
}

impl Service {
    /// Records whether this host leads a group. Returns the call that updates the Consul agent, if
    /// one is needed.
    pub(super) fn set_leads(&mut self, group: LocalGroupId, leads: bool) -> Option<Call> {
        self.groups.insert(group);
        match leads {
            true => self.leaders.insert(group),
            false => self.leaders.remove(&group),
        };
        self.pending_update()
    }

    /// Returns whether the daemon's service in Consul is already registered correctly, given that
    /// this host leads `group` or not (`leads`). The registration only says whether the host leads
    /// any group at all, so many changes do not affect it.
    ///
    /// `leads` is recorded only if the result is `true`.
    pub(super) fn has_registered(&mut self, group: LocalGroupId, leads: bool) -> bool {
        let others = self.leaders.len() > usize::from(self.leaders.contains(&group));
        let is_known = self.registered_leads == Some(leads || others);
        is_known && self.set_leads(group, leads).is_none()
    }

    fn pending_update(&mut self) -> Option<Call> {
        let leads = !self.leaders.is_empty();
        self.registered_leads.take_if(|known| *known != leads);
        let call = Call::RegisterLivenessCheck { leads };
        self.registered_leads.is_none().then_some(call)
    }

    pub(super) fn record_registration(&mut self, leads: bool) {
        self.registered_leads = Some(leads);
    }

    /// Records that the Consul agent may have lost the service, so that it must be registered
    /// again.
    pub(super) fn forget(&mut self) {
        self.registered_leads = None;
    }

    pub(super) fn was_passed_recently(&self, now: Timestamp, timeout: Duration) -> bool {
        let part = if timeout >= SLOW_REFRESH_INTERVAL {
            FRESH_IF_SLOW
        } else {
            FRESH
        };
        let fresh = |at: Timestamp| now.since(at) < timeout / part;
        self.registered_leads.is_some() && self.refreshed_at.is_some_and(fresh)
    }

    pub(super) fn record_pass(&mut self, now: Timestamp, result: &Result<Answer, Failure>) {
        match result {
            Ok(_) => self.refreshed_at = Some(now),
            // The Consul agent has lost the check, as happens when it restarts.
            Err(failure) if failure.kind == FailureKind::CheckMissing => self.forget(),
            Err(_) => {}
        }
    }

    /// Records that a group no longer needs the service. Returns the call that updates or
    /// deregisters the service, if one is needed.
    pub(super) fn remove_group(&mut self, group: LocalGroupId) -> Option<Call> {
        self.depart(group);
        if self.groups.is_empty() {
            self.registered_leads = None;
            return Some(Call::DeregisterLivenessCheck);
        }
        self.pending_update()
    }

    pub(super) fn depart(&mut self, group: LocalGroupId) {
        self.groups.remove(&group);
        self.leaders.remove(&group);
    }
}
