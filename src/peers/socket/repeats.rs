//! Driver: periodically resends a leader's heartbeat. Election groups that use the same store
//! session share one heartbeat.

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
    /// Until this time, the heartbeat timeout in `datagram` can only be lowered. Several groups
    /// share this heartbeat, so it must carry the shortest timeout that any of them needs.
    pub(super) timeout_kept_until: Timestamp,
}

impl Repeat {
    /// Replaces the periodically sent heartbeat with `datagram`. Several groups share this
    /// heartbeat, so it keeps the shortest heartbeat timeout that any of them has recently asked
    /// for.
    ///
    /// A short timeout tells a peer that the leader has a short lease, and depends on the peer's
    /// replies. A peer that wants to shut down therefore waits until the timeout is raised. If one
    /// group could raise it alone, the peer would stop while another group still needs it.
    pub(super) fn update(&mut self, now: Timestamp, mut datagram: Datagram) {
        let message = (self.datagram.message, &mut datagram.message);
        if let (
            Message::Heartbeat {
                heartbeat_timeout: last,
                ..
            },
            Message::Heartbeat {
                heartbeat_timeout, ..
            },
        ) = message
            && last < *heartbeat_timeout
            && now < self.timeout_kept_until
        {
            *heartbeat_timeout = last;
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
                if let Message::Heartbeat { vouch_request, .. } = &mut repeat.datagram.message
                    && *vouch_request != 0
                {
                    *vouch_request = now.sequence();
                }
                self.send_datagram(&repeat.contact, &repeat.datagram);
            }
            next = next.min(repeat.sent_at + repeat.interval);
        }
        next.since(now).max(Duration::from_millis(1))
    }
}
