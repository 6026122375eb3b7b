//! Tests of reloads, of changing a group's VIPs, and of mistakes in config files.

pub(crate) mod changed_vips;
pub(crate) mod drift;
pub(crate) mod new_addresses;
pub(crate) mod reload;
pub(crate) mod removed_vips;
pub(crate) mod wrong_vip_or_key;
