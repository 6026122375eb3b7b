//! Pure: chooses the address at which other hosts reach this one.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// An address of this host, and the network it is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OwnAddress {
    /// The IP address.
    pub address: IpAddr,
    /// The prefix length of its network.
    pub prefix: u8,
    /// Whether the address is likely to stay. Privacy addresses and addresses that are being
    /// replaced are not.
    pub lasts: bool,
}

/// Returns the address to publish to other hosts for a socket that listens on `listen`.
///
/// If `listen` has a specific IP, that is published. Otherwise the IP is chosen from `own`, the
/// usable addresses of the VIP's interface in the kernel's order. Stable addresses are preferred;
/// among those, one in the VIP's subnet, then one of its family, then any other.
///
/// VIPs are never chosen, because they move, and neither are loopback or link-local addresses.
/// Returns `None` if no address qualifies.
pub(crate) fn on_interface(
    listen: SocketAddr,
    vip: IpAddr,
    other_vips: &BTreeSet<IpAddr>,
    own: &[OwnAddress],
) -> Option<SocketAddr> {
    if !listen.ip().is_unspecified() {
        return Some(listen);
    }
    let closeness =
        |own: &&OwnAddress| match (same_network(own, vip), same_family(own.address, vip)) {
            (true, _) => 0,
            (false, true) => 1,
            (false, false) => 2,
        };
    own.iter()
        .filter(|own| own.address != vip && !other_vips.contains(&own.address))
        .filter(|own| is_listened_on(listen, own.address) && is_global(own.address))
        .min_by_key(|own| (!own.lasts, closeness(own)))
        .map(|own| (own.address, listen.port()).into())
}

/// Returns the address to publish to other hosts when another program manages the VIP, so that its
/// interface may be unknown.
///
/// If `listen` has a specific IP, that is published. Otherwise it is the first of `sources` that
/// other hosts can reach. `sources` are the source IPs of the routes to Consul, followed by those
/// of the default routes.
pub(crate) fn on_route(listen: SocketAddr, sources: &[IpAddr]) -> Option<SocketAddr> {
    if !listen.ip().is_unspecified() {
        return Some(listen);
    }
    sources
        .iter()
        .find(|source| is_listened_on(listen, **source) && is_global(**source))
        .map(|source| (*source, listen.port()).into())
}

/// Returns whether a socket bound to the wildcard `listen` receives datagrams sent to `address`.
/// `[::]` receives both families.
const fn is_listened_on(listen: SocketAddr, address: IpAddr) -> bool {
    listen.is_ipv6() || address.is_ipv4()
}

/// Returns whether an address identifies the same host everywhere, or at least within a site.
const fn is_global(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            !(v4.is_loopback()
                || v4.is_link_local()
                || v4.is_unspecified()
                || v4.is_multicast()
                || v4.is_broadcast())
        }
        IpAddr::V6(v6) => {
            !(v6.is_loopback()
                || v6.is_unicast_link_local()
                || v6.is_unspecified()
                || v6.is_multicast())
        }
    }
}

const fn same_family(one: IpAddr, other: IpAddr) -> bool {
    one.is_ipv4() == other.is_ipv4()
}

