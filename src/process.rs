//! Applier: the process itself: its privileges, its children, and how it ends after a panic.

pub(crate) mod command;
pub mod crash;
mod descendants;
pub(crate) mod memory;
pub mod orphans;
pub(crate) mod output;
pub mod privileges;
pub(crate) mod reader;
mod shell;
