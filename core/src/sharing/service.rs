//! Pure: the Consul service whose check shows that this process lives. All groups of a session
//! class share one.

use alloc::collections::BTreeSet;
use core::time::Duration;

use super::LocalGroupId;
use crate::election::call::{Answer, Call, Failure, FailureKind};
use crate::election::time::Timestamp;

/// When a group has passed the check, this also counts for the other groups, for this part of the time
/// between two calls of a group. With a lock-delay below 2.5 s, when a group passes the check every 0.4 s,
/// that is 50 ms, of the 70 ms that the shortest liveness TTL leaves over.
const FRESH: u32 = 8;

/// The same for a group that passes the check this seldom: there, the kernel removes the address in time
/// whenever the session ends.
const FRESH_IF_SELDOM: u32 = 2;
const SELDOM: Duration = Duration::from_millis(800);

#[derive(Debug, Default)]
pub(super) struct Service {
    /// The groups that need the service, and those of them that lead on this host.
    groups: BTreeSet<LocalGroupId>,
    leaders: BTreeSet<LocalGroupId>,
    /// Whether any group leads, as the agent knows it. `None` if the agent does not know the
    /// service, or while a request about it is under way.
    registered_leads: Option<bool>,
    fed_at: Option<Timestamp>,
}

impl Service {
    /// Records whether a group leads. Returns the call that tells the agent, if one is needed.
    pub(super) fn set_leads(&mut self, group: LocalGroupId, leads: bool) -> Option<Call> {
        self.groups.insert(group);
        match leads {
            true => self.leaders.insert(group),
            false => self.leaders.remove(&group),
        };
        self.news()
    }

    /// Records whether a group leads, if the agent need not be told. Returns whether that is so.
    pub(super) fn has_registered(&mut self, group: LocalGroupId, leads: bool) -> bool {
        let others = self.leaders.len() > usize::from(self.leaders.contains(&group));
        let is_known = self.registered_leads == Some(leads || others);
        is_known && self.set_leads(group, leads).is_none()
    }

    fn news(&mut self) -> Option<Call> {
        let leads = !self.leaders.is_empty();
        self.registered_leads.take_if(|known| *known != leads);
        let call = Call::RegisterLivenessCheck { leads };
        self.registered_leads.is_none().then_some(call)
    }

    pub(super) fn record_registration(&mut self, leads: bool) {
        self.registered_leads = Some(leads);
    }

    /// Records that the agent may not know the service any more.
    pub(super) fn forget(&mut self) {
        self.registered_leads = None;
    }

    pub(super) fn was_passed_recently(&self, now: Timestamp, timeout: Duration) -> bool {
        let part = if timeout >= SELDOM {
            FRESH_IF_SELDOM
        } else {
            FRESH
        };
        let fresh = |at: Timestamp| now.since(at) < timeout / part;
        self.registered_leads.is_some() && self.fed_at.is_some_and(fresh)
    }

    pub(super) fn record_pass(&mut self, now: Timestamp, result: &Result<Answer, Failure>) {
        match result {
            Ok(_) => self.fed_at = Some(now),
            // The agent was restarted.
            Err(failure) if failure.kind == FailureKind::CheckMissing => self.forget(),
            Err(_) => {}
        }
    }

    /// Records that a group does not need the service any more. Returns the call to make to the
    /// agent, if one is needed.
    pub(super) fn remove_group(&mut self, group: LocalGroupId) -> Option<Call> {
        self.depart(group);
        if self.groups.is_empty() {
            self.registered_leads = None;
            return Some(Call::DeregisterLivenessCheck);
        }
        self.news()
    }

    pub(super) fn depart(&mut self, group: LocalGroupId) {
        self.groups.remove(&group);
        self.leaders.remove(&group);
    }
}
