//! Driver: etcd as a store, through gRPC on the HTTP client.
//!
//! Start with [`lock`], which says how three keys make the same lock as Consul has. [`changes`] has the transaction for
//! each change of it. `group.rs` carries out the other calls of an election, and `watch.rs` its watches, which `events.rs` wakes.
//! All of these go through [`Client`], which asks the members by its current [`Transport`]. Every read is linearizable, every
//! call is limited in time, and every answer in size.

mod admin;
mod backend;
pub mod changes;
mod client;
mod connection;
mod error;
mod events;
mod follow;
mod group;
mod head_start;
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
