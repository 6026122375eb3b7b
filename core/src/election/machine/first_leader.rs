//! Pure: a host that would be the first leader of its key asks whether the address is in use.
//!
//! A lock keeps apart only the hosts that use the same key. One with a mistyped key is alone in an election of its own, and
//! only the network can tell it so. The group that has the address may be in a failover just then, so one question is not
//! enough: nobody must have answered for longer than a failover takes.
//!
//! While another program has the address on this very host, the silence says nothing about a standby of that program, which
//! would take the address together with us. So that time counts only if an operator has named this host in a switchover.
//!
//! The operator may be wrong, or have started that standby again since. So for as long as the skipped wait would have run,
//! this host gives way to any machine that has the address, and leaves the key as if nobody had led.

use alloc::format;
use core::time::Duration;

use super::{Action, CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::call::{Call, Change};
use crate::election::rules::Rule;
use crate::election::status::{Ending, Occupant};
use crate::election::target::{Blocker, VipTarget};
use crate::election::time::Timestamp;

/// What a failover takes besides the end of the leader's session and the lock-delay.
const MARGIN: Duration = Duration::from_secs(1);

/// How often a free address is asked for, as in RFC 5227.
const PROBES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct FirstLeader {
    /// When the next probe is due; `None` before the first one.
    due: Option<Timestamp>,
    /// When the probe was asked for that is under way.
    asked_at: Option<Timestamp>,
    /// How many probes were made in a row.
    probes: u32,
    /// When the first probe ended since which nobody has answered.
    silent_since: Option<Timestamp>,
    /// Since when that has lasted for long enough.
    unused_at: Option<Timestamp>,
    /// The last machine that has answered.
    occupant: Option<Occupant>,
    /// When a machine has first answered, and when last.
    answered: Option<(Timestamp, Timestamp)>,
    /// Whether the wait runs while another program has the address on this host.
    is_ahead: bool,
    /// When the wait would be over if it had begun only after that.
    skipped_until: Option<Timestamp>,
    /// The machine to which this host has yet to give way.
    pub(super) rival: Option<Occupant>,
}

impl FirstLeader {
    /// Stops waiting for the probe that is under way.
    pub(super) const fn cancel_probe(&mut self) {
        self.asked_at = None;
    }

    const fn forget_silence(&mut self) {
        (self.probes, self.silent_since, self.unused_at) = (0, None, None);
    }
}

/// Returns why a first leader gives way.
pub(super) fn ending_beside(rival: Occupant) -> Ending {
    Ending::Blocked(Blocker::Refused(format!(
        "{rival} right after this host took it over; stop keepalived there, or what else adds the address"
    )))
}

impl MachineContext {
    /// Returns whether this host has to ask before it takes the lock.
    pub(super) fn would_lead_first(&self) -> bool {
        self.params.options.probes && self.params.terms.is_managed() && !self.has_trace_of_leader()
    }

    /// Returns whether a switchover request names this host.
    pub(super) fn is_named(&self) -> bool {
        let request = self.group.request();
        request.is_some_and(|request| request.to.as_ref() == Some(&self.params.value))
            || !self.keeps(Rule::OnlyNamedHostPrepares)
    }

    /// Returns whether this host is to lead as soon as another program has taken the address off it.
    pub(super) fn inherits(&self) -> bool {
        self.blocker() == Some(&Blocker::Foreign)
            && self.is_named()
            && self.is_fit()
            && self.keeps(Rule::NamedHostPrepares)
    }

    /// Returns whether this host goes through the waits that come before it takes the lock.
    pub(super) fn prepares_to_lead(&self) -> bool {
        self.may_lead() || self.would_lead_first() && self.inherits()
    }

    /// Returns whether this host would still wait, had no switchover let it begin early.
    pub(super) const fn skips_wait(&self) -> bool {
        self.first_leader.skipped_until.is_some()
    }

    /// Updates that. This comes before any decision.
    pub(super) fn look_at_skipped_wait(&mut self, now: Timestamp) {
        let longest = self.failover_time(None) + self.params.terms.unlisted_wait();
        if self
            .old_holder
            .held_since
            .is_some_and(|since| now > since + longest)
        {
            self.forget_heir();
        }
        let is_beside = self.would_lead_first() && self.blocker() == Some(&Blocker::Foreign);
        let is_first = self.would_lead_first() || self.has_only_heir_led();
        let (is_named, needed) = (self.is_named(), self.needed_silence());
        let own = &mut self.first_leader;
        if is_beside && !is_named {
            own.forget_silence();
        }
        if core::mem::replace(&mut own.is_ahead, is_beside && is_named) {
            own.skipped_until = Some(now + needed);
        }
        own.skipped_until
            .take_if(|until| is_beside || !is_first || now >= *until);
    }

    /// Records that another machine has the address. Does nothing unless this host skips its wait.
    pub(super) fn meet_rival(&mut self, now: Timestamp, rival: Occupant) {
        self.look_at_skipped_wait(now);
        if !self.skips_wait() || !self.keeps(Rule::PreparedLeaderGivesWay) {
            return;
        }
        let target = self.vip.order().map(|order| order.target);
        if self.has_trace_of_leader() || target != Some(VipTarget::Absent) {
            self.first_leader.rival = Some(rival);
            self.first_leader.skipped_until = None;
        }
        // The store may not let this host take its tenure back.
        self.old_holder.heed_strangers();
        self.record_occupant(now, rival);
    }

    /// Returns from when on the network allows this host to take the lock, if that is known.
    pub(super) fn unused_at(&self) -> Option<Timestamp> {
        match self.would_lead_first() {
            true => self.first_leader.unused_at,
            false => Some(Timestamp::ZERO),
        }
    }

    /// Returns when that will be if nobody answers any more.
    pub(super) fn probably_unused_at(&self) -> Option<Timestamp> {
        let since = self.first_leader.silent_since;
        self.unused_at()
            .or(since.map(|since| since + self.needed_silence()))
    }

    /// Returns the machine because of which this host waits.
    pub(super) fn occupant(&self) -> Option<Occupant> {
        self.first_leader
            .occupant
            .filter(|_| self.unused_at().is_none())
    }

    pub(super) fn probe_deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        let due = self.first_leader.due.filter(|_| self.may_probe())?;
        Some((due, DeadlineReason::Retry))
    }

    /// Asks for the addresses if that is due.
    pub(super) fn probe(&mut self, now: Timestamp) {
        let (interval, may_probe) = (self.probe_interval(), self.may_probe());
        let lacks_store = self.problems.lacks_store();
        let own = &mut self.first_leader;
        // Nobody knows who would have answered in a time without questions.
        let has_paused = own.asked_at.is_none() && own.due.is_some_and(|due| now > due + interval);
        if has_paused || lacks_store {
            own.forget_silence();
        }
        if may_probe && own.due <= Some(now) {
            own.asked_at = Some(now);
            let is_urgent = own.probes < PROBES && own.occupant.is_none();
            self.old_holder.forget_answers();
            self.outbox.push(Action::Probe { is_urgent });
        }
    }

    pub(super) fn probed(&mut self, now: Timestamp, found: Option<Occupant>) {
        let (interval, needed) = (self.probe_interval(), self.needed_silence());
        let own = &mut self.first_leader;
        let Some(asked_at) = own.asked_at.take() else {
            return;
        };
        own.probes = own.probes.saturating_add(1);
        own.due = Some(now + interval);
        if let Some(occupant) = found {
            self.record_occupant(now, occupant);
        // A question may leave long after it was asked for, so the silence counts from its end.
        } else if asked_at >= *own.silent_since.get_or_insert(now) + needed {
            own.unused_at.get_or_insert(now);
        }
    }

    fn record_occupant(&mut self, now: Timestamp, occupant: Occupant) {
        let own = &mut self.first_leader;
        (own.occupant, own.silent_since, own.unused_at) = (Some(occupant), None, None);
        own.answered.get_or_insert((now, now)).1 = now;
        // The address has left this host, so the request has missed its occasion. If this fails, the next probe repeats it.
        if !own.is_ahead
            && self.is_named()
            && let Some(index) = self.group.request().map(|request| request.index)
        {
            self.outbox.call(
                now,
                CALL_TIMEOUT,
                Call::Change(Change::DropSwitchover { index }),
            );
        }
    }

    fn may_probe(&self) -> bool {
        // A probe would take the place of the question before the acquire.
        let is_about_to_lead = self.skips_wait() && self.first_leader.unused_at.is_some();
        self.would_lead_first()
            && !is_about_to_lead
            && self.prepares_to_lead()
            && self.first_leader.asked_at.is_none()
            && !self.problems.lacks_store()
    }

    fn needed_silence(&self) -> Duration {
        self.silence_after(self.first_leader.answered)
    }

    /// Once the other group is known to be there, its slowest failover counts. The longer it has been there, the less likely
    /// it has gone for good: its hosts may wait for a service to be promoted, or for a leader whose voters are lost.
    pub(super) fn silence_after(&self, answered: Option<(Timestamp, Timestamp)>) -> Duration {
        match answered {
            _ if !self.keeps(Rule::FirstLeaderWaits) => Duration::ZERO,
            Some((first, last)) if self.keeps(Rule::AnswerLengthensWait) => {
                self.failover_time(None) + last.since(first).min(self.params.terms.unlisted_wait())
            }
            Some(_) | None => self.failover_time(self.liveness_ttl()),
        }
    }

    /// Returns how long a group with this host's settings takes to replace a daemon that only the store finds dead: by its
    /// liveness check, or else after twice the TTL.
    pub(super) fn failover_time(&self, liveness_ttl: Option<Duration>) -> Duration {
        let terms = &self.params.terms;
        liveness_ttl.unwrap_or(terms.ttl() * 2) + terms.lock_delay() + MARGIN
    }

    pub(super) fn probe_interval(&self) -> Duration {
        self.failover_time(self.liveness_ttl()) / (PROBES - 1)
    }
}
