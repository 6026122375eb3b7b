//! Applier: adds and removes VIPs as [`vip_core::vip`] decides, announces them, and probes for
//! other machines that have them.

pub mod add_permits;
pub(crate) mod announcement_queue;
mod change_log;
pub(crate) mod conflict_monitor;
pub(crate) mod conflict_probes;
pub(crate) mod duplicates;
pub mod fence;
pub mod kernel;
pub(crate) mod manual;
pub(crate) mod own_routes;
pub(crate) mod probe;
pub(crate) mod probing;
pub(crate) mod reach;
pub(crate) mod reachability_monitor;
pub(crate) mod route;
pub(crate) mod shared_kernel;
pub(crate) mod takeover;
pub mod task;
pub(crate) mod unmarked;
pub(crate) mod watchdog;
