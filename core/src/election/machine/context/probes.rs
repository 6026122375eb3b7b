//! Pure: rules that decide when this host probes the network for its VIPs, and what a reply means.

use core::time::Duration;

use super::MachineContext;
use crate::election::call::{Call, Change};
use crate::election::lock::LockState;
use crate::election::machine::probes::failover_times::FailoverTimes;
use crate::election::machine::probes::old_holder::Clearance;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason};
use crate::election::rules::Rule;
use crate::election::status::Occupant;
use crate::election::target::{Blocker, VipTarget};
use crate::election::time::Timestamp;

impl MachineContext {
    /// Returns whether this host would be the key's first leader, and so must probe for the VIP
    /// before it takes the lock.
    pub(crate) fn would_lead_first(&self) -> bool {
        self.params.options.probes
            && self.params.lease_params.is_managed()
            && !self.history.has_trace_of_leader()
    }

    /// Returns whether a switchover request names this host.
    pub(crate) fn is_named(&self) -> bool {
        let request = self.group.request();
        request.is_some_and(|request| request.to.as_ref() == Some(&self.params.value))
            || !self.keeps(Rule::OnlyNamedHostPrepares)
    }

    /// Returns whether this host is ready to take over the VIP from another program on the same
    /// host, such as keepalived. An operator has named this host in a switchover, and it only has
    /// to wait until that program removes its copy of the VIP.
    pub(crate) fn inherits(&self) -> bool {
        self.blocker() == Some(&Blocker::Foreign)
            && self.is_named()
            && self.is_fit()
            && self.keeps(Rule::NamedHostPrepares)
    }

    /// Returns whether this host should prepare to acquire the lock, by creating a missing key and
    /// probing that the VIP is unused.
    ///
    /// Normally only a host that can lead does so. The exception is a migration, for example from
    /// keepalived: an operator has named this host as the first leader, but the old program still
    /// has the VIP here.
    pub(crate) fn prepares_to_lead(&self) -> bool {
        self.may_lead() || self.would_lead_first() && self.inherits()
    }

    pub(crate) fn failover_times(&self) -> FailoverTimes {
        FailoverTimes {
            lease_params: self.params.lease_params,
            liveness_ttl: self.liveness_ttl(),
        }
    }

    /// Updates whether this host may skip the wait before a group's first election, in which it
    /// probes that the VIP is unused. An operator allows that by naming the host in a switchover.
    /// Call this at the start of each step of the state machine.
    pub(crate) fn update_skipped_wait(&mut self, now: Timestamp) {
        let times = self.failover_times();
        if self
            .old_holder
            .is_held_longer_than(now, times.slowest() + times.lease_params.unlisted_wait())
        {
            self.history.forget_switchover_target();
        }
        let has_foreign_vip = self.would_lead_first() && self.blocker() == Some(&Blocker::Foreign);
        let is_first = self.would_lead_first() || self.history.has_only_target_led();
        self.first_leader
            .update(now, times, has_foreign_vip, self.is_named(), is_first);
    }

    /// Records that another machine has the VIP, so that this host steps down.
    ///
    /// This has an effect only in a new group, and only if an operator has let this host lead
    /// early, without the usual period of probing that the VIP is unused.
    pub(crate) fn record_conflicting_host(&mut self, now: Timestamp, conflicting_host: Occupant) {
        self.update_skipped_wait(now);
        if !self.first_leader.skips_wait() || !self.keeps(Rule::PreparedLeaderStepsDown) {
            return;
        }
        let target = self.vip.desired().map(|desired| desired.target);
        if self.history.has_trace_of_leader() || target != Some(VipTarget::Absent) {
            self.first_leader.record_conflicting_host(conflicting_host);
        }
        // When it steps down, this host resets the lock to "never had a leader", which forces the
        // next leader to probe at length that the VIP is unused. That write may fail. So also make
        // sure that this host does not acquire the lock again while any machine, even one outside
        // the group, answers for the VIP.
        self.old_holder.include_unknown_hosts();
        self.first_leader.record_occupant(now, conflicting_host);
        self.drop_missed_switchover(now);
    }

    /// Returns the time from which the VIP counts as unused. A group's first leader may not take
    /// the lock before then.
    ///
    /// Returns `None` while the probes have not yet established that. Returns `Timestamp::ZERO` if
    /// no such check is needed, as in a group that has had a leader.
    pub(crate) fn unused_at(&self) -> Option<Timestamp> {
        match self.would_lead_first() {
            true => self.first_leader.unused_at(),
            false => Some(Timestamp::ZERO),
        }
    }

