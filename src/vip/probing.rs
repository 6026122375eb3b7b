//! Applier: sends all probes that find out which machine has an IP address.
//!
//! [`vip_core::vip`] interprets the replies.

pub(crate) mod datagram;
mod holder;
mod occupant;
pub(super) mod rate_limits;
mod replies;
mod request;
pub(super) mod service;
pub(crate) mod source;

pub(crate) use self::occupant::ProbeMode;
pub(crate) use self::request::ProbeSender;
pub(super) use self::request::answers_probe;
