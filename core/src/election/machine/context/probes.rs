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
    /// Returns whether this host would be the first leader that its group has ever had. Such a host
    /// must make sure that no other machine uses the VIP before it takes the lock.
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

    /// Returns whether this host is to take over the VIP from another program on the same host,
    /// such as keepalived. An operator has named this host in a switchover, and it is fit to lead,
    /// but that program still has the VIP.
    pub(crate) fn inherits(&self) -> bool {
        self.blocker() == Some(&Blocker::Foreign)
            && self.is_named()
            && self.is_fit()
            && self.keeps(Rule::NamedHostPrepares)
    }

    /// Returns whether this host should prepare to acquire the lock, by creating the key if it is
    /// missing and by probing the VIP.
    ///
    /// Normally only a host that can lead prepares. The exception is a migration from a program
    /// such as keepalived. The host that the operator has picked as the first leader cannot lead
    /// while that program has the VIP on it, but it prepares in advance.
    pub(crate) fn prepares_to_lead(&self) -> bool {
        self.may_lead() || self.would_lead_first() && self.inherits()
    }

    pub(crate) fn failover_times(&self) -> FailoverTimes {
        FailoverTimes {
            lease_params: self.params.lease_params,
            liveness_ttl: self.liveness_ttl(),
        }
    }

    /// Updates whether this host skips the first leader's wait after another program, such as
    /// keepalived, has removed the VIP from this host. It does so if an operator has named it in a
    /// switchover. It then probes in advance, while that program still has the VIP.
    ///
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

    /// Records that another machine has the VIP, which makes this host step down.
    ///
    /// This is a safeguard for a new group's first leader that has probed the VIP in advance, and
    /// has skipped the wait after another program removed the VIP from this host. It applies until
    /// that wait would have ended. In any other case, this function does nothing.
    pub(crate) fn record_conflicting_host(&mut self, now: Timestamp, conflicting_host: Occupant) {
        self.update_skipped_wait(now);
        if !self.first_leader.skips_wait() || !self.keeps(Rule::PreparedLeaderStepsDown) {
            return;
        }
        let target = self.vip.desired().map(|desired| desired.target);
        if self.history.has_trace_of_leader() || target != Some(VipTarget::Absent) {
            self.first_leader.record_conflicting_host(conflicting_host);
        }
        // Do not acquire the lock again while any machine answers for the VIP, even one outside the
        // group. This is a fallback. Stepping down normally marks the group as new again, so that
        // its next leader checks the VIP thoroughly, but that write to the store may fail.
        self.old_holder.include_unknown_hosts();
        self.first_leader.record_occupant(now, conflicting_host);
        self.drop_missed_switchover(now);
    }

    /// Returns when probes showed that the VIP is unused, or `None` if they have not shown that
    /// yet. A new group's first leader must not take the lock before then.
    ///
    /// If this check does not apply, as in a group that has had a leader, returns
    /// `Timestamp::ZERO`, which causes no wait.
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

    /// Deletes an operator's request to move the VIP to this host. Call this when another machine
    /// turns out to have the VIP, so that the planned move has failed.
    ///
    /// If the deletion fails, it is repeated after the next probe.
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
    /// The first leader of a new group normally skips this probe, because it has just run a longer
    /// series of probes. It does need this probe if it ran that series in advance, while another
    /// program still had the VIP on this host.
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

    /// Makes a leader probe whether another machine has the VIP too. Listening is not enough,
    /// because that machine may never announce the VIP.
    ///
    /// Only a new group's first leader does this, and only if it has probed in advance and skipped
    /// its wait, until that wait would have ended. No timer is needed, because this runs whenever
    /// the store confirms the lock.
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

    /// Returns whether an unanswered probe is evidence that a VIP is free. It proves nothing in two
    /// cases:
    ///
    /// - This host's interface has a problem, such as a lost carrier, so replies may not arrive.
    /// - The store is down. Another group may own the VIP, but be unable to elect a leader that
    ///   would reply.
    fn can_trust_silence(&self) -> bool {
        self.vip
            .report()
            .is_some_and(|report| report.blocker.is_none())
            && !self.problems.lacks_store()
    }
}
