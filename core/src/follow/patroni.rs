//! Pure: what a read has shown, and what the answers of Patroni's REST API mean.

use alloc::string::String;

/// What a read has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// A proof: this host leads. The index changes if any other host has led in between.
    Own { index: u64 },
    /// Another host leads. Patroni's API does not say which.
    Other(Option<String>),
    /// The store has no leader key, or an empty one.
    Vacant,
    /// This host's Patroni knows of no leader. Another one may lead all the same.
    Unlocked { is_primary: bool },
}

/// An answer of Patroni to a health check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// Whether its PostgreSQL runs as a primary, or as the leader of a standby cluster.
    pub is_primary: bool,
    pub is_paused: bool,
    pub is_unlocked: bool,
    /// Identifies when its PostgreSQL started. Patroni restarts a primary to demote it.
    pub run: u64,
}

impl Answer {
    pub const fn says_yes(&self) -> bool {
        self.status == 200
    }

    pub(crate) const fn says_no(&self) -> bool {
        self.status == 503
    }

    /// Returns whether this is a primary that knows of no leader, and has to take the key or step down.
    pub(super) const fn is_primary_without_key(&self) -> bool {
        self.says_no() && self.is_primary && self.is_unlocked && !self.is_paused
    }

    /// Returns what the answer of this host's Patroni to a leader's path shows, if it shows anything.
    pub fn seen(&self) -> Option<Seen> {
        let is_primary = self.is_primary;
        match (self.status, self.is_unlocked) {
            // While Patroni is paused and has lost the store, every primary says 200.
            (200, true) if self.is_paused => None,
            (200, _) => Some(Seen::Own { index: self.run }),
            (503, true) => Some(Seen::Unlocked { is_primary }),
            (503, false) => Some(Seen::Other(None)),
            (_, _) => None,
        }
    }
}
