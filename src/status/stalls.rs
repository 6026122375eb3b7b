//! Pure: tracks the longest recent scheduling delay of a group's event loop.
//!
//! A standby may miss the first second of a stall. No host can measure a stall during which its
//! clocks stopped.

use std::time::Duration;

use vip_core::election::time::Timestamp;

/// A stall is remembered for one to two days, so that one from last night stays visible all day.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The longest event loop stalls of the current and the previous day, with days counted from boot.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stalls {
    day: u64,
    today: Duration,
    yesterday: Duration,
}

impl Stalls {
    /// Records that the event loop was due to run at `due` and ran at `now`. The actual stall may
    /// be longer, since it may have begun before `due`.
    pub(crate) fn record(&mut self, due: Timestamp, now: Timestamp) {
        let day = now.since_boot().as_secs() / DAY.as_secs();
        if day != self.day {
            let before = std::mem::take(&mut self.today);
            self.yesterday = if day == self.day + 1 {
                before
            } else {
                self.today
            };
            self.day = day;
        }
        self.today = self.today.max(now.since(due));
    }

    pub(crate) fn longest(self) -> Duration {
        self.today.max(self.yesterday)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_stall_is_remembered_for_one_to_two_days() {
        let mut stalls = Stalls::default();
        let shown = [(23, 900), (25, 200), (47, 0), (48, 0), (120, 0)].map(|(hours, late)| {
            let due = Timestamp::from_boot(DAY / 24 * hours);
            stalls.record(due, due + Duration::from_millis(late));
            stalls.longest().as_millis()
        });
        assert_eq!(shown, [900, 900, 900, 200, 0]);
    }
}
