//! Applier: makes the kernel's addresses match what [`vip_core::vip`] has decided, announces them, and asks who else has them.

pub mod add_permits;
pub mod announcement_queue;
pub mod answer_monitor;
pub(crate) mod ask;
pub(crate) mod by_hand;
pub mod conflict_monitor;
pub mod conflict_questions;
pub(crate) mod duplicates;
pub mod fence;
mod journal;
pub mod kernel;
pub(crate) mod own_routes;
pub(crate) mod probe;
pub mod reach;
pub mod route;
pub mod shared_kernel;
pub(crate) mod takeover;
pub mod task;
pub(crate) mod unmarked;
pub(crate) mod watchdog;
