//! Pure: before the first leader of a key takes the lock, it probes whether the VIP is in use.
//!
//! A lock excludes only the hosts that use the same key. A host with a mistyped key is alone in an
//! election of its own, and only a probe can reveal that. The group that owns the VIP may be in the
//! middle of a failover, so one probe is not enough: probes must go unanswered for longer than a
//! failover takes.
//!
//! While another program, such as keepalived, has the VIP on this very host, unanswered probes say
//! nothing about that program's standby, which would add the VIP at the same time as we do. So this
//! time shortens the wait only if an operator has named this host in a switchover.
//!
//! The operator may be wrong, or may have restarted that standby since. So for as long as the
//! skipped wait would have lasted, this host steps down if any other machine has the VIP, and
//! resets the key as if it had never had a leader.
//!
//! Invariant: the VIP is considered unused only after an unbroken series of unanswered probes that
//! has lasted longer than a failover.
//!
//! The wait can fail to prevent two locks for one VIP (hazard H8):
//!
//! - An operator ends the wait, or no host of the other group has the VIP during the whole wait.
//! - This host can probe no other machine, or mistakes the VIP's holder for a gateway.
//! - On the private etcd, `join` moves a VIP to another key only when all hosts have given it up.
//!   That check overlooks a host that is off and was dropped from the site, if that host was
//!   retired or ran none of the remaining groups. Only a tombstone stops that host when it returns.
//! - If a group's name is reused, `join` normally makes the first leader wait. The VIP is probed
//!   only once instead if the old group still runs, or if its leader was lost while it had a voter
//!   list.

use alloc::format;

use super::failover_times::{FailoverTimes, PROBES};
use crate::election::machine::Action;
use crate::election::status::{Occupant, StepDownReason};
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct FirstLeader {
    /// When the next probe is due; `None` before the first one.
    due: Option<Timestamp>,
    /// When the probe in flight was requested.
    probed_at: Option<Timestamp>,
    /// The number of probes since the wait was last restarted.
    probes: u32,
    /// When the first of the current run of unanswered probes ended.
    silent_since: Option<Timestamp>,
    /// When probes had gone unanswered for long enough to consider the VIP unused.
    unused_at: Option<Timestamp>,
    /// The last machine that replied to a probe.
    occupant: Option<Occupant>,
    /// The times of the first and the last reply to a probe.
    answered: Option<(Timestamp, Timestamp)>,
    /// Whether this host is probing ahead of time, while another program such as keepalived still
    /// has the VIP on this host. It does so only if an operator has named it in a switchover.
    is_ahead: bool,
    /// The end of the period in which this host steps down if another machine has the VIP.
    ///
    /// An operator can let this host probe in advance, while a local program such as keepalived
    /// still has the VIP. The host then does not wait again after that program has removed the VIP.
    /// This period replaces that wait, and ends when it would have. `None` if no wait is being
    /// skipped.
    skipped_until: Option<Timestamp>,
    /// Another machine that was found to have the VIP. Set until this host has stepped down because
    /// of it.
    conflicting_host: Option<Occupant>,
}

impl FirstLeader {
    /// Stops waiting for the result of the probe in flight.
    pub(crate) const fn cancel_probe(&mut self) {
        self.probed_at = None;
    }

    /// Returns whether this host is skipping the wait that normally starts when another program
    /// removes the VIP from this host. It does so if a switchover has let it probe in advance.
    /// Becomes `false` when that wait would have ended.
    pub(crate) const fn skips_wait(&self) -> bool {
        self.skipped_until.is_some()
    }

    /// Updates whether this host probes in advance, while another program still has the VIP here,
    /// and whether it skips the wait after that program has removed the VIP.
    ///
    /// - `has_foreign_vip`: another program, such as keepalived, has the VIP on this host.
    /// - `is_named`: a switchover request names this host.
    /// - `is_first`: no other host has led the group.
    pub(crate) fn update(
        &mut self,
        now: Timestamp,
        times: FailoverTimes,
        has_foreign_vip: bool,
        is_named: bool,
        is_first: bool,
    ) {
        if has_foreign_vip && !is_named {
            self.forget_silence();
        }
        if core::mem::replace(&mut self.is_ahead, has_foreign_vip && is_named) {
            self.skipped_until = Some(now + times.silence_after(self.answered));
        }
        self.skipped_until
            .take_if(|until| has_foreign_vip || !is_first || now >= *until);
    }

    pub(crate) const fn is_ahead(&self) -> bool {
        self.is_ahead
    }

    /// Records that this host has to step down because `conflicting_host` has the VIP.
    pub(crate) const fn record_conflicting_host(&mut self, conflicting_host: Occupant) {
        (self.conflicting_host, self.skipped_until) = (Some(conflicting_host), None);
    }

    pub(crate) const fn conflicting_host(&self) -> Option<Occupant> {
        self.conflicting_host
    }

    pub(crate) const fn take_conflicting_host(&mut self) -> Option<Occupant> {
        self.conflicting_host.take()
    }

