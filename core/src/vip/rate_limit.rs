//! Pure: a rate limit for actions that put load on the network or on other programs.

use core::time::Duration;

use crate::election::time::Timestamp;

/// A token-bucket rate limit: it allows a burst of actions, and then one action per `gap`.
#[derive(Clone, Copy, Debug)]
pub struct RateLimit {
    /// How many actions are allowed at once after a long enough pause.
    burst: u32,
    /// The average time between two actions in the long run.
    gap: Duration,
    /// When the limit will have recovered enough to allow a whole burst again.
    rested: Timestamp,
}

impl RateLimit {
    /// Creates a rate limit that allows a whole burst at once.
    pub const fn new(burst: u32, gap: Duration) -> Self {
        Self {
            burst,
            gap,
            rested: Timestamp::ZERO,
        }
    }

    /// Returns when the next action is allowed, which is `now` or later.
    pub fn next(&self, now: Timestamp) -> Timestamp {
        self.rested.before(self.gap * (self.burst - 1)).max(now)
    }

    /// Counts an action at `now`.
    pub fn sent(&mut self, now: Timestamp) {
        self.rested = self.rested.max(now) + self.gap;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests `count` actions at `start`, and returns the time in ms at which each is allowed.
    fn sent_at(limit: &mut RateLimit, start: u64, count: usize) -> Vec<u64> {
        let mut now = Timestamp::from_boot(Duration::from_millis(start));
        let mut sent = Vec::new();
        for _ in 0..count {
            now = limit.next(now);
            sent.push(now.since_boot().as_millis().try_into().unwrap());
            limit.sent(now);
        }
        sent
    }

    #[test]
    fn rate_limit_allows_burst_then_spaces_out_actions() {
        let mut limit = RateLimit::new(32, Duration::from_millis(1));
        let sent = sent_at(&mut limit, 1000, 1000);
        assert!(sent[..32].iter().all(|at| *at == 1000), "{sent:?}");
        assert_eq!(sent[32..36], [1001, 1002, 1003, 1004]);
        assert_eq!(sent[999], 1000 + 968);
        // After 10 ms without an action, 10 are allowed at once.
        let later = sent_at(&mut limit, 1978, 12);
        assert!(later[..10].iter().all(|at| *at == 1978), "{later:?}");
        assert_eq!(later[10..], [1979, 1980]);
    }
}
