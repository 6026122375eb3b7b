//! Clocks, threads and small helpers that the store and the daemon both need.
#![forbid(unsafe_code)]

pub mod calendar;
pub mod clock;
pub mod encoding;
pub mod error_chain;
pub mod file;
pub mod lock;
pub mod runtime_thread;
