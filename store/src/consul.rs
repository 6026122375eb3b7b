//! A thin, typed client for Consul's HTTP API.
//!
//! [`ConsulGroup`] executes the election's calls, using the typed requests in [`session`], [`kv`],
//! [`txn`], [`service`] and [`agent`]. All requests go through [`Client`], which sends them over
//! its current [`Transport`]. Errors are returned as a
//! [`Failure`](vip_core::election::call::Failure), and are classified only in `error.rs`. Every
//! call has a timeout, and every response a size limit.

mod admin;
pub mod agent;
mod backend;
mod binding;
mod blocking;
mod client;
mod cluster;
mod connect;
mod connection;
mod edits;
mod endpoint;
mod error;
mod exchange;
mod follow;
mod history;
pub mod kv;
pub mod lock;
pub mod own_agent;
pub mod owner;
pub mod preread;
pub mod probe;
mod refused_check;
mod reload;
mod request;
mod rights;
pub mod rule;
mod watches;
#[cfg(test)]
mod tests {
    mod filtered;
    pub(super) mod scripted;
}
mod servers;
pub mod service;
pub mod session;
mod tenancy;
pub(crate) mod token;
mod transport;
pub mod txn;

pub use admin::trigger_key;
pub use backend::ConsulBackend;
pub use binding::ConsulGroup;
pub use blocking::WATCH_TIMEOUT;
pub use client::Client;
pub use client::borrowed_token::GOES_WITHOUT_TOKEN;
pub use connection::ConsulConnection;
pub use endpoint::BuildError;
pub use transport::Transport;

pub use self::refused_check::refused_check;