    /// Returns when this host concluded from its unanswered probes that the VIP is unused, or
    /// `None` if it has not yet.
    pub(crate) const fn unused_at(&self) -> Option<Timestamp> {
        self.unused_at
    }

    /// Returns when the VIP will be considered unused if no further probe is answered.
    pub(crate) fn expected_unused_at(&self, times: FailoverTimes) -> Option<Timestamp> {
        Some(self.silent_since? + times.silence_after(self.answered))
    }

    /// Returns the last machine that replied to a probe, or `None` once the VIP is considered
    /// unused.
    pub(crate) fn occupant(&self) -> Option<Occupant> {
        self.occupant.filter(|_| self.unused_at.is_none())
    }

    /// Returns when the next probe is due. Returns `None` before the first probe, and while one is
    /// in flight.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.due.filter(|_| self.is_ready_to_probe())
    }

    /// Returns the next probe of the VIP, if one is due and `may_probe` allows it.
    ///
    /// A store outage (`lacks_store`) restarts the wait for the VIP to stay unused. Unanswered
    /// probes prove nothing then, because another group may own the VIP and be unable to elect a
    /// leader.
    pub(crate) fn poll(
        &mut self,
        now: Timestamp,
        times: FailoverTimes,
        may_probe: bool,
        lacks_store: bool,
    ) -> Option<Action> {
        let is_due = may_probe && self.is_ready_to_probe() && self.due <= Some(now);
        // A long gap between two probes restarts the wait, because a machine may have had the VIP
        // meanwhile.
        let has_paused = self.probed_at.is_none()
            && self
                .due
                .is_some_and(|due| now > due + times.probe_interval());
        if has_paused || lacks_store {
            self.forget_silence();
        }
        is_due.then(|| {
            self.probed_at = Some(now);
            let is_urgent = self.probes < PROBES && self.occupant.is_none();
            Action::Probe { is_urgent }
        })
    }

    /// Records the result of the probe in flight. Returns whether a machine has answered that probe.
    pub(crate) fn probed(
        &mut self,
        now: Timestamp,
        times: FailoverTimes,
        found: Option<Occupant>,
    ) -> bool {
        let Some(probed_at) = self.probed_at.take() else {
            return false;
        };
        self.probes = self.probes.saturating_add(1);
        self.due = Some(now + times.probe_interval());
        if let Some(occupant) = found {
            self.record_occupant(now, occupant);
        // The VIP counts as unused once it has not replied for long enough. Start that clock when
        // the first unanswered probe has finished. Starting at its request would count too much,
        // because the probe may have been sent much later.
        } else if probed_at
            >= *self.silent_since.get_or_insert(now) + times.silence_after(self.answered)
        {
            self.unused_at.get_or_insert(now);
        }
        found.is_some()
    }

    pub(crate) fn record_occupant(&mut self, now: Timestamp, occupant: Occupant) {
        (self.occupant, self.silent_since, self.unused_at) = (Some(occupant), None, None);
        self.answered.get_or_insert((now, now)).1 = now;
    }

    const fn is_ready_to_probe(&self) -> bool {
        // Stop the periodic probes when this host is about to acquire the lock. Only one probe can
        // run at a time, so they would cancel the final probe that precedes the acquire.
        let is_about_to_lead = self.skips_wait() && self.unused_at.is_some();
        !is_about_to_lead && self.probed_at.is_none()
    }

    const fn forget_silence(&mut self) {
        (self.probes, self.silent_since, self.unused_at) = (0, None, None);
    }
}

/// Returns the reason for stepping down when a new group's leader finds that `conflicting_host` has
/// the VIP too.
pub(crate) fn conflict_reason(conflicting_host: Occupant) -> StepDownReason {
    StepDownReason::Blocked(Blocker::Refused(format!(
        "{conflicting_host} right after this host added the VIP; on that machine, stop keepalived or \
         whatever else adds the VIP"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    fn probe(wait: &mut FirstLeader, millis: u64, found: Option<Occupant>) {
        assert!(
            wait.poll(at(millis), failover_times(), true, false)
                .is_some()
        );
        wait.probed(at(millis), failover_times(), found);
    }

    #[test]
    fn vip_is_considered_unused_once_probes_go_unanswered_for_as_long_as_a_failover_takes() {
        let mut wait = FirstLeader::default();
        probe(&mut wait, 0, None);
        probe(&mut wait, 12_000, None);
        assert_eq!(wait.unused_at(), None);
        probe(&mut wait, 24_000, None);
        assert_eq!(wait.unused_at(), Some(at(24_000)));
        probe(&mut wait, 36_000, Some(OCCUPANT));
        assert_eq!((wait.unused_at(), wait.occupant()), (None, Some(OCCUPANT)));
    }

    #[test]
    fn time_without_probes_does_not_count_as_evidence_that_vip_is_unused() {
        let mut wait = FirstLeader::default();
        probe(&mut wait, 0, None);
        probe(&mut wait, 60_000, None);
        assert_eq!(wait.expected_unused_at(failover_times()), Some(at(84_000)));
    }
}
