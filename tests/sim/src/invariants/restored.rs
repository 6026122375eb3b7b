//! Pure: what hosts wrongly believe after Consul was restored from a snapshot, or has lost everything.

use std::time::Duration;

/// The last restore of Consul from a snapshot, or the last loss of all data.
#[derive(Clone, Debug)]
pub struct Restored {
    at: Duration,
    shows: Shows,
    /// Whether a host got the lock because of the restored state, and could not know that this
    /// state was old.
    believed: bool,
    /// Whether such a host got the lock after a wait. It went by an old list of voters, or by none.
    waited: bool,
    earlier: Option<Box<Self>>,
}

/// What the restored trigger key shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shows {
    /// The key is missing, or it is locked by a session that no host uses or by the host that has
    /// the lock anyway.
    Nothing,
    /// Nobody holds the key.
    Free,
    /// This host holds the key.
    LockOf(usize),
    /// Consul has lost everything, and the list of voters with it.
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

    /// Keeps what the restore before this one excuses.
    pub(crate) fn after(self, earlier: Option<Self>) -> Self {
        let earlier = earlier.map(Box::new);
        Self { earlier, ..self }
    }

    /// Returns whether a request was under way during the restore. If it frees the lock, its sender cannot take that back.
    pub(crate) fn came_after(&self, sent: Duration) -> bool {
        sent <= self.at
    }

    /// Records that a host has got the lock. `knew` says whether it had seen the last holder before the restore.
    pub fn acquired(&mut self, knew: bool) {
        self.believed |= !knew && self.shows == Shows::Free;
        self.waited |= !knew;
    }

    /// Records the same for a lock that was held: a restored direct list says nothing about later leaders.
    pub(crate) fn took_over(&mut self, knew: bool) {
        self.believed |= !knew;
    }

    /// Records that a host was shown that it has the lock, perhaps by a read that was sent before
    /// the restore.
    pub fn proven(&mut self, host: usize, knew: bool) {
        self.believed |= self.shows == Shows::LockOf(host) && !knew;
    }

    /// Records that a host has passed the lock on. Whoever takes it goes by the word of that host, which could
    /// as well have led itself.
    pub(crate) fn passed_on(&mut self, host: usize, sent: Duration, knew: bool) {
        self.acquired(knew && !(self.shows == Shows::Free && self.came_after(sent)));
        self.proven(host, knew);
    }

    /// Returns whether a leader may have the address beside another one. `proof` is when the
    /// request was sent that last proved its lock. The leader is excused if the restored Consul has
    /// forgotten this proof, and another host believed Consul.
    ///
    /// Where there is no data, or the restored lock is held and its session ends, everybody waits for the lock-delay. This
    /// excuses only a leader for whom others have vouched for longer than that.
    pub(super) fn excuses(&self, now: Duration, (proof, lock_delay): (Duration, Duration)) -> bool {
        let is_misled = match now <= proof + lock_delay {
            true => self.believed && self.shows != Shows::NoData,
            false => self.believed || self.waited,
        };
        let earlier = self.earlier.as_ref();
        is_misled && proof <= self.at
            || earlier.is_some_and(|it| it.excuses(now, (proof, lock_delay)))
    }
}
