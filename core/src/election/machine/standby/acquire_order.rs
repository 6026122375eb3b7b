//! Pure: in which order the candidates ask for an abandoned lock. Safety does not depend on it.

use core::time::Duration;

use crate::election::machine::agreement::GIVES_WAY_FOR;
use crate::election::machine::times::DELAY_AFTER_SETBACK;
use crate::election::machine::{MachineContext, Params};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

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
pub(super) const AFTER_ALL_RANKS: Duration = RANK_PAUSE.saturating_mul(MAX_RANK + 1);

impl MachineContext {
    /// Returns when it is this host's turn to ask for a lock that may be taken from `free_at` on.
    pub(super) fn turn_at(
        &self,
        own: &SessionId,
        free_at: Timestamp,
        is_vacant: bool,
    ) -> Timestamp {
        if self.would_lead_first() && self.is_named() {
            return free_at;
        }
        let rank = self.group.better(own, self.priority());
        let last = match self.setback().is_some() || self.is_cut_off() {
            _ if self.is_outvoted() => GIVES_WAY_FOR,
            true => DELAY_AFTER_SETBACK,
            false => Duration::ZERO,
        };
        self.turn_among_equals(own, free_at, is_vacant) + RANK_PAUSE * rank.min(MAX_RANK) + last
    }

    /// The same among equally good candidates.
    fn turn_among_equals(&self, own: &SessionId, free_at: Timestamp, is_vacant: bool) -> Timestamp {
        let Params {
            value,
            group,
            terms,
            ..
        } = &self.params;
        let Some(pause) = self.pacing.equal_candidate_pause else {
            return free_at;
        };
        let ahead = self.group.ahead(own, value, self.priority(), *group);
        let ahead = ahead.min(MAX_RANK);
        if !is_vacant {
            return free_at + pause * ahead;
        }
        if self.has_seen_other_leader() || !self.has_candidates() {
            return free_at + TURN_PAUSE_IF_VACANT * ahead;
        }
        let pause = (terms.lock_delay() / 2).clamp(TURN_PAUSE_IF_VACANT, LONGEST_TURN_PAUSE);
        match self.group.since_of(own) {
            Some(seen_at) => free_at.max(seen_at) + pause * ahead,
            // Who does not see its own entry yet does not see those of the hosts that have started with it.
            None => free_at + pause * (ahead + 2),
        }
    }
}
