//! Pure: until when a standby waits for a lock that the last leader has not released.

use super::{Standby, View};
use crate::election::lock::LockState;
use crate::election::machine::MachineContext;
use crate::election::rules::Rule;
use crate::election::status::LockDelay;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

impl Standby {
    /// Returns what we wait for if the lock is free, but a leader that was lost may still act.
    pub(crate) fn lock_delay(&self, core: &MachineContext, now: Timestamp) -> Option<LockDelay> {
        if let Some(until) = self.unlisted_until(core).filter(|until| now < *until) {
            return Some(LockDelay::Unlisted(until));
        }
        match &self.view {
            View::Known(LockState::Abandoned { .. } | LockState::Released { .. })
                if self.delayed =>
            {
                Some(LockDelay::Refused)
            }
            View::Known(LockState::Abandoned { list, .. })
                if self.under_way.is_none() && core.may_lead() && !core.sessions.is_lacking() =>
            {
                let expected_at = core.first_leader.expected_unused_at(core.failover_times());
                let unused_at = core.unused_at().or(expected_at).unwrap_or(Timestamp::ZERO);
                Some(LockDelay::Until(
                    self.waited_out(core, *list).max(unused_at),
                ))
            }
            View::Known(_) | View::Unknown | View::Ours(_) => None,
        }
    }

    /// Returns whether this host waits for nothing but another program to take the address off it.
    pub(crate) fn is_prepared(&self, core: &MachineContext, now: Timestamp) -> bool {
        core.inherits()
            && match &self.view {
                View::Known(LockState::Released { .. }) => now >= core.history.forgotten_until(),
                View::Known(LockState::Abandoned { list, .. }) => {
                    core.would_lead_first()
                        && core.unused_at().is_some()
                        && now >= self.waited_out(core, *list)
                }
                View::Known(_) | View::Unknown | View::Ours(_) => false,
            }
    }

    /// Returns until when this host waits for a free lock because it was no voter of the last leader.
    fn unlisted_until(&self, core: &MachineContext) -> Option<Timestamp> {
        let by_list = match &self.view {
            View::Known(LockState::Abandoned { list, .. }) => {
                let wait = core.unlisted_wait(*list).zip(self.abandoned_since());
                wait.map(|(wait, since)| since + wait)
            }
            View::Known(LockState::Released { .. }) => None,
            View::Known(_) | View::Unknown | View::Ours(_) => return None,
        };
        by_list.max(core.history.forgotten_unlisted_until())
    }

    /// Returns when the last leader's lease is certainly over, whoever that leader was.
    ///
    /// That leader sent its last successful confirm before the key was in the state that we have
    /// proven, and its lease is no longer than its lock-delay. So the wait counts from the *answer*
    /// of our proof, never from its request. If the leader relied on voters, the wait also counts
    /// from when this host last vouched, or is much longer if this host is none of them.
    pub(super) fn waited_out(&self, core: &MachineContext, list: Option<ListNumber>) -> Timestamp {
        let terms = &core.params.terms;
        if !terms.keeps(Rule::UncleanEndingWaitedOut) {
            return self.not_before;
        }
        let proven = self.abandoned_since().unwrap_or(self.not_before);
        let vouched = core
            .vouching
            .last_at()
            .filter(|_| terms.keeps(Rule::VouchingIsWaitedOut));
        let as_voter = proven.max(vouched.unwrap_or(proven)) + core.wait_for(list);
        let unlisted = proven + core.unlisted_wait(list).unwrap_or_default();
        as_voter.max(unlisted).max(core.history.forgotten_until())
    }
}
