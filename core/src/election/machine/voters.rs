//! The components that let a leader keep the VIP while the store is unreachable.
//!
//! A voter is another host that extends the leader's lease by *vouching*: it promises not to take
//! the lock for one lock-delay. `support` is the leader's side, `vouching` is the voter's side, and
//! `tenure` has the lease.
//!
//! A leader has voters only if `peer-interval` is at most 1.5 s and at most half the lock-delay,
//! and while each voter keeps its IP address. After a change of leader, the fast takeover needs up
//! to 2 s to become available.

pub(crate) mod support;
pub(crate) mod tenure;
pub(crate) mod vouching;
