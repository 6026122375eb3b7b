//! Pure: in which order the candidates ask for an abandoned lock. Safety does not depend on it.

use core::time::Duration;

use super::MachineContext;
use crate::election::candidate::is_demoted;
use crate::election::machine::Params;
use crate::election::machine::times::{DELAY_AFTER_SETBACK, GIVES_WAY_FOR};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

/// How much longer a candidate waits before it acquires an abandoned lock, for each better
/// candidate. So the better ones go first.
const RANK_PAUSE: Duration = Duration::from_millis(30);

/// The same for each equally good candidate whose turn comes before, if the key was missing and such candidates take
/// turns at all. The hosts may not have started at the same time, and the first one would take everything.
const TURN_PAUSE_IF_VACANT: Duration = Duration::from_secs(1);

/// Where nobody was seen to lead yet, the pause is half a lock-delay, up to this. The more groups there are, the
/// longer their lock-delay is, and the later a host sees which locks the others have taken.
const LONGEST_TURN_PAUSE: Duration = Duration::from_secs(10);

/// The largest number of better candidates for which it waits.
const MAX_RANK: u32 = 10;

/// How long it takes until candidates of every rank have asked.
pub(crate) const AFTER_ALL_RANKS: Duration = RANK_PAUSE.saturating_mul(MAX_RANK + 1);

impl MachineContext {
    /// Returns when to ask for a lock that `left_by` has abandoned, and that may be taken from `free_at` on.
    ///
    /// If that host is a candidate again and its checks pass, it goes first, because its clients are still connected to it. If it was also heard
    /// after its lease had ended, it has only paused. It may have woken later than this host, so it gets its whole wait.
    /// So it does if this host has lost the store, too: the whole network may have been out.
    /// A host that has fallen silent and is still not heard gets no head start: its clients may not hear it either.
    pub(crate) fn after_last_leader(
        &self,
        left_by: &str,
        list: Option<ListNumber>,
        free_at: Timestamp,
    ) -> Timestamp {
        // The entry of the session that has ended may be seen for a moment longer than its lock.

        let mut anew = self
            .group
            .fit()
            .filter(|entry| !self.vouching.is_in_tenure(&entry.session));
        let back = anew.find(|entry| entry.value == left_by && !is_demoted(entry.priority));
        let Some(back) = back.filter(|_| left_by != self.params.value) else {
            return free_at;
        };
        let has_paused = list.is_some() && self.listener.heard_no_question();
        if self.listener.misses_heartbeats() && !has_paused {
            return free_at;
        }
        let may_be_late = has_paused || self.listener.has_lost_store();
        let since = self.group.since_of(&back.session).filter(|_| may_be_late);
        let its_turn = since.map(|since| since.min(free_at) + self.wait_for(list));
        free_at.max(its_turn.unwrap_or(free_at)) + AFTER_ALL_RANKS / 2
    }

    /// Returns when it is this host's turn to ask for a lock that may be taken from `free_at` on.
    pub(crate) fn turn_at(
        &self,
        own: &SessionId,
        free_at: Timestamp,
        is_vacant: bool,
    ) -> Timestamp {
        if self.would_lead_first() && self.is_named() {
            return free_at;
        }
        let rank = self.group.better(own, self.priority());
        let last = match self.flaps.hold_down().is_some() || self.connectivity.is_cut_off() {
            _ if self.is_outvoted() => GIVES_WAY_FOR,
            true => DELAY_AFTER_SETBACK,
            false => Duration::ZERO,
        };
        self.turn_among_equals(own, free_at, is_vacant) + RANK_PAUSE * rank.min(MAX_RANK) + last
    }

    /// The same among equally good candidates.
    fn turn_among_equals(&self, own: &SessionId, free_at: Timestamp, is_vacant: bool) -> Timestamp {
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
            return free_at + TURN_PAUSE_IF_VACANT * ahead;
        }
        let lock_delay = self.params.terms.lock_delay();
        let pause = (lock_delay / 2).clamp(TURN_PAUSE_IF_VACANT, LONGEST_TURN_PAUSE);
        match self.group.since_of(own) {
            Some(seen_at) => free_at.max(seen_at) + pause * ahead,
            // Who does not see its own entry yet does not see those of the hosts that have started with it.
            None => free_at + pause * (ahead + 2),
        }
    }
}
