//! The components that let a leader keep the VIP while the store is unreachable.
//!
//! A voter is another host that extends the leader's lease. It vouches: it promises not to take the
//! lock for one lock-delay. `support` is the leader's side, `vouching` the voter's, and `tenure`
//! has the lease.

pub(crate) mod support;
pub(crate) mod tenure;
pub(crate) mod vouching;
