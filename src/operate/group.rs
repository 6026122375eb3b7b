//! Driver: reads groups from the store, and builds the `GroupView` that all commands work with.

pub(super) mod balance;
pub(super) mod build_view;
pub(super) mod data;
pub(super) mod find;
pub(super) mod inspect;
pub(super) mod last_move;
pub(super) mod local_only;
pub(super) mod remarks;
pub(super) mod view;
