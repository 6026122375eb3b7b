//! Pure: decides whether the daemon must add a route to a VIP's subnet.

use vip_netlink::{Address, Link, Tables, Vip, covers, is_covered};

use crate::config;

/// Returns whether the daemon must add a route to the VIP's subnet while this host has the VIP,
/// because the host has no other way to reach it.
pub(crate) fn needs_route(
    tables: &Tables,
    link: &Link,
    vip: &config::Vip,
    is_ours: impl Fn(&Address) -> bool,
) -> bool {
    vip.prefix < Vip::host(vip.address).prefix()
        && link.has_neighbours()
        && !is_covered(vip.address, tables.networks(link.index))
        && !goes_by_gateway(tables, link, vip, is_ours)
}

/// Returns whether this host must reach the VIP's subnet through a gateway, so a direct route would
/// not work. That is assumed if its own address in that subnet is a /32 or /128, as is common in
/// clouds.
pub(crate) fn goes_by_gateway(
    tables: &Tables,
    link: &Link,
    vip: &config::Vip,
    is_ours: impl Fn(&Address) -> bool,
) -> bool {
    let single = Vip::host(vip.address).prefix();
    let network = Vip::new(vip.address, vip.prefix);
    let is_single = |own: &Address| own.prefix == single && !is_ours(own);
    let mut own = tables
        .foreign_addresses(link.index)
        .filter(|own| own.address != vip.address && is_single(own));
    own.any(|own| network.is_some_and(|network| covers(network, own.address)))
}
