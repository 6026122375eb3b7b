//! Pure: lets a leader whose lease has just expired regain it before a standby uses the fast
//! takeover, which takes the lock even though the leader's session still holds it.
//!
//! The former leader keeps sending heartbeats, but no longer asks for promises not to take the
//! lock. A standby that receives them waits for one more lock-delay, in which the former leader can
//! get a new lease by writing to the lock. So the same host leads again after an outage of the
//! whole network.

use super::Standby;
use crate::election::machine::{DeadlineReason, MachineContext};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(super) struct Lapse {
    pub(super) since: Timestamp,
    beat_at: Timestamp,
}

impl Standby {
    /// Creates the standby state for a host whose lease as leader has just expired.
    pub(crate) fn lapsed(core: &MachineContext, now: Timestamp, late: u32) -> Self {
        let lapse = Lapse {
            since: now,
            beat_at: now,
        };
        Self {
            lapse: core.voter_support.may_have_direct_list().then_some(lapse),
            late,
            ..Self::in_doubt(now)
        }
    }

    /// Returns when to send the next heartbeat while this host tries to regain its expired lease.
    ///
    /// These heartbeats delay a takeover by the standbys. They stop once the configured
    /// `lock-delay` has passed. Otherwise a host that cannot regain its lease would block a
    /// failover forever, because standbys end only the session of a silent leader.
    pub(super) fn beat_deadline(
        &self,
        core: &MachineContext,
    ) -> Option<(Timestamp, DeadlineReason)> {
        let Lapse { since, beat_at } = self.lapse.as_ref()?;
        (*beat_at < *since + core.params.lease_params.lock_delay())
            .then_some((*beat_at, DeadlineReason::Heartbeat))
    }

    pub(crate) fn beat_now(&mut self, now: Timestamp) {
        if let Some(lapse) = &mut self.lapse {
            lapse.beat_at = lapse.beat_at.min(now);
        }
    }

    pub(super) fn beat(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        let is_due = self.beat_deadline(core).is_some_and(|(at, _)| at <= now);
        if let (true, Some(lapse)) = (is_due, &mut self.lapse) {
            lapse.beat_at = now + core.beat_without_vouch_request(now, own);
        }
    }
}
