//! Pure: a leader whose lease has run out under a direct list, and that may still hold the lock.
//!
//! It goes on sending heartbeats, which ask for no vouch. A voter that hears them leaves it one lock-delay to write,
//! so the same host goes on after a silence of everybody.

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
    /// Returns the standby that a leader becomes when its lease runs out.
    pub(crate) fn lapsed(core: &MachineContext, now: Timestamp, late: u32) -> Self {
        let lapse = Lapse {
            since: now,
            beat_at: now,
        };
        Self {
            lapse: core.backing.may_have_direct_list().then_some(lapse),
            late,
            ..Self::in_doubt(now)
        }
    }

    /// They end after the usual lock-delay: a host that hears them does not end the session either.
    pub(super) fn beat_deadline(
        &self,
        core: &MachineContext,
    ) -> Option<(Timestamp, DeadlineReason)> {
        let Lapse { since, beat_at } = self.lapse.as_ref()?;
        (*beat_at < *since + core.params.terms.lock_delay())
            .then_some((*beat_at, DeadlineReason::Heartbeat))
    }

    pub(super) fn beat(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        let is_due = self.beat_deadline(core).is_some_and(|(at, _)| at <= now);
        if let (true, Some(lapse)) = (is_due, &mut self.lapse) {
            lapse.beat_at = now + core.beat_without_question(now, own);
        }
    }
}
