//! Pure: what to do with the virtual IPs of a group, and when to announce them or ask for them.

pub mod aggregate;
pub mod announce;
pub mod answer;
pub mod carrier;
pub mod conflict;
#[doc(hidden)]
pub mod duplicates;
pub mod pace;
pub mod reconcile;
pub mod timetable;
#[doc(hidden)]
pub mod watchdog;
