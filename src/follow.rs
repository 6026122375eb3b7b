//! Driver: Patroni mode, in which the daemon is a *follower* that keeps the VIP on the leader that
//! Patroni has chosen.
//!
//! `driver.rs` runs the [`Machine`](vip_core::follow::Machine). `source.rs` executes its requests
//! to the store and to Patroni, using the member list in `cluster.rs`. `peers.rs` exchanges
//! datagrams with the daemons on the other members. `report.rs` produces the status and the log.

mod cluster;
pub(crate) mod driver;
pub(crate) mod hetzner;
pub(crate) mod memory;
pub(crate) mod network;
pub(crate) mod peers;
pub(crate) mod reachability;
mod replicas;
mod report;
mod source;
mod vip_check;
pub(crate) mod wire;

pub(crate) use self::cluster::{Cluster, NOT_IN_V3};
pub(crate) use self::source::{Source, keep_looking};
