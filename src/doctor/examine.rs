//! Applier: gathers the facts of a follower or an elector, and has them judged in the order of the report.

pub(super) mod elector;
pub(super) mod follower;
mod group;
mod host;
mod subject;

pub(super) use self::subject::Examination;
