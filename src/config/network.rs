//! Pure: finds the local interfaces whose subnet contains a given IP address.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;

use vip_netlink::{Vip, covers};

use super::Sources;

/// The source of this host's IPv6 networks, since [`Sources::networks`] covers only IPv4. Each line
/// has the address, interface index, prefix length, scope, flags and interface name; the numbers
/// are hexadecimal.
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
        // A /128 address, such as a VIP, does not identify a subnet.
        (prefix < 128).then_some((name, own.into(), prefix))
    });
    let ipv4 = sources.networks.iter();
    let ipv4 = ipv4.map(|(name, own, prefix)| (name.as_str(), IpAddr::V4(*own), *prefix));
    ipv4.chain(ipv6)
        .filter(|(_, own, prefix)| {
            Vip::new(*own, *prefix).is_some_and(|network| covers(network, address))
        })
        // A labelled address is listed under its label, such as `eth0:1`, so strip the suffix.
        .filter_map(|(name, ..)| Some(name.split(':').next()?.to_owned()))
        .collect()
}
