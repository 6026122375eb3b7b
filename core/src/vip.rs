//! Pure: decides when to add, refresh, remove, announce and probe the virtual IPs (VIPs) of a
//! group.

pub(crate) mod aggregate;
pub mod announce;
pub mod answer;
pub mod carrier;
pub mod conflict;
pub mod duplicates;
pub mod leader_watch;
pub mod others;
pub mod pace;
pub mod proxy;
pub mod reconcile;
pub mod survey;
pub mod timetable;
pub mod watchdog;
