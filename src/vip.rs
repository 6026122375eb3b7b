//! The virtual IPs of one group: what to do about each of them and about all of them together
//! (pure), and the task that does it (applier).

pub mod add_turns;
pub mod aggregate;
pub mod announce;
pub mod announcement_queue;
pub mod answer;
pub mod answer_monitor;
mod answer_question;
mod answers;
mod bypass;
pub mod carrier;
pub mod conflict;
pub mod conflict_monitor;
pub mod conflict_questions;
pub mod fence;
mod journal;
pub mod kernel;
pub mod pace;
pub(crate) mod probe;
pub mod reach;
pub mod reconcile;
pub mod route;
pub mod shared_kernel;
pub mod task;
mod timetable;
pub(crate) mod unmarked;
