//! Pure: flap damping, for a host that has led and found that it cannot hold the VIP.
//!
//! If this host is the preferred candidate, the other hosts would keep handing it the lock, and
//! each time it would take the VIP away from a working host. So from the second failure on, this
//! host withdraws its candidacy for a *hold-down*, which grows with each failure. No leader hands
//! over to the host meanwhile. If the group has no leader, the host still tries to acquire the
//! lock, after the other hosts. An operator ends the hold-down by naming the host in a switchover.
//!
//! Invariant: this only delays an acquire or withholds a candidacy, for at most [`MAX_HOLD_DOWN`]
//! after each failure. Safety does not depend on it.

use core::time::Duration;

use crate::election::backoff::jitter;
use crate::election::candidate::GroupRead;
use crate::election::machine::DeadlineReason;
use crate::election::machine::times::DELAY_AFTER_FLAP;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// The first hold-down: the time for which a flapping host is not a candidate.
pub(crate) const FIRST_HOLD_DOWN: Duration = Duration::from_secs(10);
/// The longest hold-down. Earlier failures are forgotten once the last hold-down has been over for
/// this long.
pub(crate) const MAX_HOLD_DOWN: Duration = Duration::from_secs(600);

/// A tenure of this length shows that the host can hold the VIP, and resets the count of failures.
const HOLDS: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct FlapDamping {
    /// The number of consecutive failures to hold the VIP.
    count: u32,
    /// Why this host last failed to hold the VIP, and when the resulting hold-down ends.
    last: Option<(Blocker, Timestamp)>,
    /// Whether this host is temporarily barred from being a candidate, after repeatedly failing to
    /// hold the VIP. Set by `update`.
    is_holding_down: bool,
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

    /// Delays this host's next acquire after it has stepped down, so that other hosts go first.
    pub(crate) fn delay_next_acquire(&mut self, now: Timestamp, rng: &mut fastrand::Rng) {
        self.campaign_after = now + jitter(DELAY_AFTER_FLAP, rng);
    }

    /// Delays this host's next acquire until at least `until`.
    pub(crate) fn delay_campaign(&mut self, until: Timestamp) {
        self.campaign_after = self.campaign_after.max(until);
    }

    /// Records that this host, which has led since `led_since`, gives up the lock because it cannot
    /// hold the VIP.
    pub(crate) fn record_flap(&mut self, now: Timestamp, led_since: Timestamp, blocker: Blocker) {
        let Self { count, last, .. } = self;
        let long_ago = last
            .as_ref()
            .is_none_or(|(_, until)| now >= *until + MAX_HOLD_DOWN);
        if long_ago || now.since(led_since) >= HOLDS {
            *count = 0;
        }
        let pause = match *count {
            0 => Duration::ZERO,
            again => (FIRST_HOLD_DOWN * (1 << (again - 1).min(6))).min(MAX_HOLD_DOWN),
        };
        *count = count.saturating_add(1);
        *last = Some((blocker, now + pause));
        self.update(now);
    }

    /// Resets the flap damping if an operator has run `switchover` with this host as the target, so
    /// that the host becomes a candidate again at once.
    ///
    /// The command signals this by rewriting the key `hosts/HOST` in the store. Watching for the
    /// switchover request would be unreliable: the leader deletes a request whose target is not a
    /// candidate, perhaps before the target has seen it.
    pub(crate) fn record_known_hosts(&mut self, read: &GroupRead, own_value: &str) {
        let own = read.known.iter().find(|host| host.value == own_value);
        if let Some(own) = own.filter(|own| own.index != self.known_at) {
            *self = Self {
                known_at: own.index,
                ..Self::new(self.campaign_after)
            };
        }
    }

    /// Updates whether the hold-down is still active. Must be called before the step makes any
    /// decision.
    pub(crate) fn update(&mut self, now: Timestamp) {
        let last = self.last.as_ref();
        self.is_holding_down = last.is_some_and(|(_, until)| now < *until);
    }

    /// Returns the cause of the active hold-down, if any. The host is not a candidate during a
    /// hold-down, even if the cause has gone.
    pub(crate) fn hold_down(&self) -> Option<&Blocker> {
        let last = self.last.as_ref().filter(|_| self.is_holding_down);
        last.map(|(blocker, _)| blocker)
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        let last = self.last.as_ref().filter(|_| self.is_holding_down);
        last.map(|(_, until)| (*until, DeadlineReason::Retry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn backoff_starts_at_second_vip_failure_and_doubles_up_to_limit() {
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
