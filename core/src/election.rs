//! Pure: the leader election of one group of virtual IPs (VIPs). This code uses no clock, I/O or
//! async, and no randomness except from a seed.
//!
//! The *store* is the service that keeps the group's lock: Consul or etcd.

pub(crate) mod backoff;
pub mod balance;
pub mod call;
pub mod candidate;
pub mod cause;
pub mod check;
pub mod explanation;
pub mod health;
pub mod hook;
pub mod lease;
pub mod lock;
pub mod machine;
pub mod moves;
pub mod pacing;
pub mod pause;
pub mod peer;
pub mod rules;
pub mod session;
pub mod session_record;
pub mod status;
pub mod store_nouns;
pub mod target;
pub mod time;
pub mod voters;
