//! Tests of faults and other machines on the clients' network, and of the clients' connections.

pub(crate) mod arp_inspection;
pub(crate) mod carrier_and_conflicts;
pub(crate) mod cut_off;
pub(crate) mod dead_ports;
pub(crate) mod dropped_claims;
pub(crate) mod duplicate_vips;
pub(crate) mod postgres_clients;
pub(crate) mod tcp_clients;
pub(crate) mod unreachable_vip;
