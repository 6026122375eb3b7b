//! Pure: keeps the paused leader's name in the pause's key up to date.
//!
//! The record also tells the operator's command that the leader knows of the pause.

use core::time::Duration;

use crate::election::call::{Call, Change};
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// How long to wait before a write is repeated. The response is not checked, because the watch on
/// the group's keys shows the result.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct PauseRecord {
    /// The index that the last write expected the key to have, and when to repeat that write.
    last_write: Option<(u64, Timestamp)>,
}

impl PauseRecord {
    /// Returns when the next write is due. `serving` is this host's session, if this host leads.
    pub(crate) fn deadline(
        &self,
        core: &MachineContext,
        serving: Option<&SessionId>,
    ) -> Option<(Timestamp, DeadlineReason)> {
        core.paused_leader_to_record(serving.is_some())?;
        let index = core.current_pause()?.index;
        let last = self.last_write.filter(|(expected, _)| *expected == index);
        let at = last.map_or(Timestamp::ZERO, |(_, retry_at)| retry_at);
        Some((at, DeadlineReason::Retry))
    }

    pub(crate) fn send(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        serving: Option<&SessionId>,
    ) {
        if self
            .deadline(core, serving)
            .is_some_and(|(at, _)| at <= now)
            && let Some(pause) = core.current_pause().cloned()
            && let Some(leader) = core.paused_leader_to_record(serving.is_some())
        {
            self.last_write = Some((pause.index, now + core.queued_timeout(RETRY_DELAY)));
            // A write that only updates the drain must also succeed after the lock has passed on.
            let is_new = pause
                .leader
                .as_ref()
                .is_none_or(|old| old.value != leader.value);
            let change = Change::RecordPausedLeader {
                session: serving.filter(|_| is_new).cloned(),
                pause,
                leader,
            };
            let timeout = core.queued_timeout(CALL_TIMEOUT);
            core.outbox.call(now, timeout, Call::Change(change));
        }
    }
}
