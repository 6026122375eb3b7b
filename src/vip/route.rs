//! Pure: whether a host needs a route of ours in order to reach the network of a virtual IP.

use vip_netlink::{Address, Link, Tables, Vip, covers, is_covered};

use crate::config;

/// Returns whether this host reaches the network of an address only by a route of ours while it
/// holds the address.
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

/// Returns whether this host reaches the network of an address through a gateway, and would not
/// reach it by a direct route. That is so if it has an address there as a single host, as is common
/// in clouds.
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
        .addresses(link.index)
        .filter(|own| own.address != vip.address && is_single(own));
    own.any(|own| network.is_some_and(|network| covers(network, own.address)))
}
