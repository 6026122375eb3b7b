//! Applier: asks the network who answers for an address. No other code sends such a question.
//!
//! What the answers mean is decided in [`vip_core::vip`].

mod answers;
pub(crate) mod datagram;
mod holder;
mod occupant;
pub(super) mod pace;
mod question;
pub(super) mod service;
pub(crate) mod source;

pub(crate) use self::occupant::Manner;
pub(crate) use self::question::Asker;
pub(super) use self::question::answers_probe;