    pub(crate) fn probe_deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        let due = self.first_leader.deadline().filter(|_| self.may_probe())?;
        Some((due, DeadlineReason::Retry))
    }

    /// Sends the next probe, if due, with which a group's first leader checks that the VIP is
    /// unused.
    pub(crate) fn probe(&mut self, now: Timestamp) {
        let (times, lacks_store) = (self.failover_times(), self.problems.lacks_store());
        if let Some(probe) = self
            .first_leader
            .poll(now, times, self.may_probe(), lacks_store)
        {
            self.old_holder.forget_answers();
            self.outbox.push(probe);
        }
    }

    pub(crate) fn probed(&mut self, now: Timestamp, found: Option<Occupant>) {
        if self.first_leader.probed(now, self.failover_times(), found) {
            self.drop_missed_switchover(now);
        }
    }

    /// Deletes a switchover request that names this host, because the VIP has gone to another machine.
    /// If the deletion fails, the next probe repeats it.
    fn drop_missed_switchover(&mut self, now: Timestamp) {
        if !self.first_leader.is_ahead()
            && self.is_named()
            && let Some(index) = self.group.request().map(|request| request.index)
        {
            let call = Call::Change(Change::DropSwitchover { index });
            self.outbox.call(now, CALL_TIMEOUT, call);
        }
    }

    fn may_probe(&self) -> bool {
        self.would_lead_first() && self.prepares_to_lead() && !self.problems.lacks_store()
    }

    /// Returns whether this host must probe the VIP just before it leads, to check that the
    /// previous leader no longer answers.
    ///
    /// A group's first leader normally needs no such probe, because it has just probed the VIP for
    /// much longer. It does need one if an operator has let it skip that long wait.
    pub(crate) fn probes_for_old_holder(&self) -> bool {
        self.params.options.probes_before_adding
            && self.params.lease_params.keeps(Rule::VipIsProbed)
            && (!self.would_lead_first() || self.first_leader.skips_wait())
    }

    /// Returns whether the program that managed the VIPs before this group, such as keepalived, may
    /// still run on another machine.
    pub(crate) fn may_have_conflicting_host(&self) -> bool {
        // The second condition covers a first leader that has stepped down because an outside
        // machine had the VIP, but has failed to reset the lock to "never had a leader".
        self.first_leader.skips_wait()
            || self.history.has_only_target_led() && !self.old_holder.is_forced()
    }

    /// Checks whether probes have shown that no other host answers for the VIP, so that this host
    /// may send a request at `at` that would make it the leader.
    ///
    /// `lock` is the state of the lock that the request would take. Pass `None` if this host's
    /// session already holds the lock.
    pub(crate) fn clearance(&self, at: Timestamp, lock: Option<&LockState>) -> Clearance {
        let waits = !self.first_leader.skips_wait()
            && !matches!(lock, None | Some(LockState::Released { .. }));
        let wait_for_lock = self.wait_for(lock.and_then(LockState::list));
        let needed = match self.keeps(Rule::SilenceFollowsAnswer) {
            true => self
                .old_holder
                .needed_silence(waits, wait_for_lock, self.longest_wait()),
            false => Duration::ZERO,
        };
        self.old_holder.clearance(at, needed)
    }

    /// Makes a leader probe whether another machine has the VIP too. That finds a machine that does
    /// not announce the VIP by itself.
    ///
    /// This is done only in a new group, if an operator has let this host lead without the usual
    /// period of probing beforehand. No timer is needed, because this runs whenever the store
    /// confirms the lock.
    pub(crate) fn probe_for_conflicting_host(&mut self, now: Timestamp) {
        let is_wanted = self.first_leader.skips_wait() && self.probes_for_old_holder();
        // Start probing only once the VIP is up here. From then on, other machines' announcements
        // of the VIP are noticed, and the first probe finds a machine that announced it earlier.
        if is_wanted && self.old_holder.lacks_silence() && self.vip.is_held() {
            self.probe_for_old_holder(now);
        }
    }

    pub(crate) fn probe_for_old_holder(&mut self, now: Timestamp) {
        // The driver runs only one probe at a time, so the new probe replaces any that
        // `first_leader` has in flight. Stop waiting for that one's result.
        self.first_leader.cancel_probe();
        let here = self.identity.address().map(|address| address.ip());
        let probe = self
            .old_holder
            .start_probe(now, here, self.may_have_conflicting_host());
        self.outbox.push(probe);
    }

    /// Updates which newly configured VIPs must stay off until probes show that they are unused.
    /// Must be called before the step makes any decision.
    pub(crate) fn update_new_addresses(&mut self, now: Timestamp) {
        let (times, is_held) = (self.failover_times(), self.vip.is_held());
        self.new_addresses
            .update(now, times, is_held, self.can_trust_silence());
    }

    pub(crate) fn next_new_address_probe(&self) -> Option<Timestamp> {
        self.new_addresses
            .next_probe()
            .filter(|_| self.can_trust_silence())
    }

    /// Returns whether an unanswered probe is evidence that a VIP is free.
    ///
    /// It is not while the VIP task reports a blocker, since a host without carrier hears no
    /// replies. Nor is it during a store outage, when a group that owns the VIP cannot fail over.
    fn can_trust_silence(&self) -> bool {
        self.vip
            .report()
            .is_some_and(|report| report.blocker.is_none())
            && !self.problems.lacks_store()
    }
}
