//! Pure: the order in which candidates try to acquire an abandoned lock. Safety does not depend on
//! this order.

use core::time::Duration;

use super::MachineContext;
use crate::election::candidate::Demotion;
use crate::election::machine::Params;
use crate::election::machine::times::{DELAY_AFTER_FLAP, MISMATCH_DELAY};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

/// How much longer a candidate waits before acquiring an abandoned lock, for each candidate with a
/// higher priority. Better candidates therefore go first.
const RANK_PAUSE: Duration = Duration::from_millis(30);

/// When candidates of equal priority take turns at acquiring a lock whose key was missing, each
/// waits this much longer than the one before. Otherwise the host that started first would take the
/// locks of all groups.
const RANK_DELAY_IF_VACANT: Duration = Duration::from_secs(1);

/// The longest gap between the turns that candidates of equal priority take at acquiring a new
/// group's lock. It applies only while they have seen no other leader.
///
/// The gap is half a lock-delay, up to this limit. Sites with many groups have a long lock-delay,
/// and their hosts also need more time to see which locks are already taken.
const MAX_RANK_DELAY: Duration = Duration::from_secs(10);

/// The maximum number of better candidates that add to a candidate's wait.
const MAX_RANK: u32 = 10;

/// The time after which even the lowest-ranked candidate has tried to acquire the lock.
pub(crate) const AFTER_ALL_RANKS: Duration = RANK_PAUSE.saturating_mul(MAX_RANK + 1);

impl MachineContext {
    /// Returns when to acquire a lock that its last leader, the host `left_by`, has lost without
    /// releasing it. That is the earliest safe instant, `free_at`, plus any head start for that
    /// leader.
    ///
    /// The last leader gets a head start if it is a healthy candidate again, because its clients
    /// are still connected to it. Usually the head start is brief. It covers that host's own wait
    /// for the lock-delay in two cases:
    ///
    /// - The last leader was heard after its lease had ended. It was then only paused, and may have
    ///   begun its wait later than this host.
    /// - This host has lost the store too, so the whole network may have been down.
    ///
    /// A last leader whose heartbeats are still missing gets no head start, because its clients may
    /// not reach it either.
    pub(crate) fn after_last_leader(
        &self,
        left_by: &str,
        list: Option<ListNumber>,
        free_at: Timestamp,
    ) -> Timestamp {
        // Check whether the last leader has registered as a candidate again, with a new session.
        // Skip the entry of its old session, which may stay visible for a moment after that session
        // has lost the lock.

        let mut again = self
            .group
            .fit()
            .filter(|entry| !self.vouching.is_in_tenure(&entry.session));
        let back =
            again.find(|entry| entry.value == left_by && Demotion::of(entry.priority).is_none());
        let Some(back) = back.filter(|_| left_by != self.params.value) else {
            return free_at;
        };
        let has_paused = list.is_some() && self.listener.had_no_vouch_request();
        if self.listener.misses_heartbeats() && !has_paused {
            return free_at;
        }
        let may_be_late = has_paused || self.listener.has_lost_store();
        let since = self.group.since_of(&back.session).filter(|_| may_be_late);
        let ranked_at = since.map(|since| since.min(free_at) + self.wait_for(list));
        free_at.max(ranked_at.unwrap_or(free_at)) + AFTER_ALL_RANKS / 2
    }

    /// Returns when this host, given its rank among the candidates, should try to acquire a lock
    /// that may safely be taken from `free_at` on.
    pub(crate) fn ranked_acquire_at(
        &self,
        own: &SessionId,
        free_at: Timestamp,
        is_vacant: bool,
    ) -> Timestamp {
        if self.would_lead_first() && self.is_named() || self.is_paused_leader() {
            return free_at;
        }
        let rank = self.group.better(own, self.priority());
        let goes_last = self.flaps.hold_down().is_some()
            || self.connectivity.is_cut_off()
            || self.demotion().lacks_vip_manager && rank > 0;
        let last = match goes_last {
            _ if self.is_outvoted() => MISMATCH_DELAY,
            true => DELAY_AFTER_FLAP,
            false => Duration::ZERO,
        };
        self.acquire_at_among_equals(own, free_at, is_vacant)
            + RANK_PAUSE * rank.min(MAX_RANK)
            + last
    }

    /// Returns when it is this host's turn to acquire the lock. In a process with many groups,
    /// candidates of equal priority take turns, starting at `free_at`. Otherwise this returns
    /// `free_at`.
    fn acquire_at_among_equals(
        &self,
        own: &SessionId,
        free_at: Timestamp,
        is_vacant: bool,
    ) -> Timestamp {
        let Params { value, group, .. } = &self.params;
        let Some(pause) = self.params.pacing.equal_candidate_pause else {
            return free_at;
        };
        let ahead = self.group.ahead(own, value, self.priority(), *group);
        let ahead = ahead.min(MAX_RANK);
        if !is_vacant {
            return free_at + pause * ahead;
        }
        if self.history.has_seen_other_leader() || !self.has_candidates() {
            return free_at + RANK_DELAY_IF_VACANT * ahead;
        }
        let lock_delay = self.params.lease_params.lock_delay();
        let pause = (lock_delay / 2).clamp(RANK_DELAY_IF_VACANT, MAX_RANK_DELAY);
        match self.group.since_of(own) {
            Some(seen_at) => free_at.max(seen_at) + pause * ahead,
            // Hosts that started together with this one may not be visible yet, because even our
            // own candidate entry is not. Allow two extra turns for them.
            None => free_at + pause * (ahead + 2),
        }
    }
}
