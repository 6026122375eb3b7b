//! What the other crates of vip-elector need. It is not offered to other programs, and may change in any version.

pub use crate::logging::journald::print_failure;
