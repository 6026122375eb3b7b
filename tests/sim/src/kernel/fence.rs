//! Pure: what the fence has of one address, and what the daemon knows of that.
//!
//! Another program can remove the fence: then the address answers until its lifetime is over, unless the daemon puts the
//! fence back. A daemon that does not know when the lease ends, because an earlier one gave it, lets it end then.

use std::time::Duration;

/// The fence of one address.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fence {
    /// Whether somebody has removed the table, and no daemon has put it back.
    pub is_missing: bool,
    /// Whether the daemon has found that it cannot put the table back for now.
    pub is_lost: bool,
    pub(super) entry: Entry,
    /// From when the address is mute, in true time.
    pub(super) end: Duration,
    /// Whether the daemon that runs has given the lease, and not an earlier one.
    pub(super) is_known: bool,
}

/// Whether the address is behind the fence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Entry {
    #[default]
    Absent,
    Present,
    /// It would be, if nobody had removed the table.
    Removed,
    /// The same, and the daemon was killed, frozen or starting before it had put it back.
    Forsaken,
}

impl Fence {
    /// Removes the table, as `nft flush ruleset` does. A daemon that has just been started does not take
    /// the address off when the lease ends that an earlier one gave.
    pub fn remove(&mut self) {
        self.is_missing = true;
        if self.entry == Entry::Present {
            self.entry = Entry::Removed;
        }
        if !self.is_known {
            self.forsake();
        }
    }

    /// Puts the table back, with the lease of the address. It ends at once if the daemon does not know it.
    pub fn restore(&mut self, now: Duration) {
        (self.is_missing, self.is_lost) = (false, false);
        if !self.is_known {
            self.end = self.end.min(now);
        }
        if self.entry != Entry::Absent {
            self.entry = Entry::Present;
        }
    }

    /// Records that the daemon is killed or frozen.
    pub fn forsake(&mut self) {
        if self.entry == Entry::Removed {
            self.entry = Entry::Forsaken;
        }
    }

    /// Records that another daemon starts. It finds the table as it is, or makes a new one, and does
    /// not know when the lease of the address ends.
    pub fn join(&mut self) {
        self.forsake();
        (self.is_missing, self.is_lost, self.is_known) = (false, false, false);
    }
}
