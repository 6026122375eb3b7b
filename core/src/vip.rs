//! Pure: what to do with the virtual IPs of a group, and when to announce them or ask for them.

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
