//! Pure: computes how long a standby waits for an abandoned lock, one that the last leader has not
//! released.

use super::{Standby, View};
use crate::election::lock::LockState;
use crate::election::machine::MachineContext;
use crate::election::rules::Rule;
use crate::election::status::LockDelay;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

impl Standby {
    /// Returns, for the status, why this host is waiting although the lock is free: a lost leader
    /// may still have a lease.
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
                if self.in_flight.is_none()
                    && core.may_take_lock()
                    && !core.sessions.is_lacking() =>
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

    /// Returns whether this host is ready to lead as soon as another program, such as keepalived,
    /// removes the VIP from this host.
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

    /// Returns until when this host must leave a free lock alone because it was not one of the last
    /// leader's voters. Those peers may still be extending that leader's lease without this host's
    /// knowledge. Returns `None` if that does not apply.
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

    /// Returns when the last leader's lease has certainly expired, whichever host that leader was.
    ///
    /// That leader sent its last successful confirmation before our consistent read showed the lock
    /// as abandoned, and its lease is no longer than its lock-delay. So the wait starts at the
    /// *response* to our read, never at its request.
    ///
    /// If the leader had voters, they may have extended its lease. A voter therefore also waits for
    /// the lock-delay after its last promise, and any other host waits for the much longer vouching
    /// limit.
    pub(super) fn waited_out(&self, core: &MachineContext, list: Option<ListNumber>) -> Timestamp {
        let lease_params = &core.params.lease_params;
        if !lease_params.keeps(Rule::AbandonedLockWaitedOut) {
            return self.not_before;
        }
        let confirmed = self.abandoned_since().unwrap_or(self.not_before);
        let vouched = core
            .vouching
            .last_at()
            .filter(|_| lease_params.keeps(Rule::VouchingIsWaitedOut));
        let as_voter = confirmed.max(vouched.unwrap_or(confirmed)) + core.wait_for(list);
        let unlisted = confirmed + core.unlisted_wait(list).unwrap_or_default();
        as_voter.max(unlisted).max(core.history.forgotten_until())
    }
}
