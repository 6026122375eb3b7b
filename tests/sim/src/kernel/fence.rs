//! Pure: models the nftables fence of one VIP, and what the daemon knows about it.
//!
//! If another program removes the fence, the VIP answers until its lifetime expires, unless the
//! daemon restores the fence. If the lease was set by a previous daemon, its end is unknown, so the
//! restored fence mutes the VIP at once.

use std::time::Duration;

/// The nftables rules that mute one VIP when its lease ends.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fence {
    /// Whether another program has removed the nftables table, and no daemon has restored it.
    pub is_missing: bool,
    /// Whether the daemon has found that it currently cannot restore the nftables table.
    pub is_lost: bool,
    pub(super) entry: Entry,
    /// When the fence starts to mute the VIP, in true time.
    pub(super) end: Duration,
    /// Whether the running daemon set the lease, rather than a previous one.
    pub(super) is_known: bool,
}

/// Whether the fence covers the VIP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Entry {
    #[default]
    Absent,
    Present,
    /// The fence should cover the VIP, but another program has removed the table.
    Removed,
    /// Like `Removed`, and the daemon was killed, frozen or still starting before it could restore
    /// the table.
    Forsaken,
}

impl Fence {
    /// Removes the nftables table, as `nft flush ruleset` does. A newly started daemon does not
    /// remove the VIP at the end of a previous daemon's lease, so the VIP is then unprotected.
    pub fn remove(&mut self) {
        self.is_missing = true;
        if self.entry == Entry::Present {
            self.entry = Entry::Removed;
        }
        if !self.is_known {
            self.forsake();
        }
    }

    /// Restores the nftables table with the VIP's lease. If the daemon does not know the lease, the
    /// VIP is muted at once.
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

    /// Records that a new daemon starts. It reuses or recreates the nftables table, and does not
    /// know when the VIP's lease ends.
    pub fn join(&mut self) {
        self.forsake();
        (self.is_missing, self.is_lost, self.is_known) = (false, false, false);
    }
}
