//! Tests of the VIP in the host's kernel: its address, its routes and the nftables fence.

pub(crate) mod address_changes;
pub(crate) mod busy_kernel;
pub(crate) mod fence;
pub(crate) mod interference;
pub(crate) mod routes;
pub(crate) mod untagged_addresses;
