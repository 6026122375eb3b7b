//! Tests of `vip-elector follow`, which keeps the VIP on Patroni's primary or on a replica.

pub(crate) mod hetzner;
pub(crate) mod mock_cluster;
pub(crate) mod moved_store;
pub(crate) mod real_cluster;
pub(crate) mod simulated_primary;
pub(crate) mod single_follower;
