//! Applier: runs `doctor`'s checks in report order, both for a host that takes part in elections
//! and for one in Patroni mode.

mod common;
pub(super) mod elector;
pub(super) mod follower;
mod group;
mod store;

pub(crate) use self::common::Examination;
