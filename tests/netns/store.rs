//! Tests of access to the store, of a slow store, and of restoring or replacing the store.

pub(crate) mod certificates;
pub(crate) mod restore_and_migrate;
pub(crate) mod slow_store;
pub(crate) mod tokens;
