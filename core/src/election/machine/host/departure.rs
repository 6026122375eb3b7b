//! Pure: tracks whether this host is shutting down, whether it may give up its lock yet, and why it
//! last stepped down.
//!
//! A shutdown has two stages. First the host *withdraws*: it is no longer a candidate for
//! leadership. Then it *stops*: it gives up the VIP, the lock and its session.
//!
//! In a process with many groups, the groups take turns at giving up their locks. A group's turn is
//! called a *permit*.
//!
//! Invariant: neither stage of a shutdown is ever undone, and stopping implies withdrawing. A
//! permit is valid only during the call of `Machine::step` that receives it.

use crate::election::pacing::Pacing;
use crate::election::status::StepDownReason;

#[derive(Debug, Default)]
pub(crate) struct Departure {
    is_stopping: bool,
    /// Whether this host is shutting down, or is about to.
    has_withdrawn: bool,
    wants_permit: bool,
    has_permit: bool,
    /// Why this host last stepped down or gave up its session.
    reason: Option<StepDownReason>,
}

impl Departure {
    pub(crate) const fn withdraw(&mut self) {
        self.has_withdrawn = true;
    }

    pub(crate) const fn has_withdrawn(&self) -> bool {
        self.has_withdrawn
    }

    pub(crate) const fn stop(&mut self) {
        (self.has_withdrawn, self.is_stopping) = (true, true);
    }

    pub(crate) const fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Records whether it is this group's turn to give up its lock (`has_permit`). Call this at the
    /// start of each step of the state machine.
    ///
    /// This also cancels the group's request for a turn. If the group still needs one,
    /// `take_permit` requests it again.
    pub(crate) const fn reconsider(&mut self, has_permit: bool) {
        (self.wants_permit, self.has_permit) = (false, has_permit);
    }

    pub(crate) const fn wants_permit(&self) -> bool {
        self.wants_permit
    }

    /// Returns `Some` if this group may give up its lock now. Otherwise asks the process for a
    /// permit to do so, and the group keeps leading until the permit arrives.
    ///
    /// Permits keep a process with a thousand groups from handing them all over at once. No permit
    /// is needed while the store is unreachable. No handover can succeed then, and a stopping
    /// process must not leave its VIPs behind.
    pub(crate) fn take_permit(&mut self, pacing: &Pacing, is_store_silent: bool) -> Option<()> {
        let may_leave = self.has_permit || is_store_silent || !pacing.handover_needs_permit;
        self.wants_permit = !may_leave;
        may_leave.then_some(())
    }

    pub(crate) fn record_reason(&mut self, reason: StepDownReason) {
        self.reason = Some(reason);
    }

    pub(crate) const fn reason(&self) -> Option<&StepDownReason> {
        self.reason.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_in_one_process_each_need_a_concurrency_permit_to_shut_down() {
        let mut departure = Departure::default();
        assert!(departure.take_permit(&Pacing::SINGLE, false).is_some());
        assert!(departure.take_permit(&Pacing::SEVERAL, true).is_some());
        assert!(departure.take_permit(&Pacing::SEVERAL, false).is_none());
        assert!(departure.wants_permit());
        departure.reconsider(true);
        assert!(departure.take_permit(&Pacing::SEVERAL, false).is_some());
        departure.reconsider(false);
        assert!(departure.take_permit(&Pacing::SEVERAL, false).is_none());
    }
}
