//! Pure: for how long the loop of a group has lately been kept from running.

use std::time::Duration;

use vip_core::election::time::Timestamp;

/// A pause is remembered for one to two of these, so that the last night is known all day.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The longest pauses of two days, which count from the boot.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pauses {
    day: u64,
    today: Duration,
    yesterday: Duration,
}

impl Pauses {
    /// Records that the loop wanted to run at `due`, and runs `now`. The pause may have begun before `due`.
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
    fn a_pause_is_remembered_for_one_or_two_days() {
        let mut pauses = Pauses::default();
        let shown = [(23, 900), (25, 200), (47, 0), (48, 0), (120, 0)].map(|(hours, late)| {
            let due = Timestamp::from_boot(DAY / 24 * hours);
            pauses.record(due, due + Duration::from_millis(late));
            pauses.longest().as_millis()
        });
        assert_eq!(shown, [900, 900, 900, 200, 0]);
    }
}
