//! Pure: flap damping, for a host that has led and found that it cannot hold the VIP.
//!
//! If this host is the preferred candidate, the others hand it the lock again and again, and each
//! time it would take the address from a host that works. So from the second time on, it is not a
//! candidate for a while, and that time grows. Nobody hands it the lock meanwhile. But if nobody
//! leads, it still tries to, after the others. An operator who names the host in a switchover ends its pause.
//!
//! Invariant: this only delays an acquire or withholds a candidacy, for at most [`LONGEST_REST`]
//! after each failure. Safety does not depend on it.

use core::time::Duration;

use crate::election::backoff::jitter;
use crate::election::candidate::GroupRead;
use crate::election::machine::DeadlineReason;
use crate::election::machine::times::DELAY_AFTER_SETBACK;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// For how long the host is not a candidate, at first.
pub(crate) const FIRST_REST: Duration = Duration::from_secs(10);
/// The longest such time. A setback that has been over for as long is forgotten.
pub(crate) const LONGEST_REST: Duration = Duration::from_secs(600);

/// A host that has led for so long is able to hold the address.
const HOLDS: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct FlapDamping {
    /// How many setbacks there were in a row.
    count: u32,
    /// What prevented us from holding the address the last time, and until when the host is not a
    /// candidate because of that.
    last: Option<(Blocker, Timestamp)>,
    /// Whether the last setback still counted when the machine was last called.
    counts: bool,
    /// The index of this host's key below `hosts/`, as it was last read.
    known_at: u64,
    campaign_after: Timestamp,
}

impl FlapDamping {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            campaign_after: now,
            ..Self::default()
        }
    }

    /// Returns the instant before which this host does not acquire the lock.
    pub(crate) const fn campaign_after(&self) -> Timestamp {
        self.campaign_after
    }

    /// Lets others go first after this host has stepped down.
    pub(crate) fn step_back(&mut self, now: Timestamp, rng: &mut fastrand::Rng) {
        self.campaign_after = now + jitter(DELAY_AFTER_SETBACK, rng);
    }

    /// Lets others go first at least until `until`.
    pub(crate) fn delay_campaign(&mut self, until: Timestamp) {
        self.campaign_after = self.campaign_after.max(until);
    }

    /// Records that this host gives up the lock, which it has had since `led_since`, because it
    /// cannot hold the address.
    pub(crate) fn record_flap(&mut self, now: Timestamp, led_since: Timestamp, blocker: Blocker) {
        let Self { count, last, .. } = self;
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
        self.update(now);
    }

    /// Forgets all setbacks if this host's key below `hosts/` was written again, as `switchover HOST` does. A request would not
    /// do: the leader deletes one for a host that is no candidate, perhaps before that host has seen it.
    pub(crate) fn record_known_hosts(&mut self, read: &GroupRead, own_value: &str) {
        let own = read.known.iter().find(|host| host.value == own_value);
        if let Some(own) = own.filter(|own| own.index != self.known_at) {
            *self = Self {
                known_at: own.index,
                ..Self::new(self.campaign_after)
            };
        }
    }

    /// Updates whether the last setback still counts. This comes before any decision.
    pub(crate) fn update(&mut self, now: Timestamp) {
        let last = self.last.as_ref();
        self.counts = last.is_some_and(|(_, until)| now < *until);
    }

    /// Returns why this host is not a candidate, although nothing prevents it from holding the
    /// address now.
    pub(crate) fn hold_down(&self) -> Option<&Blocker> {
        let last = self.last.as_ref().filter(|_| self.counts);
        last.map(|(blocker, _)| blocker)
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        let last = self.last.as_ref().filter(|_| self.counts);
        last.map(|(_, until)| (*until, DeadlineReason::Retry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn hold_down_starts_with_second_flap_and_doubles_up_to_limit() {
        let mut flaps = FlapDamping::new(at(0));
        let hold_downs = [(); 9].map(|()| {
            flaps.record_flap(at(0), at(0), Blocker::InterfaceDown);
            flaps
                .deadline()
                .map(|(until, _)| until.since(at(0)).as_secs())
        });
        assert_eq!(hold_downs[0], None);
        assert_eq!(
            hold_downs[1..],
            [10, 20, 40, 80, 160, 320, 600, 600].map(Some)
        );
        flaps.update(at(600_000));
        assert_eq!(flaps.hold_down(), None);
    }
}
