//! Observers that record what the kernel and the clients see, independently of what the daemon
//! reports.
//!
//! - [`Addresses`] records which host has which IP address.
//! - [`Probe`] sends a request to the VIP every few milliseconds, and records which host replies.
//! - [`Clients`] keep TCP connections to the VIP.
//! - [`RollCall`] pings the VIP on each host separately.
//! - [`Stalls`] detects pauses of the test machine.
//! - [`Writer`] writes to PostgreSQL.
//! - [`measure`] computes durations from these records.
//! - [`Promise`] detects split brain on any address.

mod addresses;
mod clients;
mod echo;
mod greeter;
mod message;
mod probe;
mod promise;
mod responder;
mod roll_call;
mod stalls;
mod writer;

pub mod measure;

use std::io;

pub(crate) use addresses::holders;
pub use addresses::{AddressEvent, Addresses, Change};
pub use clients::{Clients, Contact};
pub use greeter::Greeter;
pub use probe::{Answer, Probe};
pub use promise::Promise;
pub use responder::Responder;
pub use roll_call::RollCall;
pub(crate) use roll_call::introduce;
pub use stalls::Stalls;
pub use writer::Writer;

/// An observer could not be started, or it missed something.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A network namespace could not be used.
    #[error("cannot post an observer")]
    Network(#[from] crate::netns::Error),
    /// A socket failed.
    #[error("cannot {0} an observer's socket")]
    Socket(&'static str, #[source] io::Error),
    /// The output of `ip -j address` could not be parsed.
    #[error("cannot read the addresses that a host has already")]
    Inventory(#[source] serde_json::Error),
    /// A host has no MAC address that pings could be sent to.
    #[error("cannot read the hardware address of {0}")]
    Hardware(String),
    /// The kernel dropped events, so the record is incomplete and cannot be trusted.
    #[error("the kernel dropped address events: the record has a hole")]
    Lost,
}
