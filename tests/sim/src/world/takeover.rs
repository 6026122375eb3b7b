//! Pure: checks how soon a leader is replaced after its daemon failed, absent other faults.

use std::time::Duration;

use vip_core::election::status::Feature;

use super::World;
use crate::etcd::MIN_TTL;
use crate::fault::Fault;
use crate::group::Seat;
use crate::invariants::{Violation, takeover_bound};

/// How long it takes until every other host has received a new leader's heartbeats.
const KNOWN: Duration = Duration::from_secs(1);

/// A pause must not cause a failover if it is this many heartbeat intervals shorter than the
/// lock-delay: 0.2 s by default.
const RIDE_OUT_BEATS: u32 = 4;

/// The time that a fast takeover may need in addition to the lock-delay: a consistent read, the
/// head start of better candidates, and the transaction.
const TAKEOVER_MARGIN: Duration = Duration::from_millis(200);

/// A leader whose daemon was killed or frozen.
#[derive(Clone, Copy, Debug)]
pub(super) struct LostLeader {
    host: usize,
    at: Duration,
    bound: Duration,
    /// Whether other hosts can detect the failure by missing heartbeats, rather than only the
    /// store.
    watched: bool,
}

impl World<'_> {
    /// Records that the only fault of a schedule is about to kill or freeze the leader's daemon.
    pub(super) fn vacate(&mut self, host: usize, fault: &Fault) {
        let deadly = matches!(fault, Fault::Kill { .. } | Fault::Freeze { .. });
        if !deadly || !self.schedule.is_alone() || self.holder(0) != Some(host) {
            return;
        }
        if let Some(lock_delay) = self.fast_takeover_delay(host) {
            return self.expect_fast_takeover(host, lock_delay);
        }
        let longest = self.schedule.longest_lock_delay();
        // Not every host has received the heartbeats of a leader that has only just come up.
        let leads_since = self.hosts[Seat::first(host)].kernel.answers_since(self.now);
        let known = leads_since.is_some_and(|since| since + KNOWN <= self.now);
        let watched = self.schedule.watched_silence(host).filter(|_| known);
        let Some(silence) = watched.or_else(|| self.schedule.silence_of(host)) else {
            return;
        };
        // With the fast takeover, no host destroys the session. If the session expires before the
        // takeover, the voters restart their wait, and etcd expires it no sooner than `MIN_TTL`.
        let is_raised = self.is_etcd()
            && self.hosts[host]
                .plan
                .liveness_ttl
                .is_some_and(|ttl| ttl < MIN_TTL);
        let silence = match is_raised && self.direct_list(self.now).is_some() {
            true => silence.max(MIN_TTL),
            false => silence,
        };
        self.vacated = Some(LostLeader {
            host,
            at: self.now,
            bound: takeover_bound(silence, longest),
            watched: watched.is_some(),
        });
    }

    /// Returns the lock-delay of the leader's voter list if a fast takeover is certain: the list
    /// has permitted one for a while, and names another host that can lead.
    fn fast_takeover_delay(&self, leader: usize) -> Option<Duration> {
        let list = self.direct_list(self.now.saturating_sub(KNOWN))?;
        let can_lead = |host: usize| host != leader && !self.hosts[host].plan.witness;
        let has_successor =
            (0..self.hosts.len()).any(|host| can_lead(host) && self.is_listed(host, list));
        // If the session expires before the takeover, the voters restart their wait.
        let plan = &self.hosts[leader].plan;
        let liveness = plan.liveness(&plan.lease_params());
        let lasts = liveness.is_none_or(|ttl| ttl >= list.lock_delay + KNOWN);
        (has_successor && lasts).then_some(list.lock_delay)
    }

    /// Sets the expectations for a fast takeover: a short pause must not move the VIP, and a longer
    /// failure must move it shortly after the lock-delay.
    fn expect_fast_takeover(&mut self, host: usize, lock_delay: Duration) {
        let alone = &self.schedule.faults[0];
        let lasts = alone.until - alone.at;
        let margin = self.hosts[host].plan.peer_interval.unwrap_or_default() * RIDE_OUT_BEATS;
        if matches!(alone.fault, Fault::Freeze { .. }) && lasts + margin < lock_delay {
            self.tally.saw("pauses that must move nothing");
            self.rides_out = Some(host);
        } else if lasts > lock_delay * 2 + KNOWN {
            self.tally.saw("deaths under a direct list");
            self.vacated = Some(LostLeader {
                host,
                at: self.now,
                bound: lock_delay.mul_f64(1.005) + TAKEOVER_MARGIN,
                watched: true,
            });
        }
    }

    /// Adjusts the takeover bound after the failed leader's kernel has replied to a probe. Without
    /// `kernel-lease`, that host keeps serving clients, so there is no bound. Without heartbeats, a
    /// new process cannot tell it from a host of another store, and restarts its wait. Otherwise,
    /// probes must not delay the takeover.
    pub(super) fn lost_leader_answered(&mut self) {
        let Some(lost) = &mut self.vacated else {
            return;
        };
        let (plan, longest) = (
            &self.hosts[lost.host].plan,
            self.schedule.longest_lock_delay(),
        );
        if !plan.kernel_lease {
            self.vacated = None;
        } else if plan.peer_interval.is_none() || plan.denied == Some(Feature::Candidates) {
            lost.bound = lost
                .bound
                .max(self.now - lost.at + takeover_bound(longest / 4, longest));
        }
    }

    /// Checks whether another host has taken over, and whether it takes too long.
    pub(super) fn check_taken_over(&mut self) {
        if self
            .rides_out
            .is_some_and(|was| self.holder(0).is_some_and(|is| was != is))
        {
            self.violation = Some(Violation::WrongDepose(1));
        }
        let Some(vacated) = self.vacated else { return };
        let since = self.now.saturating_sub(vacated.at);
        if self
            .seats_of(0)
            .any(|other| other.host != vacated.host && self.answers(other))
        {
            self.vacated = None;
            self.tally.takeover(since, vacated.watched);
        } else if since > vacated.bound {
            self.violation = Some(Violation::SlowTakeover(since));
        }
    }
}
