//! Pure: chooses the source IP for ARP, NDP and ping probes. It must never be a VIP, because
//! neighbours would treat the probe as a claim to that VIP.

use std::net::{IpAddr, Ipv4Addr};

use vip_netlink::{Address, Link, Tables, is_covered};

/// One of this host's own IPs, chosen as the source of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) address: IpAddr,
    /// Whether the probed IP is in this address's subnet. A machine may ignore requests from other
    /// subnets.
    pub(crate) is_near: bool,
}

/// Returns the interface's best source IP for probing `target`, preferring one in the same subnet.
pub(crate) fn own(tables: &Tables, link: &Link, target: IpAddr) -> Option<IpAddr> {
    Some(best(tables.foreign_addresses(link.index), target, |_| false)?.address)
}

/// Returns the best source IP for probing `target`. For IPv4, it also considers the addresses of
/// other interfaces, as the kernel does for ARP.
pub(crate) fn own_or_borrowed(
    tables: &Tables,
    link: &Link,
    target: IpAddr,
    is_vip: impl Fn(&IpAddr) -> bool,
) -> Option<Source> {
    let is_lender = |other: &&Link| target.is_ipv4() && other.index != link.index;
    let links = [link].into_iter().chain(tables.links().filter(is_lender));
    let all = links.flat_map(|link| tables.foreign_addresses(link.index));
    best(all, target, is_vip)
}

/// Returns one of the interface's IPs that no other machine should have. A /32 or /128 is never
/// chosen, because several hosts may share it.
///
/// This IP is used to detect proxy ARP or proxy NDP: a machine that replies for it is replying for
/// an address that it does not have.
pub(crate) fn unique(
    tables: &Tables,
    interface: u32,
    vip: IpAddr,
    is_vip: impl Fn(&IpAddr) -> bool,
) -> Option<IpAddr> {
    Some(best(tables.networks(interface), vip, is_vip)?.address)
}

/// Returns the source IP for a probe that asks whether another machine also has `target`, an
/// address of this host.
///
/// IPv4 uses 0.0.0.0. IPv6 uses another address of the interface: without a source IP, the other
/// machine would reply to all nodes, which would then send their traffic for `target` to that
/// machine.
pub(crate) fn neutral(tables: &Tables, interface: u32, target: IpAddr) -> Option<IpAddr> {
    match target {
        IpAddr::V4(_) => Some(Ipv4Addr::UNSPECIFIED.into()),
        IpAddr::V6(_) => unique(tables, interface, target, |_| false),
    }
}

fn best<'a>(
    addresses: impl Iterator<Item = &'a Address>,
    target: IpAddr,
    is_vip: impl Fn(&IpAddr) -> bool,
) -> Option<Source> {
    let usable = addresses
        .filter(|own| !own.tentative && !own.dad_failed && !own.address.is_loopback())
        .filter(|own| own.address.is_ipv4() == target.is_ipv4())
        .filter(|own| !own.is_ours() && own.address != target && !is_vip(&own.address));
    let sources = usable.map(|own| Source {
        address: own.address,
        is_near: is_covered(target, [own].into_iter()),
    });
    sources.min_by_key(|source| !source.is_near)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `IP/prefix`. The suffix `?` makes the address tentative, and `!` marks it as a
    /// duplicate.
    fn address(text: &str) -> Address {
        let (address, prefix) = text.trim_end_matches(['?', '!']).split_once('/').unwrap();
        Address {
            address: address.parse().unwrap(),
            prefix: prefix.parse().unwrap(),
            valid: None,
            created: None,
            protocol: None,
            tentative: text.ends_with('?'),
            dad_failed: text.ends_with('!'),
            is_transient: false,
        }
    }

    #[test]
    fn probe_source_address_is_in_same_subnet_and_never_a_vip_or_tentative() {
        for (own, target, expected) in [
            ("10.1.0.1/24 10.0.0.1/24", "10.0.0.9", "10.0.0.1 near"),
            ("10.1.0.1/24 10.2.0.1/24", "10.0.0.9", "10.1.0.1"),
            ("10.0.0.1/32", "10.0.0.9", "10.0.0.1"),
            ("10.0.0.9/24 10.0.0.8/24 127.0.0.1/8", "10.0.0.9", ""),
            ("fe80::1/64 10.0.0.1/24", "fd00::9", "fe80::1"),
            ("fe80::1/64 fd00::1/64", "fd00::9", "fd00::1 near"),
            ("fd00::1/64? fd00::2/64! 10.0.0.1/24", "fd00::9", ""),
        ] {
            let all = Vec::from_iter(own.split(' ').map(address));
            let is_vip = |other: &IpAddr| *other == IpAddr::from([10, 0, 0, 8]);
            let describe = |source: Source| {
                format!(
                    "{}{}",
                    source.address,
                    if source.is_near { " near" } else { "" }
                )
            };
            let found = best(all.iter(), target.parse().unwrap(), is_vip);
            assert_eq!(found.map(describe).unwrap_or_default(), expected, "{own}");
        }
    }
}
