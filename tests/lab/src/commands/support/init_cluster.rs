//! Test clusters as set up by `vip-elector init` and `join`: two hosts and a witness, each with a
//! member of their private etcd.

mod console;
mod host;
mod layout;
mod network;
mod service;
mod site;

pub(crate) use console::Console;
pub(crate) use host::{Host, Software};
pub(crate) use layout::{Layout, Networks, Role, Service};
pub(crate) use network::{drop_incoming, flush_firewall};
pub(crate) use service::Hook;
pub(crate) use site::{Site, WITNESS, retry_until};
