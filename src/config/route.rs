//! Pure: the routes of a group, written as for ip-route(8), and the address that each belongs to.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use vip_netlink::{Route, Vip, covers};

use super::address::Draft;
use super::options::ROUTES;
use super::origin::{Sourced, Written};
use super::report::{Fault, Findings};

/// A route, and the address with which it comes and goes.
pub(super) type Owned = (IpAddr, Route);

/// Parses the routes of a group with these addresses. Those that cannot be used are reported and left out.
pub(super) fn resolve(
    texts: &[Written],
    addresses: &[Draft],
    findings: &mut Findings,
) -> Vec<Sourced<Owned>> {
    let known = addresses.iter().map(|it| {
        let network = Vip::new(it.address.as_ref()?.value, it.prefix.as_ref()?.value)?;
        Some((network, it.interface.as_ref()?.value.as_str()))
    });
    // Otherwise a problem of an address was reported.
    let Some(known) = known.collect::<Option<Vec<_>>>() else {
        return Vec::new();
    };
    let routes = texts
        .iter()
        .filter(|it| !it.value.is_empty())
        .filter_map(|text| {
            let route = parse(&text.value, &known).map_err(|why| Fault::Route { why });
            findings.accept(ROUTES.name, text, route)
        });
    routes.collect()
}

fn parse(text: &str, addresses: &[(Vip, &str)]) -> Result<Owned, String> {
    let (mut to, mut via, mut source, mut interface) =
        (None, None::<IpAddr>, None::<IpAddr>, None::<String>);
    let (mut metric, mut table, mut is_onlink) = (None, None, false);
    let mut words = text.split_whitespace();
    while let Some(word) = words.next() {
        match word {
            "via" | "gw" => set(&mut via, word, words.next())?,
            "dev" => set(&mut interface, word, words.next())?,
            "src" => set(&mut source, word, words.next())?,
            "metric" => set(&mut metric, word, words.next())?,
            "table" => set(&mut table, word, words.next())?,
            "onlink" => is_onlink = true,
            "to" => {}
            "blackhole" | "unreachable" | "prohibit" | "throw" | "local" => {
                return Err(format!(
                    "is of the type `{word}`, which needs no address: leave it to the network's configuration"
                ));
            }
            _ if to.is_none() => to = Some(word),
            _ => return Err(format!("has the word `{word}`, which is not known")),
        }
    }
    let first = addresses.first().map(|(vip, _)| vip.address());
    let to = destination(to.ok_or("has no destination")?, via.or(source).or(first))?;
    let is_other = |it: &IpAddr| it.is_ipv6() != to.address().is_ipv6();
    if via.iter().chain(&source).any(is_other) {
        return Err("mixes IPv4 and IPv6".to_owned());
    }
    // The address in the gateway's network, else one on the route's interface, else the first one.
    let rank = |(vip, on): &&(Vip, &str)| {
        let is_on = interface.as_deref() == Some(*on);
        (
            source != Some(vip.address()),
            !via.is_some_and(|via| covers(*vip, via)),
            !is_on,
            is_other(&vip.address()),
        )
    };
    let (owner, on) = addresses
        .iter()
        .min_by_key(rank)
        .ok_or("has no address to go with")?;
    // The kernel finds the interface of a gateway by itself.
    if interface.is_none()
        && (is_onlink || via.is_none_or(|via| covers(*owner, via) || is_link_local(via)))
    {
        interface = Some((*on).to_owned());
    }
    let route = Route {
        to,
        via,
        interface,
        source,
        metric,
        table,
        is_onlink,
    };
    Ok((owner.address(), route))
}

fn set<T: FromStr>(place: &mut Option<T>, word: &str, value: Option<&str>) -> Result<(), String> {
    let value = value.ok_or_else(|| format!("has nothing after `{word}`"))?;
    let parsed = value
        .parse()
        .map_err(|_| format!("has `{value}` after `{word}`, which does not fit there"))?;
    match place.replace(parsed) {
        None => Ok(()),
        Some(_) => Err(format!("has `{word}` twice")),
    }
}

/// `default` has the family of the address `like`.
fn destination(text: &str, like: Option<IpAddr>) -> Result<Vip, String> {
    let network = match (text, text.split_once('/')) {
        ("default", _) if like.is_some_and(|it| it.is_ipv6()) => {
            Vip::new(Ipv6Addr::UNSPECIFIED.into(), 0)
        }
        ("default", _) => Vip::new(Ipv4Addr::UNSPECIFIED.into(), 0),
        (_, None) => text.parse().ok().map(Vip::host),
        (_, Some((address, prefix))) => {
            let both = address.parse().ok().zip(prefix.parse().ok());
            both.and_then(|(address, prefix)| Vip::new(address, prefix))
        }
    };
    network.ok_or_else(|| format!("leads to `{text}`, which is no network"))
}

const fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let vip = |address: &str, prefix| Vip::new(address.parse().unwrap(), prefix).unwrap();
        let addresses = [
            (vip("192.0.2.10", 24), "wan"),
            (vip("10.1.0.1", 16), "lan"),
            (vip("2001:db8::10", 64), "wan"),
        ];
        parse(text, &addresses).map(|(owner, route)| format!("{owner}: {route}"))
    }

    #[test]
    fn a_route_belongs_to_the_address_that_it_needs() {
        for (text, expected) in [
            (
                "default via 192.0.2.1",
                "192.0.2.10: default via 192.0.2.1 dev wan",
            ),
            (
                "10.2.0.0/16 gw 10.1.0.9 metric 5",
                "10.1.0.1: 10.2.0.0/16 via 10.1.0.9 dev lan metric 5",
            ),
            (
                "10.3.0.7 dev lan table 7",
                "10.1.0.1: 10.3.0.7/32 dev lan table 7",
            ),
            (
                "src 10.1.0.1 to 10.4.0.0/24 via 172.16.0.1",
                "10.1.0.1: 10.4.0.0/24 via 172.16.0.1 src 10.1.0.1",
            ),
            (
                "0.0.0.0/0 via 172.16.0.1 onlink",
                "192.0.2.10: default via 172.16.0.1 dev wan onlink",
            ),
            (
                "default via fe80::1",
                "2001:db8::10: default via fe80::1 dev wan",
            ),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, expected) in [
            ("via 192.0.2.1", "has no destination"),
            ("default via", "has nothing after `via`"),
            (
                "default via router",
                "has `router` after `via`, which does not fit there",
            ),
            ("default dev wan dev lan", "has `dev` twice"),
            ("default mtu 1400", "has the word `mtu`, which is not known"),
            ("10.0.0.0/33", "leads to `10.0.0.0/33`, which is no network"),
            (
                "blackhole 10.0.0.0/8",
                "is of the type `blackhole`, which needs no address: leave it to the network's configuration",
            ),
            ("10.0.0.0/8 via fe80::1", "mixes IPv4 and IPv6"),
        ] {
            assert_eq!(read(text), Err(expected.to_owned()));
        }
    }
}
