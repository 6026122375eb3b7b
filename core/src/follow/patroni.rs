//! Pure: types that say which Patroni member is the leader, and the interpretation of responses
//! from Patroni's REST API.

use alloc::string::String;

/// Which member leads, according to one read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// This host leads. `index` is the leader key's index in the store or, if Patroni's API was
    /// read, identifies when PostgreSQL was started. It changes if another host leads between two
    /// reads.
    Own { index: u64 },
    /// Another host leads. Its name is `None` if the read went to Patroni's API, which does not
    /// report it.
    Other(Option<String>),
    /// The store has no leader key, or an empty one.
    Vacant,
    /// This host's Patroni knows of no leader, although another member may still lead.
    Unlocked { is_primary: bool },
}

/// Patroni's response to a health check request such as `/leader`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// Whether the member's PostgreSQL runs as a primary, or as the leader of a standby cluster.
    pub is_primary: bool,
    pub is_paused: bool,
    pub is_unlocked: bool,
    /// Identifies when the member's PostgreSQL was last started. Patroni restarts a primary to
    /// demote it, so comparing this number reveals a demotion between two polls.
    pub run: u64,
}

impl Answer {
    pub const fn confirms_leader(&self) -> bool {
        self.status == 200
    }

    pub(crate) const fn denies_leader(&self) -> bool {
        self.status == 503
    }

    /// Returns whether this Patroni member still runs PostgreSQL as a primary, although it sees no
    /// leader key. Patroni must then either retake the key or demote PostgreSQL. A paused Patroni
    /// need not do either, so the result is `false` in pause mode.
    pub(super) const fn is_primary_without_key(&self) -> bool {
        self.denies_leader() && self.is_primary && self.is_unlocked && !self.is_paused
    }

    /// Interprets the response of this host's Patroni to a leader endpoint. Returns `None` if the
    /// response is inconclusive.
    pub fn seen(&self) -> Option<Seen> {
        let is_primary = self.is_primary;
        match (self.status, self.is_unlocked) {
            // While Patroni is paused and has lost the store, every primary responds 200, so the
            // response is inconclusive.
            (200, true) if self.is_paused => None,
            (200, _) => Some(Seen::Own { index: self.run }),
            (503, true) => Some(Seen::Unlocked { is_primary }),
            (503, false) => Some(Seen::Other(None)),
            (_, _) => None,
        }
    }
}
