//! The components that describe this host, and whether it can hold the VIP.

pub(crate) mod departure;
pub(crate) mod flap_damping;
pub(crate) mod health;
pub(crate) mod hooks;
pub(crate) mod identity;
pub(crate) mod vip;
pub(crate) mod vip_manager;
