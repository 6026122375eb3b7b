//! Pure: subnet calculations for the addresses of an interface.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::address::{Address, Vip};

/// Returns whether `address` is in the subnet of any of `others`, which are an interface's
/// addresses.
///
/// If `others` contains `address` itself, that entry is skipped, so the result is the same before
/// and after a VIP is added. Callers may leave out /32 and /128 addresses, as
/// [`crate::Tables::networks`] does, since their subnets contain no other address.
pub fn is_covered<'a>(address: IpAddr, mut others: impl Iterator<Item = &'a Address>) -> bool {
    let brings = |other: &Address| {
        Vip::new(other.address, other.prefix).is_some_and(|network| covers(network, address))
    };
    others.any(|other| other.address != address && brings(other))
}

/// Returns whether `address` is in the subnet of `network`.
pub fn covers(network: Vip, address: IpAddr) -> bool {
    Vip::new(address, network.prefix()).map(network_of) == Some(network_of(network))
}

/// Returns the network address of the VIP's subnet, that is, with all host bits zero.
pub(crate) fn network_of(vip: Vip) -> IpAddr {
    let prefix = u32::from(vip.prefix());
    match vip.address() {
        IpAddr::V4(v4) => {
            let mask = u32::MAX.checked_shl(32 - prefix).unwrap_or(0);
            Ipv4Addr::from_bits(v4.to_bits() & mask).into()
        }
        IpAddr::V6(v6) => {
            let mask = u128::MAX.checked_shl(128 - prefix).unwrap_or(0);
            Ipv6Addr::from_bits(v6.to_bits() & mask).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn other(text: &str) -> Address {
        let (address, prefix) = text.split_once('/').unwrap();
        Address {
            address: address.parse().unwrap(),
            prefix: prefix.parse().unwrap(),
            valid: None,
            created: None,
            protocol: None,
            tentative: false,
            dad_failed: false,
            is_transient: false,
        }
    }

    #[test]
    fn address_is_on_link_only_within_one_of_the_interfaces_subnets() {
        // Each case has an address, the interface's addresses, and whether their subnets cover it.
        let cases: &[(&str, &[&str], bool)] = &[
            ("192.0.2.9", &[], false),
            ("192.0.2.9", &["192.0.2.1/24"], true),
            ("192.0.2.9", &["192.0.2.1/16"], true),
            ("192.0.2.9", &["192.0.2.1/29"], false),
            ("192.0.2.9", &["192.0.2.8/31"], true),
            ("192.0.2.9", &["192.0.2.1/32"], false),
            ("192.0.2.9", &["198.51.100.1/24"], false),
            ("192.0.2.9", &["198.51.100.1/24", "192.0.2.1/24"], true),
            ("192.0.2.9", &["10.0.0.1/0"], true),
            ("192.0.2.9", &["192.0.2.9/24"], false),
            ("192.0.2.9", &["192.0.2.9/24", "192.0.2.1/24"], true),
            ("192.0.2.9", &["::ffff:192.0.2.1/1", "fe80::1/64"], false),
            ("2001:db8::9", &[], false),
            ("2001:db8::9", &["fe80::1/64"], false),
            ("2001:db8::9", &["2001:db8::1/64"], true),
            ("2001:db8::9", &["2001:db8::1/127"], false),
            ("2001:db8::9", &["2001:db8::8/127"], true),
            ("2001:db8::9", &["fe80::1/0"], true),
            ("2001:db8::9", &["192.0.2.1/0"], false),
        ];
        for (address, others, expected) in cases {
            let others: Vec<_> = others.iter().map(|text| other(text)).collect();
            let got = is_covered(address.parse().unwrap(), others.iter());
            assert_eq!(got, *expected, "{address} beside {others:?}");
        }
    }

    #[test]
    fn network_of_clears_host_bits() {
        for (address, prefix, expected) in [
            ("192.0.2.9", 24, "192.0.2.0"),
            ("192.0.2.9", 32, "192.0.2.9"),
            ("192.0.2.9", 1, "128.0.0.0"),
            ("192.0.2.9", 0, "0.0.0.0"),
            ("2001:db8::9:1", 112, "2001:db8::9:0"),
            ("2001:db8::9", 128, "2001:db8::9"),
            ("2001:db8::9", 0, "::"),
        ] {
            let vip = Vip::new(address.parse().unwrap(), prefix).unwrap();
            assert_eq!(network_of(vip).to_string(), expected, "{vip}");
        }
    }
}
