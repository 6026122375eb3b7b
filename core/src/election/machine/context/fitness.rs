//! Pure: rules that decide whether this host may lead, and whether it should be a candidate.

use super::MachineContext;
use crate::election::health::Health;
use crate::election::rules::Rule;
use crate::election::status::{Feature, StepDownReason};
use crate::election::target::Blocker;

impl MachineContext {
    /// Returns why this host cannot hold the VIP, if it cannot. One cause is that it has no usable
    /// VIP: each was removed from the group by an operator, or is new and may be in use elsewhere.
    /// The other is a problem that the task which configures the VIP has reported, such as a lost
    /// carrier.
    pub(crate) fn blocker(&self) -> Option<&Blocker> {
        self.no_usable_vip_blocker().or_else(|| self.vip.blocker())
    }

    pub(crate) fn has_candidates(&self) -> bool {
        self.params.options.candidates && self.problems.allows(Feature::Candidates)
    }

    /// Returns whether this host is fit to lead, and nothing prevents it from holding the VIP.
    pub(crate) fn may_lead(&self) -> bool {
        self.is_fit() && self.blocker().is_none()
    }

    /// Returns whether this host may lead, and may also take the lock without a handover.
    pub(crate) fn may_take_lock(&self) -> bool {
        self.may_lead() && !self.is_barred_by_pause()
    }

    pub(crate) fn is_fit(&self) -> bool {
        !self.params.options.witness
            && !self.departure.has_withdrawn()
            && (matches!(self.fitness(), Health::Good | Health::Failing { .. })
                || self.is_excused_by_pause())
    }

    /// Returns whether this host should be registered in the store as a candidate, or as a witness.
    ///
    /// A host that seems to be cut off withdraws, so that no leader hands over to it. It may still
    /// acquire a free lock, because it may be wrong about being cut off.
    pub(crate) fn stands(&self) -> bool {
        let can_lead =
            self.may_lead() && self.flaps.hold_down().is_none() && !self.connectivity.is_cut_off();
        !self.departure.is_stopping() && (can_lead || self.params.options.witness)
    }

    /// Returns whether this leader should hand over as soon as a healthy host is available: either
    /// it is drained, or the last passing result of its health check is too old.
    ///
    /// Returns `false` while the leader waits for a hook, because the peers must keep extending its
    /// lease until then.
    pub(crate) fn should_step_down(&self) -> bool {
        (*self.health.checks() == Health::Stale && !self.stays_for_pause()
            || self.is_drained() && !self.departure.wants_permit())
            && self.leaving.is_none()
            && self.params.lease_params.keeps(Rule::StaleLeaderStepsDown)
    }

    /// Returns this host's health, including whether it is drained.
    pub(crate) fn fitness(&self) -> Health {
        self.health.overall(self.has_candidates())
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.health.is_drained(self.has_candidates())
    }

    /// Returns whether this host is still waiting for the store's list of the VIPs that an operator
    /// has removed. A host whose token can access only the lock cannot read that list, and does not
    /// wait.
    pub(crate) fn lacks_tombstones(&self) -> bool {
        !self.group.tombstones().is_read()
            && self.has_candidates()
            && !self.params.addresses_to_hold().is_empty()
    }

    /// Returns the reason if none of this host's configured VIPs may be added, which keeps it from
    /// leading. A VIP may not be added if an operator has removed it from the group, or if it is
    /// new and still being probed. Returns `None` while this host holds a VIP.
    fn no_usable_vip_blocker(&self) -> Option<&Blocker> {
        let report = self.vip.report()?;
        let removed = self.group.tombstones().blocker();
        // New VIPs cannot be probed while the interface has a problem, such as a lost carrier. In
        // that case, report the interface problem, which is the real cause.
        let new = self.new_addresses.blocker();
        let new = new.map(|new| report.blocker.as_ref().unwrap_or(new));
        removed.or(new).filter(|_| !report.held)
    }

    /// Returns whether this host or another candidate could take over from `leader`.
    pub(crate) fn knows_fit_host_except(&self, leader: &str) -> bool {
        if self.is_barred_by_pause() {
            return false;
        }
        self.may_lead() && !self.sessions.is_lacking()
            || self
                .group
                .has_candidate_except([leader, &self.params.value])
    }

    /// Returns whether a separate daemon, vip-manager, adds and removes the VIP, and this daemon
    /// can check whether the VIP is on this host.
    pub(crate) const fn is_alongside_vip_manager(&self) -> bool {
        self.params.options.probes && !self.params.lease_params.is_managed()
    }

    /// Returns whether a step-down for `reason` is a planned move: a drain, a switchover, a
    /// preemption, or a handover because the VIP seemed to be absent. Only such a move is cancelled
    /// if vip-manager fails to remove the VIP, or if `before-standby` fails.
    ///
    /// A leader whose health check fails always steps down, even if it is also drained or asked to
    /// switch over, unless the group is paused.
    pub(crate) fn is_planned(&self, reason: &StepDownReason) -> bool {
        let is_planned = matches!(
            reason,
            StepDownReason::Drained
                | StepDownReason::Switchover(_)
                | StepDownReason::Preempted(_)
                | StepDownReason::VipManagerStopped
        );
        is_planned && (!self.health.has_failing_check() || self.stays_for_pause())
    }
}
