//! Pure: tracks whether hosts were misled by a store that was restored from a snapshot or lost all
//! data.

use std::time::Duration;

/// The last restore of Consul from a snapshot, or the last loss of all data.
#[derive(Clone, Debug)]
pub struct Restored {
    at: Duration,
    shows: Shows,
    /// Whether a host got the lock because of the restored state, and could not know that this
    /// state was old.
    believed: bool,
    /// Whether a host that could not know that the state was outdated got the lock after waiting.
    /// Its wait was based on an outdated voter list, or on none.
    waited: bool,
    earlier: Option<Box<Self>>,
}

/// The state of the lock after the restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shows {
    /// The key is missing, or it is locked by a session that no host uses or by the host that has
    /// the lock anyway.
    Nothing,
    /// No session holds the key.
    Free,
    /// This host holds the key.
    LockOf(usize),
    /// The store has lost all data, including the voter list.
    NoData,
}

impl Restored {
    /// Returns the record of a restore that happens at `at`.
    pub const fn new(at: Duration, shows: Shows) -> Self {
        Self {
            at,
            shows,
            believed: false,
            waited: false,
            earlier: None,
        }
    }

    /// Links the record of the previous restore, so that the overlaps that it excuses remain
    /// excused.
    pub(crate) fn after(self, earlier: Option<Self>) -> Self {
        let earlier = earlier.map(Box::new);
        Self { earlier, ..self }
    }

    /// Returns whether the restore happened after a request was sent at `sent`. If such a request
    /// frees the lock, its sender cannot cancel it.
    pub(crate) fn came_after(&self, sent: Duration) -> bool {
        sent <= self.at
    }

    /// Records that a host has acquired the lock. `knew` is whether the host had seen the last
    /// holder before the restore.
    pub fn acquired(&mut self, knew: bool) {
        self.believed |= !knew && self.shows == Shows::Free;
        self.waited |= !knew;
    }

    /// Records that a host has taken the lock from its holder by a fast takeover. Unless the host
    /// `knew` the last leader, it was misled, because a restored voter list does not cover later
    /// leaders.
    pub(crate) fn took_over(&mut self, knew: bool) {
        self.believed |= !knew;
    }

    /// Records that the store has confirmed the lock of `host`, possibly through a read sent before
    /// the restore.
    pub fn record_confirmation(&mut self, host: usize, knew: bool) {
        self.believed |= self.shows == Shows::LockOf(host) && !knew;
    }

    /// Records that a host has released, freed or handed over the lock. The next leader trusts that
    /// host, so this counts as if the host had become leader itself.
    pub(crate) fn passed_on(&mut self, host: usize, sent: Duration, knew: bool) {
        self.acquired(knew && !(self.shows == Shows::Free && self.came_after(sent)));
        self.record_confirmation(host, knew);
    }

    /// Returns whether the restore excuses a leader that has the VIP at the same time as another
    /// host. `proof` is the send time of the request that last confirmed the leader's lock. The
    /// leader is excused if the restore erased that confirmation, and another host trusted the
    /// restored state.
    ///
    /// If the store lost all data, or the session of the restored holder ends, all hosts wait one
    /// lock-delay. In those cases a leader is excused only if voters extended its lease beyond
    /// that.
    pub(super) fn excuses(&self, now: Duration, (proof, lock_delay): (Duration, Duration)) -> bool {
        let is_misled = match now <= proof + lock_delay {
            true => self.believed && self.shows != Shows::NoData,
            false => self.believed || self.waited,
        };
        let earlier = self.earlier.as_ref();
        is_misled && proof <= self.at
            || earlier.is_some_and(|earlier| earlier.excuses(now, (proof, lock_delay)))
    }
}
