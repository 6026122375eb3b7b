//! Pure: decides whether a leader carries out an operator's switchover request, and when it deletes
//! a request that it rejects.

use alloc::borrow::ToOwned;
use alloc::format;
use core::time::Duration;

use super::{Leading, MAX_VIEW_AGE};
use crate::election::candidate::{Candidate, Demotion, Request};
use crate::election::machine::MachineContext;
use crate::election::machine::attempt::Attempt;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl Leading {
    /// Returns the switchover request if it was made during this tenure, and this leader has not
    /// rejected it.
    pub(super) fn new_request<'a>(&self, core: &'a MachineContext) -> Option<&'a Request> {
        let request = core.group.request()?;
        (request.index > self.tenure.taken_at()? && !self.has_dropped(request)).then_some(request)
    }

    /// Returns the pending switchover request if this leader rejects it, as
    /// `(request, delete_at, is_old)`. `delete_at` is when to delete the request from the store.
    /// `is_old` means that the request was made before this host became leader.
    pub(super) fn unwanted<'a>(
        &self,
        core: &'a MachineContext,
        own: &SessionId,
    ) -> Option<(&'a Request, Timestamp, bool)> {
        let (request, taken_at) = (core.group.request()?, self.tenure.taken_at()?);

        // Do not reject a request twice, and do not reject one that is still being handled:
        //
        // - The handover may be waiting for its turn among the process's groups.
        // - The handover may be waiting for vip-manager to remove the VIP, or for a hook.
        // - The request may be a warning of a store outage, for which this leader is still
        //   preparing.
        if core.departure.wants_permit()
            || self.is_busy(core)
            || core.voter_support.is_unprepared_for(
                request,
                core.vouched_at(),
                &core.params.lease_params,
            )
            || self.has_dropped(request)
        {
            return None;
        }
        let old = request.index <= taken_at;
        // Keep a request whose target has yet to answer, or has stopped replying to heartbeats. The
        // target will soon either reply or lose its candidate entry.
        let mut named = core.eligible(own, request.to.as_deref());
        let is_silent = |candidate: &Candidate| {
            core.roll_call.awaits(&candidate.session) || core.has_stopped_replying(candidate)
        };
        if !old && named.any(is_silent) {
            return None;
        }
        let at = self.tenure.since() + if old { MAX_VIEW_AGE } else { Duration::ZERO };
        Some((request, at, old))
    }

    pub(super) fn drop_request(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
    ) {
        let unwanted = self.unwanted(core, own);
        let Some((request, _, old)) = unwanted.filter(|(_, at, _)| now >= *at) else {
            return;
        };
        let next = core.best_of(core.eligible(own, request.to.as_deref()));
        let why = match &request.to {
            _ if old => "the request was made before this host became the leader".to_owned(),
            Some(to) if *to == core.params.value => format!("{to} is already the leader"),
            Some(to) if core.group.is_drained(to) => format!("{to} is drained"),
            Some(to) if core.group.knows_other_addresses_of(to, &core.params) => {
                format!("{to} has different VIPs configured for this group")
            }
            _ if next.is_some_and(|next| Demotion::of(next.priority).lacks_vip_manager) => {
                "vip-manager is stopped on the target host".to_owned()
            }
            _ if next.is_some() => "the target host's health check is failing".to_owned(),
            Some(to) => format!("{to} is not a standby"),
            None => "there is no standby".to_owned(),
        };
        self.dropping = Some((request.index, Some(Attempt::Due(now))));
        let is_fulfilled = old && core.is_named() || request.is_warning();
        if !is_fulfilled {
            core.notes.refused_request = Some(why);
        }
    }

    fn has_dropped(&self, request: &Request) -> bool {
        matches!(self.dropping, Some((index, _)) if index >= request.index)
    }
}
