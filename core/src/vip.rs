//! Pure: decides when to add, refresh, remove, announce and probe the virtual IPs (VIPs) of a
//! group.

pub mod aggregate;
pub mod announce;
pub mod carrier;
pub mod conflict;
pub mod duplicates;
pub mod holder_probe;
pub mod leader_watch;
pub mod other_machines;
pub mod proxy;
pub mod rate_limit;
pub mod reachability;
pub mod reconcile;
pub mod timetable;
pub mod watchdog;
