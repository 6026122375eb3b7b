//! Pure: measures how long a handover of the lock takes, as observed by a command's polling. Times
//! are relative to the handover request.

use std::time::Duration;

use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;

/// Times the handover of the lock from one session to the next.
#[derive(Clone, Debug)]
pub(crate) struct HandoverTimer {
    from: Option<SessionId>,
    free_since: Option<Duration>,
}

/// A completed handover of the lock, with its timing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Handover {
    /// The host name that the new holder has written to the trigger key.
    pub(crate) to: String,
    /// The time from the start of the timer until the new holder was first seen.
    pub(crate) after: Duration,
    /// How long the lock was observed to be free in between.
    pub(crate) free: Duration,
}

impl HandoverTimer {
    /// Starts the timer. `from` is the present holder of the lock.
    pub(crate) fn new(from: Option<SessionId>) -> Self {
        Self {
            from,
            free_since: None,
        }
    }

    /// Records the state of the lock at `now`. Returns the handover once the lock has a new holder.
    pub(crate) fn update(&mut self, now: Duration, state: &LockState) -> Option<Handover> {
        match state {
            LockState::Held { by, .. } if self.from.as_ref() == Some(by) => None,
            LockState::Held { value, .. } => Some(Handover {
                to: value.clone(),
                after: now,
                free: now.saturating_sub(self.free_since.unwrap_or(now)),
            }),
            LockState::Missing
            | LockState::Released { .. }
            | LockState::Abandoned { .. }
            | LockState::NotALock { .. } => {
                self.free_since.get_or_insert(now);
                None
            }
        }
    }
}

impl Handover {
    /// Formats the timing as a phrase to append to "web2 leads now,".
    pub(crate) fn describe(&self) -> String {
        let after = seconds(self.after);
        if self.free.is_zero() {
            format!("after {after}")
        } else {
            format!("after {after}; no leader for {}", seconds(self.free))
        }
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(by: &str) -> LockState {
        LockState::Held {
            by: SessionId::new(by),
            value: format!("host of {by}"),
            index: 7,
            is_marked: true,
            is_leaving: false,
            list: None,
        }
    }

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn handover_report_omits_downtime_if_lock_was_never_seen_free() {
        let mut timer = HandoverTimer::new(Some(SessionId::new("a")));
        assert_eq!(timer.update(ms(100), &held("a")), None);
        let passed = timer.update(ms(210), &held("b")).unwrap();
        assert_eq!(passed.to, "host of b");
        assert_eq!(passed.describe(), "after 0.21 s");
    }

    #[test]
    fn leaderless_time_starts_when_lock_is_first_seen_free() {
        let mut timer = HandoverTimer::new(Some(SessionId::new("a")));
        let index = 7;
        assert_eq!(timer.update(ms(100), &LockState::Released { index }), None);
        assert_eq!(timer.update(ms(300), &LockState::Released { index }), None);
        let passed = timer.update(ms(440), &held("b")).unwrap();
        assert_eq!(passed.describe(), "after 0.44 s; no leader for 0.34 s");
    }
}