/// Returns whether `address` is in the subnet of `own`.
pub(crate) fn same_network(own: &OwnAddress, address: IpAddr) -> bool {
    let bits = |address: IpAddr| match address {
        IpAddr::V4(v4) => u128::from(v4.to_bits()) << (u128::BITS - u32::BITS),
        IpAddr::V6(v6) => v6.to_bits(),
    };
    let differing = bits(own.address) ^ bits(address);
    same_family(own.address, address) && differing.leading_zeros() >= own.prefix.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANY: &str = "[::]:8547";
    const ANY_V4: &str = "0.0.0.0:8547";

    fn own(written: &[&str]) -> Vec<OwnAddress> {
        let read = |text: &&str| {
            let (text, lasts) = match text.strip_suffix(" for now") {
                Some(text) => (text, false),
                None => (*text, true),
            };
            let (address, prefix) = text.split_once('/').unwrap();
            OwnAddress {
                lasts,
                address: address.parse().unwrap(),
                prefix: prefix.parse().unwrap(),
            }
        };
        written.iter().map(read).collect()
    }

    #[test]
    fn contact_address_prefers_stable_ip_in_vip_subnet() {
        let v4 = "192.0.2.100";
        let v6 = "2001:db8::100";
        for (listen, vip, addresses, expected) in [
            // A specific listen address is always used, whatever the interface has.
            (
                "198.51.100.7:99",
                v4,
                &["192.0.2.1/24"][..],
                Some("198.51.100.7:99"),
            ),
            ("[2001:db8::9]:99", v4, &[], Some("[2001:db8::9]:99")),
            // Never the virtual IP, whose prefix length may be that of the network.
            (
                ANY,
                v4,
                &["192.0.2.100/24", "192.0.2.1/24"],
                Some("192.0.2.1:8547"),
            ),
            (ANY, v4, &["192.0.2.100/24"], None),
            // Another group's VIP is not chosen either.
            (ANY, v4, &["192.0.2.99/32"], None),
            // Addresses in the virtual IP's network come first, in the kernel's order.
            (
                ANY,
                v4,
                &["10.0.0.1/8", "192.0.2.1/24", "192.0.2.2/24"],
                Some("192.0.2.1:8547"),
            ),
            (
                ANY,
                v4,
                &["192.0.2.1/27", "192.0.2.2/24"],
                Some("192.0.2.2:8547"),
            ),
            (
                ANY,
                v6,
                &["2001:db8:1::1/64", "2001:db8::1/64"],
                Some("[2001:db8::1]:8547"),
            ),
            // Next come addresses of the VIP's family.
            (
                ANY,
                v4,
                &["2001:db8::1/64", "10.0.0.1/8"],
                Some("10.0.0.1:8547"),
            ),
            (
                ANY,
                v6,
                &["192.0.2.1/24", "2001:db8:1::1/64"],
                Some("[2001:db8:1::1]:8547"),
            ),
            // Then any address at which the socket can be reached.
            (
                ANY,
                v6,
                &["192.0.2.1/24", "fe80::1/64"],
                Some("192.0.2.1:8547"),
            ),
            (ANY, v4, &["2001:db8::1/64"], Some("[2001:db8::1]:8547")),
            (ANY_V4, v4, &["2001:db8::1/64"], None),
            (
                ANY_V4,
                v6,
                &["2001:db8::1/64", "192.0.2.1/24"],
                Some("192.0.2.1:8547"),
            ),
            // An address that will soon be replaced is chosen only if there is no other.
            (
                ANY,
                v6,
                &["2001:db8::1/64 for now", "2001:db8::2/64", "192.0.2.1/24"],
                Some("[2001:db8::2]:8547"),
            ),
            (
                ANY,
                v6,
                &["2001:db8::1/64 for now", "192.0.2.1/24"],
                Some("192.0.2.1:8547"),
            ),
            (
                ANY,
                v6,
                &["2001:db8::1/64 for now"],
                Some("[2001:db8::1]:8547"),
            ),
            // Loopback and link-local addresses are never chosen.
            (
                ANY,
                v4,
                &["127.0.0.1/8", "169.254.1.1/16", "::1/128", "fe80::1/64"],
                None,
            ),
            (ANY, v4, &[], None),
            // The shortest and the longest prefix length.
            (ANY, v4, &["10.0.0.1/0"], Some("10.0.0.1:8547")),
            (ANY, v6, &["2001:db8::1/128"], Some("[2001:db8::1]:8547")),
        ] {
            let others = BTreeSet::from(["192.0.2.99".parse().unwrap()]);
            let listen = listen.parse().unwrap();
            let chosen = on_interface(listen, vip.parse().unwrap(), &others, &own(addresses));
            let expected = expected.map(|text| text.parse().unwrap());
            assert_eq!(chosen, expected, "{listen} for {vip} with {addresses:?}");
        }
    }

    #[test]
    fn advertised_address_falls_back_to_source_ip_from_routing_table() {
        for (listen, sources, expected) in [
            ("198.51.100.7:99", &[][..], Some("198.51.100.7:99")),
            (
                ANY,
                &["127.0.0.1", "192.0.2.1", "192.0.2.2"],
                Some("192.0.2.1:8547"),
            ),
            (
                ANY,
                &["::1", "fe80::1", "2001:db8::1"],
                Some("[2001:db8::1]:8547"),
            ),
            (
                ANY_V4,
                &["2001:db8::1", "192.0.2.1"],
                Some("192.0.2.1:8547"),
            ),
            (ANY, &["127.0.0.1"], None),
            (ANY, &[], None),
        ] {
            let sources: Vec<IpAddr> = sources.iter().map(|text| text.parse().unwrap()).collect();
            let expected = expected.map(|text| text.parse().unwrap());
            assert_eq!(
                on_route(listen.parse().unwrap(), &sources),
                expected,
                "{sources:?}"
            );
        }
    }
}
