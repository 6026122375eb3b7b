//! Tests of running alongside vip-manager, and of replacing a program such as keepalived.

pub(crate) mod keepalived_import;
pub(crate) mod migration;
pub(crate) mod vip_manager;
