//! The Rust paths that released versions have exported, and whose items have moved or were renamed since.
//!
//! Nothing else in this workspace uses them. `tests/released/paths.rs` lists them all.

pub mod doctor_group;
pub(crate) mod limits;
pub(crate) mod moved;
pub(crate) mod renamed;
