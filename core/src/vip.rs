//! Pure: what to do with the virtual IPs of a group, and when to announce them or ask for them.

pub mod aggregate;
pub mod announce;
pub mod answer;
pub mod carrier;
pub mod conflict;
#[doc(hidden)]
pub mod duplicates;
pub(crate) mod leader_watch;
pub(crate) mod others;
pub mod pace;
pub(crate) mod proxy;
pub mod reconcile;
pub(crate) mod survey;
pub mod timetable;
#[doc(hidden)]
pub mod watchdog;
