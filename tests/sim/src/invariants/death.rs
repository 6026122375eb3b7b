//! Pure: records why a session ended, to decide whether the kernel had enough time to expire the
//! VIP.

use std::time::Duration;

/// Why a session that held the lock ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The daemon went silent: its liveness check or TTL expired, or another host missed its
    /// heartbeats.
    Silence {
        /// When the last message that arrived from the daemon was sent.
        last_sent_at: Duration,
        /// When a healthy daemon would have sent the next message, at the latest.
        missed: Duration,
    },
    /// Any other cause, independent of the daemon's state.
    Other,
}

impl Cause {
    /// Returns the cause for a daemon that sent its last message at `last_sent_at`. `well` is the
    /// longest gap between the messages of a healthy daemon.
    pub fn silence(last_sent_at: Duration, well: Duration) -> Self {
        Self::Silence {
            last_sent_at,
            missed: last_sent_at + well,
        }
    }
}

/// The end of a session that held the lock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Death {
    pub(super) at: Duration,
    pub(super) cause: Cause,
}

impl Death {
    /// Returns whether the session ended only because its daemon was killed or frozen at `gone`.
    /// Such a session must last long enough for the kernel to expire the VIP. Returns `false` if
    /// the daemon was already silent before `gone`, or if the session had ended by then.
    pub(super) fn is_of_the_daemon(&self, gone: Duration) -> bool {
        match self.cause {
            Cause::Silence {
                last_sent_at,
                missed,
            } => last_sent_at <= gone && gone <= missed.min(self.at),
            Cause::Other => false,
        }
    }
}
