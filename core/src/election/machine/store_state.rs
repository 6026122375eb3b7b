//! The components that track what this host has read from the store, and what it has created there.

pub(crate) mod group;
pub(crate) mod history;
pub(crate) mod liveness;
pub(crate) mod lock_delays;
pub(crate) mod pause;
pub(crate) mod problems;
pub mod removed;
pub(crate) mod sessions;
