//! Applier: makes the system calls that manage the daemon's privileges, memory locking, child
//! processes and panic handling.

pub(crate) mod command;
pub mod crash;
mod descendants;
pub(crate) mod interpreter;
pub(crate) mod memory;
pub mod orphans;
pub(crate) mod output;
pub mod privileges;
pub(crate) mod reader;
mod shell;
