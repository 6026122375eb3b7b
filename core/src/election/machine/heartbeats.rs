//! The components that detect a dead or cut-off host sooner than the store does. Safety does not
//! depend on them.

pub(crate) mod connectivity;
pub(crate) mod listener;
pub(crate) mod monitor;
pub(crate) mod roll_call;
pub(crate) mod sender;
