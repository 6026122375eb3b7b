//! Pure: finds the interfaces of this host that are in the network of an address.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;

use vip_netlink::{Vip, covers};

use super::Sources;

/// [`Sources::networks`] has no room for IPv6. A line has the address, the interface's number, the prefix length, the
/// scope, the flags and the interface's name; the numbers are hexadecimal.
const IPV6_ADDRESSES: &str = "/proc/net/if_inet6";

pub(super) fn interfaces(address: IpAddr, sources: &Sources<'_>) -> BTreeSet<String> {
    let ipv6 = address
        .is_ipv6()
        .then(|| (sources.read)(Path::new(IPV6_ADDRESSES)));
    let ipv6 = ipv6.and_then(Result::ok).unwrap_or_default();
    let ipv6 = String::from_utf8_lossy(&ipv6);
    let ipv6 = ipv6.lines().filter_map(|line| {
        let [own, _, prefix, _, _, name] = Vec::from_iter(line.split_whitespace())[..] else {
            return None;
        };
        let own = Ipv6Addr::from_bits(u128::from_str_radix(own, 16).ok()?);
        let prefix = u8::from_str_radix(prefix, 16).ok()?;
        // The address of a single host, such as a virtual IP, says nothing about a network.
        (prefix < 128).then_some((name, own.into(), prefix))
    });
    let ipv4 = sources.networks.iter();
    let ipv4 = ipv4.map(|(name, own, prefix)| (name.as_str(), IpAddr::V4(*own), *prefix));
    ipv4.chain(ipv6)
        .filter(|(_, own, prefix)| Vip::new(*own, *prefix).is_some_and(|it| covers(it, address)))
        // An address with a label is listed by that, as in `eth0:1`.
        .filter_map(|(name, ..)| Some(name.split(':').next()?.to_owned()))
        .collect()
}
