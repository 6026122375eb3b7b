//! The components that let a leader keep the VIP while the store is unreachable.
//!
//! A voter is another host that extends the leader's lease by *vouching*: it promises not to take
//! the lock for one lock-delay. `support` is the leader's side, `vouching` is the voter's side, and
//! `tenure` has the lease.

pub(crate) mod support;
pub(crate) mod tenure;
pub(crate) mod vouching;
