//! Counters of the socket.

use std::sync::atomic::{AtomicU64, Ordering};

/// Datagram counters for all groups together, since the socket was opened.
#[derive(Debug, Default)]
pub struct Counts {
    pub(super) received: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) overrun: AtomicU64,
    pub(super) sent: AtomicU64,
    pub(super) unsent: AtomicU64,
}

impl Counts {
    /// Returns how many datagrams had a valid signature, excluding lists of client connections.
    pub fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Returns how many datagrams were malformed, forged, or for another host.
    pub fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    /// Returns how many datagrams with a valid signature were dropped to make room for newer ones.
    pub fn overrun(&self) -> u64 {
        self.overrun.load(Ordering::Relaxed)
    }

    /// Returns how many datagrams the kernel has accepted for sending.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Returns how many datagrams could not be sent.
    pub fn unsent(&self) -> u64 {
        self.unsent.load(Ordering::Relaxed)
    }
}

pub(super) fn count(counter: &AtomicU64, times: u64) {
    counter.fetch_add(times, Ordering::Relaxed);
}
