//! Tests of how health checks decide which host has the VIP.

pub(crate) mod changed_checks;
pub(crate) mod check_states;
pub(crate) mod failed_service;
pub(crate) mod port_check;
pub(crate) mod prefer_mode;
