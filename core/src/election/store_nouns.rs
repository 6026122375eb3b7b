//! Pure: the store-specific nouns that the election's messages use.

use core::fmt;

/// The parts of operator messages that differ between Consul and etcd.
#[derive(Debug)]
pub struct StoreNouns {
    /// The store's name.
    pub store: &'static str,
    /// The noun for the credential that carries the daemon's permissions, such as "token".
    pub account: &'static str,
    /// The reasons for which the store ends a session.
    pub session_ends: &'static str,
}

impl StoreNouns {
    /// Consul's wording, which is the default and is used by `Display`.
    pub const CONSUL: Self = Self {
        store: "Consul",
        account: "token",
        session_ends: "its TTL expired, a check became critical, or it was destroyed",
    };
}

/// A message for the operator that is worded differently for Consul and etcd.
pub trait Sentence {
    /// Writes the message with the given store-specific wording.
    fn write(&self, f: &mut dyn fmt::Write, nouns: &StoreNouns) -> fmt::Result;
}
