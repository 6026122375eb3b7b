//! Pure: how the sentences of the election speak of the store.

use core::fmt;

/// The parts of these sentences that differ between the stores.
#[derive(Debug)]
pub struct StoreWords {
    /// The store's name.
    pub store: &'static str,
    /// What a daemon's rights belong to.
    pub account: &'static str,
    /// The reasons for which the store ends a session.
    pub session_ends: &'static str,
}

impl StoreWords {
    /// The words where none are given, as in `Display`.
    pub const CONSUL: Self = Self {
        store: "consul",
        account: "token",
        session_ends: "its ttl ran out, a check went critical, or it was destroyed",
    };
}

/// A message that may speak of the store.
pub trait Sentence {
    /// Writes the message in these words.
    fn write(&self, f: &mut dyn fmt::Write, words: &StoreWords) -> fmt::Result;
}
