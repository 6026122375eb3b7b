//! Driver: the etcd store, accessed by gRPC over the HTTP client.
//!
//! Start with [`lock`], which explains how three keys emulate Consul's lock. [`changes`] builds the
//! transaction for each change of the lock. `group.rs` executes the election's other calls, and
//! `watch.rs` its watches, which `events.rs` wakes. All requests go through [`Client`], which sends
//! them to the etcd members over its current [`Transport`]. Every read is linearizable, every call
//! has a timeout, and every response a size limit.

mod admin;
mod backend;
pub mod changes;
mod client;
mod connection;
mod error;
mod events;
mod follow;
mod group;
mod hedging;
mod history;
mod keys;
mod leases;
mod liveness;
pub mod lock;
mod login;
mod member;
mod metrics;
mod owner;
pub mod probe;
mod raft_leader;
mod seen;
mod servers;
mod transport;
pub mod txn;
mod watch;
mod wire;

pub use self::client::Client;
pub use self::connection::EtcdConnection;
pub use self::liveness::DAEMONS;
pub(crate) use self::member::BuildError;
pub use self::transport::Transport;
