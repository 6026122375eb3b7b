//! Pure: tolerates a brief loss of an interface's carrier.
//!
//! When a port flaps, or a bond switches between ports, the carrier returns before another host
//! could take over. The delay does not affect safety, because the VIP is still removed when its
//! lease ends.

use core::time::Duration;

use crate::election::time::Timestamp;

/// Tracks the carrier of one interface.
#[derive(Clone, Copy, Debug)]
pub struct Carrier {
    delay: Duration,
    lost_at: Option<Timestamp>,
    returns: u32,
}

impl Carrier {
    /// Starts with a carrier. A loss is tolerated for `delay`.
    pub const fn new(delay: Duration) -> Self {
        Self {
            delay,
            lost_at: None,
            returns: 0,
        }
    }

    /// Records whether the interface has a carrier at `now`. Returns true if it does, or if the
    /// loss is still within the tolerated delay.
    pub fn seen(&mut self, now: Timestamp, is_there: bool) -> bool {
        if is_there {
            self.returns = self.returns.wrapping_add(u32::from(self.lost_at.is_some()));
            self.lost_at = None;
            return true;
        }
        let lost_at = *self.lost_at.get_or_insert(now);
        now < lost_at + self.delay
    }

    /// Returns when the current loss stops being tolerated, if that is later than `now`.
    pub fn deadline(&self, now: Timestamp) -> Option<Timestamp> {
        let deadline = self.lost_at? + self.delay;
        (deadline > now).then_some(deadline)
    }

    /// Returns how many times the carrier has come back. Each time, the switch may have forgotten
    /// the MAC addresses behind the port.
    pub const fn returns(&self) -> u32 {
        self.returns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_boot(Duration::from_millis(100_000 + millis))
    }

    #[test]
    fn carrier_loss_is_tolerated_only_within_delay() {
        let mut carrier = Carrier::new(Duration::from_millis(300));
        // The columns are the time in ms, whether there is a carrier, the expected result of
        // `seen`, the expected deadline, and how many times the carrier has come back.
        for (now, is_there, counts, deadline, returns) in [
            (0, true, true, None, 0),
            (10, false, true, Some(310), 0),
            (200, false, true, Some(310), 0),
            (309, true, true, None, 1),
            (320, false, true, Some(620), 1),
            (619, false, true, Some(620), 1),
            (620, false, false, None, 1),
            (5000, false, false, None, 1),
            (5001, true, true, None, 2),
        ] {
            assert_eq!(carrier.seen(at(now), is_there), counts, "{now} ms");
            assert_eq!(carrier.deadline(at(now)), deadline.map(at), "{now} ms");
            assert_eq!(carrier.returns(), returns, "{now} ms");
        }
    }

    #[test]
    fn carrier_loss_takes_effect_immediately_if_grace_period_is_zero() {
        let mut carrier = Carrier::new(Duration::ZERO);
        assert!(!carrier.seen(at(0), false));
        assert_eq!(carrier.deadline(at(0)), None);
    }
}
