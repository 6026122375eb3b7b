//! Observers: they record what the kernel and a client see, whatever the program under test
//! reports.
//!
//! The kernel tells [`Addresses`] which host has which address. [`Probe`] is a client that asks the
//! virtual IP every few milliseconds which host has it, and [`Clients`] keep TCP connections to it.
//! [`RollCall`] asks each host separately whether it answers for the virtual IP, and [`Stalls`]
//! notices when the machine itself stands still. [`Writer`] writes to PostgreSQL.
//! The functions of [`measure`] turn these records into numbers, and [`Promise`] looks for two holders of any address.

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
    /// A host has no hardware address that questions could be sent to.
    #[error("cannot read the hardware address of {0}")]
    Hardware(String),
    /// The kernel dropped events, so the record is incomplete and cannot be trusted.
    #[error("the kernel dropped address events: the record has a hole")]
    Lost,
}
