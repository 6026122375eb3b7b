//! Pure: what happens after this host has led, and found that it cannot hold the address.
//!
//! If this host is the preferred candidate, the others hand it the lock again and again, and each
//! time it would take the address from a host that works. So from the second time on, it is not a
//! candidate for a while, and that time grows. Nobody hands it the lock meanwhile. But if nobody
//! leads, it still tries to, after the others. An operator who names the host in a switchover ends its pause.

use core::time::Duration;

use super::{DeadlineReason, MachineContext};
use crate::election::candidate::GroupRead;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// For how long the host is not a candidate, at first.
pub(crate) const FIRST_REST: Duration = Duration::from_secs(10);
/// The longest such time. A setback that has been over for as long is forgotten.
pub(crate) const LONGEST_REST: Duration = Duration::from_secs(600);

/// A host that has led for so long is able to hold the address.
const HOLDS: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct FlapDamping {
    /// How many setbacks there were in a row.
    count: u32,
    /// What prevented us from holding the address the last time, and until when the host is not a
    /// candidate because of that.
    last: Option<(Blocker, Timestamp)>,
    /// Whether the last setback still counted when the machine was last called.
    counts: bool,
    /// The index of this host's key below `hosts/`, as it was last read.
    known_at: u64,
}

impl MachineContext {
    /// Records that this host gives up the lock, which it has had since `led_since`, because it
    /// cannot hold the address.
    pub(super) fn record_setback(
        &mut self,
        now: Timestamp,
        led_since: Timestamp,
        blocker: Blocker,
    ) {
        let FlapDamping { count, last, .. } = &mut self.setbacks;
        let long_ago = last
            .as_ref()
            .is_none_or(|(_, until)| now >= *until + LONGEST_REST);
        if long_ago || now.since(led_since) >= HOLDS {
            *count = 0;
        }
        let pause = match *count {
            0 => Duration::ZERO,
            again => (FIRST_REST * (1 << (again - 1).min(6))).min(LONGEST_REST),
        };
        *count = count.saturating_add(1);
        *last = Some((blocker, now + pause));
        self.look_at_setbacks(now);
    }

    /// Forgets all setbacks if this host's key below `hosts/` was written again, as `switchover HOST` does. A request would not
    /// do: the leader deletes one for a host that is no candidate, perhaps before that host has seen it.
    pub(super) fn look_for_end_of_pause(&mut self, read: &GroupRead) {
        let own = read.known.iter().find(|it| it.value == self.params.value);
        if let Some(own) = own.filter(|own| own.index != self.setbacks.known_at) {
            self.setbacks = FlapDamping {
                known_at: own.index,
                ..FlapDamping::default()
            };
        }
    }

    /// Updates whether the last setback still counts. This comes before any decision.
    pub(super) fn look_at_setbacks(&mut self, now: Timestamp) {
        let last = self.setbacks.last.as_ref();
        self.setbacks.counts = last.is_some_and(|(_, until)| now < *until);
    }

    /// Returns why this host is not a candidate, although nothing prevents it from holding the
    /// address now.
    pub(super) fn setback(&self) -> Option<&Blocker> {
        let last = self.setbacks.last.as_ref().filter(|_| self.setbacks.counts);
        last.map(|(blocker, _)| blocker)
    }

    pub(super) fn setback_deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        let last = self.setbacks.last.as_ref().filter(|_| self.setbacks.counts);
        last.map(|(_, until)| (*until, DeadlineReason::Retry))
    }
}
