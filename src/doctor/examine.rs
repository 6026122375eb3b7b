//! Applier: gathers the facts of a follower or an elector, and judges them in the order of the report.

mod common;
pub(super) mod elector;
pub(super) mod follower;
mod group;
mod store;

pub(super) use self::common::Examination;
