//! Pure: what this host knows about an operator's pause, and which host the pause applies to.
//!
//! Invariant: a pause only keeps this host from acting. It never shortens a wait or extends a
//! lease, so an outdated view of it cannot cause a split brain.
//!
//! The lock's transactions do not check the pause's key, so a pause binds a host only once that
//! host has read the key. The VIP can therefore still move in these cases:
//!
//! - A host sent its request for the lock, or for a switchover, before it read the key.
//! - A host runs version 0.9, or may not read the keys below the trigger key.
//! - A new process fails three times to read the group's keys, and assumes that there is no pause.
//! - The pause's key is deleted, or lost in a restore.
//! - A leader stops before it has recorded itself in the pause's key, while other groups still use
//!   its session. It cannot destroy the session, and so leaves the lock without a name.
//!
//! Such a move is an ordinary takeover. The pause then applies to the new leader, so the VIP does
//! not move back.

use alloc::string::String;

use crate::election::lock::LockState;
use crate::election::pause::{Pause, host_in};

/// After this many failed reads of the pause's key, a leader assumes that there is no pause, so that
/// a failing health check still moves the VIP.
const READ_ATTEMPTS: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct PauseView {
    pause: Option<Pause>,
    /// Whether a pause is possible, although this process has not read the pause's key yet.
    is_suspected: bool,
    /// How many reads have failed since this process first led. `None` until then, because reads that
    /// fail during an outage of the store say nothing about the time after it.
    failed_reads: Option<u32>,
    /// The index of the lock when it was last seen, and the host that it named.
    lock: (Option<u64>, Option<String>),
    /// Whether the lock has stopped naming a host since the pause's key was read. Another host may
    /// have led in between, and recorded itself in that key.
    is_outdated: bool,
    /// Whether the read that brings an outdated view up to date has yet to be sent.
    wants_read: bool,
}

impl PauseView {
    pub(crate) fn new(is_suspected: bool) -> Self {
        Self {
            is_suspected,
            ..Self::default()
        }
    }

    pub(crate) const fn pause(&self) -> Option<&Pause> {
        self.pause.as_ref()
    }

    pub(crate) const fn is_suspected(&self) -> bool {
        self.is_suspected
    }

    pub(crate) const fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Returns the host that the lock named when this host last saw it.
    pub(crate) fn host_in_lock(&self) -> Option<&str> {
        self.lock.1.as_deref()
    }

    pub(crate) fn record_read(&mut self, pause: Option<Pause>) {
        self.pause = pause;
        (self.is_suspected, self.is_outdated, self.wants_read) = (false, false, false);
    }

    /// Records that a read of the pause's key has failed.
    pub(crate) const fn record_failed_read(&mut self) {
        if let Some(count) = &mut self.failed_reads {
            *count = count.saturating_add(1);
            self.is_suspected &= *count < READ_ATTEMPTS;
        }
    }

    /// Records the state of the lock, as this host sees it as a standby.
    pub(crate) fn record_lock(&mut self, state: &LockState) {
        let name = host_in(state);
        let lock = (state.index(), name.map(String::from));
        if self.pause.is_some() && name.is_none() && lock != self.lock {
            (self.is_outdated, self.wants_read) = (true, true);
        }
        self.lock = lock;
    }

    /// Records that this host, whose name is `own_value`, has become the leader.
    pub(crate) fn begin_tenure(&mut self, own_value: &str) {
        self.lock = (None, Some(own_value.into()));
        self.failed_reads.get_or_insert(0);
    }

    /// Returns whether the pause's key must be read again, by a request that is sent after now.
    pub(crate) fn take_read(&mut self) -> bool {
        core::mem::take(&mut self.wants_read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_is_ruled_out_only_by_reads_that_fail_after_host_has_led() {
        let mut view = PauseView::new(true);
        (0..10).for_each(|_| view.record_failed_read());
        view.begin_tenure("web1");
        for _ in 0..READ_ATTEMPTS {
            assert!(view.is_suspected());
            view.record_failed_read();
        }
        assert!(!view.is_suspected());
    }
}
