//! Driver: repeats a leader's heartbeat, once for all groups of its session.

use std::time::Duration;

use vip_base::lock::lock;
use vip_core::election::candidate::Contact;
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::time::Timestamp;

use super::{PAUSE, PeerSocket};

/// Groups that share a heartbeat may ask for different heartbeat timeouts, and the shortest is
/// sent. It stays in effect for this many heartbeat intervals after a group last asked for it.
const TIMEOUT_KEPT_INTERVALS: u32 = 3;

/// A heartbeat that is sent repeatedly.
#[derive(Debug)]
pub(super) struct Repeat {
    pub(super) contact: Contact,
    pub(super) datagram: Datagram,
    pub(super) interval: Duration,
    pub(super) sent_at: Timestamp,
    pub(super) until: Timestamp,
    /// Several groups share this heartbeat, which carries the shortest heartbeat timeout that any
    /// of them has asked for. Until this time, a group that asks for a longer one cannot raise it.
    pub(super) timeout_kept_until: Timestamp,
}

impl Repeat {
    /// Replaces the repeated heartbeat with `datagram`, but keeps the shortest heartbeat timeout
    /// that any group has recently sent.
    ///
    /// A peer that is shutting down relies on this. A short timeout tells it that some group here
    /// still has a short lease, and so still needs its replies.
    pub(super) fn update(&mut self, now: Timestamp, mut datagram: Datagram) {
        let message = (self.datagram.message, &mut datagram.message);
        if let (
            Message::Heartbeat {
                heartbeat_timeout: last,
                ..
            },
            Message::Heartbeat {
                heartbeat_timeout: patience,
                ..
            },
        ) = message
            && last < *patience
            && now < self.timeout_kept_until
        {
            *patience = last;
        } else {
            self.timeout_kept_until = now + self.interval * TIMEOUT_KEPT_INTERVALS;
        }
        self.datagram = datagram;
    }
}

impl PeerSocket {
    /// Repeats the heartbeats that are due, and returns how long to wait before the next call.
    pub(super) fn repeat(&self, now: Timestamp) -> Duration {
        let mut repeats = lock(&self.repeats);
        repeats.retain(|_, repeat| now < repeat.until);
        let mut next = now + PAUSE;
        for repeat in repeats.values_mut() {
            if repeat.sent_at + repeat.interval <= now {
                repeat.sent_at = now;
                repeat.datagram.sequence = now.sequence();
                if let Message::Heartbeat {
                    vouch_request: question,
                    ..
                } = &mut repeat.datagram.message
                    && *question != 0
                {
                    *question = now.sequence();
                }
                self.send_datagram(&repeat.contact, &repeat.datagram);
            }
            next = next.min(repeat.sent_at + repeat.interval);
        }
        next.since(now).max(Duration::from_millis(1))
    }
}
