//! Pure: computes how long a daemon must probe the VIP before it may become a key's first leader,
//! from the probe results and store responses that it received. The times are taken from the
//! manual.

use std::time::Duration;

use vip_core::election::lock::{LockState, VACANT};

use crate::schedule::{HostPlan, TTL};

/// How long probes must go unanswered after a machine has replied. The time during which that
/// machine kept replying is added to this.
const SILENCE_AFTER_ANSWER: Duration = Duration::from_secs(24);

/// The shortest true duration of an interval measured by a fast clock, as a fraction of its nominal
/// length.
const FAST_CLOCK: f64 = 0.99;

/// What one daemon has learnt that affects its wait as a first leader. All times are true time.
#[derive(Debug, Default)]
pub(crate) struct FirstWait {
    /// Whether the daemon has led, or has read a lock that has had a leader.
    pub(crate) knows_of_leader: bool,
    /// The target of a switchover that was requested before the daemon knew of any leader.
    pub(crate) switchover_target: Option<String>,
    /// When the wait last had a reason to restart, for example because the host was unfit or
    /// another program had the VIP.
    pub(crate) hindered_at: Duration,
    /// How long probes must go unanswered: 7 s by default, and 8 s with the timing that `init`
    /// writes.
    pub(crate) failover_time: Duration,
    /// The times of the first and the last reply from a machine that has the VIP.
    reply_times: Option<(Duration, Duration)>,
    /// The send times of the first and the last unanswered probe since the last reply.
    silence: Option<(Duration, Duration)>,
    /// If a switchover let the daemon skip the wait: when the wait would have ended.
    pub(crate) skipped_until: Option<Duration>,
}

impl FirstWait {
    pub(crate) fn new(now: Duration, plan: &HostPlan) -> Self {
        let session = plan.liveness_ttl.unwrap_or(2 * TTL);
        Self {
            failover_time: session + plan.lock_delay + Duration::from_secs(1),
            hindered_at: now,
            ..Self::default()
        }
    }

    pub(crate) fn record_reply(&mut self, now: Duration) {
        self.reply_times.get_or_insert((now, now)).1 = now;
        self.silence = None;
    }

    pub(crate) fn record_no_reply(&mut self, probed_at: Duration) {
        self.silence.get_or_insert((probed_at, probed_at)).1 = probed_at;
    }

    /// Records that another program has removed the VIP from the host with the trigger value
    /// `value`. A switchover target skips the wait; any other host restarts it.
    pub(crate) fn see_address_go(&mut self, now: Duration, value: &str) {
        if self.switchover_target.as_deref() == Some(value) && !self.knows_of_leader {
            self.skipped_until = Some(now + self.needed().mul_f64(FAST_CLOCK));
        } else {
            self.silence = None;
        }
    }

    pub(crate) fn is_skipped(&self, now: Duration) -> bool {
        self.skipped_until.is_some_and(|until| now < until)
    }

    pub(crate) const fn has_heard_machine(&self) -> bool {
        self.reply_times.is_some()
    }

    /// Returns the total time for which probes must go unanswered.
    pub(crate) fn needed(&self) -> Duration {
        self.reply_times
            .map_or(self.failover_time, |(first, last)| {
                SILENCE_AFTER_ANSWER + (last - first)
            })
    }

    /// Returns how much longer probes must go unanswered.
    pub(crate) fn remaining(&self) -> Duration {
        let covered = self
            .silence
            .map_or(Duration::ZERO, |(first, last)| last - first);
        self.needed().mul_f64(FAST_CLOCK).saturating_sub(covered)
    }
}

/// Returns whether the lock state suggests that the key has never had a leader.
pub(crate) fn is_unused(lock: &LockState) -> bool {
    *lock == LockState::Missing
        || matches!(lock, LockState::Abandoned { value, list: None, .. } if value == VACANT)
}
