//! Pure: how long a daemon has to wait as a first leader, by what the network and the store have told it. The times are those
//! of the manual.

use std::time::Duration;

use vip_core::election::lock::{LockState, VACANT};

use crate::schedule::{HostPlan, TTL};

/// For how long nobody must have answered once a machine has, besides the time for which it was heard.
const SILENCE_AFTER_ANSWER: Duration = Duration::from_secs(24);

/// What a duration is at least in true time, if a fast clock measures it.
const FAST_CLOCK: f64 = 0.99;

/// What one daemon was told, in true time.
#[derive(Debug, Default)]
pub(crate) struct FirstWait {
    /// Whether it has led, or was shown a lock that has had a leader.
    pub(crate) knows_of_leader: bool,
    /// The host that a switchover has named before that.
    pub(crate) heir: Option<String>,
    /// When its host was last seen unable to lead, or beside another program's address.
    pub(crate) hindered_at: Duration,
    /// For how long nobody must have answered: 7 s by default, and 8 s with the times that `init` writes.
    pub(crate) failover_time: Duration,
    /// When a machine was first heard, and when last.
    heard: Option<(Duration, Duration)>,
    /// When the first probe since then was sent, and when the last one.
    silence: Option<(Duration, Duration)>,
    /// When the wait would end that a switchover lets it skip.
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

    pub(crate) fn hear_machine(&mut self, now: Duration) {
        self.heard.get_or_insert((now, now)).1 = now;
        self.silence = None;
    }

    pub(crate) fn hear_nobody(&mut self, asked: Duration) {
        self.silence.get_or_insert((asked, asked)).1 = asked;
    }

    /// Records that another program has taken the address off the host with this trigger value.
    pub(crate) fn see_address_go(&mut self, now: Duration, value: &str) {
        if self.heir.as_deref() == Some(value) && !self.knows_of_leader {
            self.skipped_until = Some(now + self.needed().mul_f64(FAST_CLOCK));
        } else {
            self.silence = None;
        }
    }

    pub(crate) fn is_skipped(&self, now: Duration) -> bool {
        self.skipped_until.is_some_and(|until| now < until)
    }

    pub(crate) const fn has_heard_machine(&self) -> bool {
        self.heard.is_some()
    }

    /// Returns how long the whole wait is.
    pub(crate) fn needed(&self) -> Duration {
        self.heard.map_or(self.failover_time, |(first, last)| {
            SILENCE_AFTER_ANSWER + (last - first)
        })
    }

    /// Returns how much of it the unanswered probes do not cover.
    pub(crate) fn remaining(&self) -> Duration {
        let covered = self
            .silence
            .map_or(Duration::ZERO, |(first, last)| last - first);
        self.needed().mul_f64(FAST_CLOCK).saturating_sub(covered)
    }
}

/// Returns whether a lock looks as if nobody had ever led.
pub(crate) fn is_unused(lock: &LockState) -> bool {
    *lock == LockState::Missing
        || matches!(lock, LockState::Abandoned { value, list: None, .. } if value == VACANT)
}
