//! Pure: for hosts on which vip-manager moves the VIP. Cancels a switchover, drain or preemption if
//! vip-manager does not remove the VIP from this host.
//!
//! If vip-manager has stopped, the VIP stays on the interface, so a handover would cause a
//! permanent split brain. The leader therefore first *vacates* the trigger key: it writes a value
//! that names no host, which tells vip-manager to remove the VIP. It keeps the lock meanwhile, and
//! resigns only after the VIP is gone. Resigning first could not be cancelled, because a session
//! that has begun to resign must never lead again.
//!
//! A cancelled move is safe, because both writes check the session and keep the lock, so even a
//! late write cannot give the lock to another host.
//!
//! The VIP can still be on two hosts (hazard H10). vip-manager removes it up to one `interval`
//! after its host has lost the lock, or never if vip-manager is cut off, frozen or dead. After a
//! stop or a failed health check, the host releases the lock regardless. And if the daemon cannot
//! see vip-manager's VIP, it hands over as if the VIP were gone, so the successor does not probe.

use core::time::Duration;

use super::vacating::Vacating;
use crate::election::call::{Answer, Failure, OpId};
use crate::election::machine::host::flap_damping::{FIRST_HOLD_DOWN, MAX_HOLD_DOWN};
use crate::election::machine::step_down::StepDown;
use crate::election::machine::{DeadlineReason, MachineContext};
use crate::election::session::SessionId;
use crate::election::status::StepDownReason;
use crate::election::time::Timestamp;

/// The delay before retrying a failed write that takes this host's name out of the trigger key, to
/// make vip-manager remove the VIP.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The delay before a refused drain is tried again, if the host is still drained. The delay does
/// not grow, so a `drain` command that starts in the meantime sees an attempt before it times out.
const DRAIN_RETRY_DELAY: Duration = Duration::from_secs(10);

/// A leader's state for planned handovers (switchovers, drains and preemptions) alongside
/// vip-manager. Each such handover first waits until vip-manager has removed the VIP from this
/// host.
#[derive(Debug, Default)]
pub(crate) struct PlannedMoves {
    pending: Option<PendingMove>,
    /// When a refused drain is tried again. `None` if the current drain has not been refused.
    drain_retry_at: Option<Timestamp>,
    /// When the last move was refused, and how long preemption pauses from then.
    preemption_pause: Option<(Timestamp, Duration)>,
}

/// A move that waits for vip-manager to remove the VIP.
#[derive(Debug)]
struct PendingMove {
    step_down: StepDown,
    vacating: Vacating,
}

impl PlannedMoves {
    /// Returns whether a handover is waiting for vip-manager to remove the VIP from this host.
    ///
    /// vip-manager keeps the VIP while the lock's key contains this host's name. So the leader has
    /// replaced that name, and must not write it back while this returns `true`.
    pub(crate) const fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Starts a planned handover, which first waits for vip-manager to remove the VIP from this
    /// host. `led_since` is when this host became leader.
    pub(crate) fn begin(&mut self, now: Timestamp, led_since: Timestamp, step_down: StepDown) {
        self.pending = Some(PendingMove {
            step_down,
            vacating: Vacating::new(now, led_since),
        });
    }

    /// Removes and returns the pending handover once its wait for vip-manager has succeeded. The
    /// leader can then carry it out.
    ///
    /// The wait succeeds when the VIP is gone. It also succeeds at its timeout, unless the VIP was
    /// seen where it would conflict with the next leader's copy.
    pub(crate) fn take_cleared(&mut self) -> Option<StepDown> {
        let cleared = self
            .pending
            .take_if(|pending| pending.step_down.plan.has_vacated)?;
        Some(cleared.step_down)
    }

    /// Returns whether the leader is pausing before another attempt to hand over for a drain. The
    /// last attempt was cancelled because vip-manager did not remove the VIP.
    pub(crate) fn is_drain_paused(&self) -> bool {
        self.drain_retry_at.is_some()
    }

    /// Allows the next attempt to hand over for a drain, if the retry delay after a cancelled
    /// attempt is over. Also clears that delay if the host is no longer drained.
    pub(crate) fn update_drain_pause(&mut self, core: &MachineContext, now: Timestamp) {
        self.drain_retry_at
            .take_if(|retry_at| *retry_at <= now || !core.is_drained());
    }

    /// Returns the earliest time at which a better candidate may preempt this leader.
    pub(crate) fn preemptible_from(&self) -> Timestamp {
        self.preemption_pause
            .map_or(Timestamp::ZERO, |(refused_at, pause)| refused_at + pause)
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        match &self.pending {
            Some(pending) => pending.vacating.deadline(),
            None => Some((self.drain_retry_at?, DeadlineReason::Retry)),
        }
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        self.update_drain_pause(core, now);
        if let Some(pending) = &mut self.pending {
            pending.vacating.send(core, now, own);
        }
    }

    /// Handles a response from the store, and ignores it unless it belongs to the pending handover.
    ///
    /// If the write that tells vip-manager to remove the VIP has failed, it is retried. Giving up
    /// the session instead would let another host add the VIP, without proof that vip-manager has
    /// removed it here.
    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) {
        if let Some(pending) = &mut self.pending
            && !pending.vacating.completed(core, now, op, result)
        {
            pending.vacating = Vacating::new(now, now + WRITE_RETRY_DELAY);
        }
    }

    /// Handles [`Event::AddressChecked`](crate::election::machine::Event::AddressChecked). If
    /// vip-manager has not removed the VIP in time, cancels the pending handover and returns its
    /// step-down reason.
    pub(crate) fn address_checked(
        &mut self,
        core: &MachineContext,
        now: Timestamp,
        stays_for: Option<Duration>,
        is_seen: bool,
    ) -> Option<StepDownReason> {
        let pending = self.pending.as_mut()?;
        if !pending.vacating.address_checked(now, stays_for) {
            return None;
        }
        if !is_seen {
            pending.step_down.plan.has_vacated = true;
            return None;
        }
        self.pause_preemption(now);
        self.drain_retry_at = core.is_drained().then(|| now + DRAIN_RETRY_DELAY);
        self.pending.take().map(|refused| refused.step_down.reason)
    }

    /// Delays the next drain or preemption after `before-standby` has cancelled a move. Each
    /// attempt interrupts the VIP, so the delay grows for a drain too.
    pub(crate) fn record_failed_hook(&mut self, core: &MachineContext, now: Timestamp) {
        self.pause_preemption(now);
        self.drain_retry_at = core.is_drained().then(|| self.preemptible_from());
    }

    fn pause_preemption(&mut self, now: Timestamp) {
        let pause = self
            .preemption_pause
            .map_or(FIRST_HOLD_DOWN, |(_, pause)| (pause * 2).min(MAX_HOLD_DOWN));
        self.preemption_pause = Some((now, pause));
    }
}
