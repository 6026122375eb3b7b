//! Driver: keeps the address on the leader that Patroni has chosen.
//!
//! `driver.rs` runs the [`Machine`](vip_core::follow::Machine). `source.rs` answers its requests, with what `cluster.rs`
//! has found out about the members, and `peers.rs` talks to their followers. `report.rs` tells operators.

pub(crate) mod answers;
mod cluster;
pub(crate) mod driver;
pub(crate) mod hetzner;
pub(crate) mod memory;
pub(crate) mod network;
pub(crate) mod peers;
mod replicas;
mod report;
mod source;
pub(crate) mod wire;

pub(crate) use self::cluster::{Cluster, NOT_IN_V3};
pub(crate) use self::source::{Source, keep_looking};
