//! Builds the packages of the daemon: its manual page, its completions, and the tree of files that
//! both package formats contain.
#![forbid(unsafe_code)]

mod architecture;
pub mod command;
pub mod completions;
pub mod deb;
pub mod documents;
pub mod elf;
pub mod files;
pub mod man;
pub mod program;
pub mod release;
pub mod rpm;
pub mod tool;
pub mod tree;
pub mod work;
