//! The components that probe the network for the VIPs: before a host adds one, and while another
//! host leads.

pub(crate) mod failover_times;
pub(crate) mod first_leader;
pub mod new_addresses;
pub(crate) mod old_holder;
pub(crate) mod reachability;
