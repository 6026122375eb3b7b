//! The components that detect a dead or cut-off leader sooner than the store does. Safety does not
//! depend on them.

pub(crate) mod connectivity;
pub(crate) mod listener;
pub(crate) mod monitor;
pub(crate) mod sender;
