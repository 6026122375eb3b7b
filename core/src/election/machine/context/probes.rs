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
    /// Returns whether this host has to ask before it takes the lock.
    pub(crate) fn would_lead_first(&self) -> bool {
        self.params.options.probes
            && self.params.terms.is_managed()
            && !self.history.has_trace_of_leader()
    }

    /// Returns whether a switchover request names this host.
    pub(crate) fn is_named(&self) -> bool {
        let request = self.group.request();
        request.is_some_and(|request| request.to.as_ref() == Some(&self.params.value))
            || !self.keeps(Rule::OnlyNamedHostPrepares)
    }

    /// Returns whether this host is to lead as soon as another program has taken the address off it.
    pub(crate) fn inherits(&self) -> bool {
        self.blocker() == Some(&Blocker::Foreign)
            && self.is_named()
            && self.is_fit()
            && self.keeps(Rule::NamedHostPrepares)
    }

    /// Returns whether this host goes through the waits that come before it takes the lock.
    pub(crate) fn prepares_to_lead(&self) -> bool {
        self.may_lead() || self.would_lead_first() && self.inherits()
    }

    pub(crate) fn failover_times(&self) -> FailoverTimes {
        FailoverTimes {
            terms: self.params.terms,
            liveness_ttl: self.liveness_ttl(),
        }
    }

    /// Updates whether this host skips the first leader's wait. This comes before any decision.
    pub(crate) fn update_skipped_wait(&mut self, now: Timestamp) {
        let times = self.failover_times();
        if self
            .old_holder
            .is_held_longer_than(now, times.slowest() + times.terms.unlisted_wait())
        {
            self.history.forget_heir();
        }
        let is_beside = self.would_lead_first() && self.blocker() == Some(&Blocker::Foreign);
        let is_first = self.would_lead_first() || self.history.has_only_heir_led();
        self.first_leader
            .update(now, times, is_beside, self.is_named(), is_first);
    }

    /// Records that another machine has the VIP. Does nothing unless this host skips its wait.
    pub(crate) fn meet_rival(&mut self, now: Timestamp, rival: Occupant) {
        self.update_skipped_wait(now);
        if !self.first_leader.skips_wait() || !self.keeps(Rule::PreparedLeaderGivesWay) {
            return;
        }
        let target = self.vip.order().map(|order| order.target);
        if self.history.has_trace_of_leader() || target != Some(VipTarget::Absent) {
            self.first_leader.record_rival(rival);
        }
        // The store may not let this host take its tenure back.
        self.old_holder.heed_strangers();
        self.first_leader.record_occupant(now, rival);
        self.drop_missed_switchover(now);
    }

    /// Returns from when on the network allows this host to take the lock, if that is known.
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

    /// Sends the first leader's probe if that is due.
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

    /// Returns whether this host asks before it leads. The first leader of a key has a longer test of its own, unless it skips that.
    pub(crate) fn asks_for_old_holder(&self) -> bool {
        self.params.options.asks_before_adding
            && self.params.terms.keeps(Rule::NetworkIsAsked)
            && (!self.would_lead_first() || self.first_leader.skips_wait())
    }

    /// Returns whether the program that had the VIPs before this group may still run on another machine.
    pub(crate) fn fears_rival(&self) -> bool {
        // A first leader that has stepped down for an unknown host may have failed to say so in the key.
        self.first_leader.skips_wait()
            || self.history.has_only_heir_led() && !self.old_holder.is_forced()
    }

    /// Returns whether the network allows a request that is due at `at`. `lock` is `None` if the lock
    /// is ours already.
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

    /// Lets a leader that skips its wait probe for a machine that does not announce the VIP. This needs
    /// no deadline, because each confirmation leads here.
    pub(crate) fn ask_for_rival(&mut self, now: Timestamp) {
        let is_wanted = self.first_leader.skips_wait() && self.asks_for_old_holder();
        // Claims are heard from when the VIP is up. The first probe covers the time before.
        if is_wanted && self.old_holder.lacks_silence() && self.vip.is_held() {
            self.ask_for_old_holder(now);
        }
    }

    pub(crate) fn ask_for_old_holder(&mut self, now: Timestamp) {
        // The driver has one probe in flight at a time.
        self.first_leader.cancel_probe();
        let here = self.identity.address().map(|address| address.ip());
        let probe = self.old_holder.ask(now, here, self.fears_rival());
        self.outbox.push(probe);
    }

    /// Updates the wait for new VIPs. This comes before any decision.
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
