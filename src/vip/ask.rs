//! Applier: sends all probes that find out which machine has an IP address.
//!
//! [`vip_core::vip`] interprets the replies.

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
