//! Pure: parses a group's routes, written in ip-route(8) syntax, and determines which VIP each
//! route depends on.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use vip_netlink::{PROTOCOL_ID, Route, RouteOptions, Vip, covers};

use super::address::Draft;
use super::options::ROUTES;
use super::origin::{Sourced, Written};
use super::report::{Fault, Findings, WarningKind};
use super::text::block_lines;

/// A VIP, and a route that is added and removed together with it.
pub(super) type Owned = (IpAddr, Route);

// The standard table, scope and protocol names that ip(8) knows on every host.
const TABLES: [(&str, u32); 3] = [("main", 254), ("default", 253), ("local", 255)];
const SCOPES: [(&str, u8); 5] = [
    ("global", 0),
    ("universe", 0),
    ("site", 200),
    ("link", LINK),
    ("host", HOST),
];
const PROTOCOLS: [(&str, u8); 10] = [
    ("kernel", 2),
    ("boot", 3),
    ("static", 4),
    ("ra", 9),
    ("zebra", 11),
    ("bird", 12),
    ("dhcp", 16),
    ("keepalived", 18),
    ("bgp", 186),
    ("ospf", 188),
];
const LINK: u8 = 253;
const HOST: u8 = 254;

/// Parses the routes of a group whose VIPs are `addresses`. Invalid routes are reported and
/// skipped.
pub(super) fn resolve(
    texts: &[Written],
    addresses: &[Draft],
    findings: &mut Findings,
) -> Vec<Sourced<Owned>> {
    let known = addresses.iter().map(|draft| {
        let network = Vip::new(draft.address.as_ref()?.value, draft.prefix.as_ref()?.value)?;
        Some((network, draft.interface.as_ref()?.value.as_str()))
    });
    // Skip the routes if a VIP is incomplete; that problem was already reported.
    let Some(known) = known.collect::<Option<Vec<_>>>() else {
        return Vec::new();
    };
    let mut routes = Vec::new();
    for text in texts {
        // The text is either one route that spans several lines, or one route per line.
        let lines = match parse(&text.value, &known) {
            Ok(_) => vec![text.value.as_str()],
            Err(_) => block_lines(&text.value).collect(),
        };
        for line in lines {
            let written = text.with_value(line.to_owned());
            let route = parse(line, &known).map_err(|why| Fault::Route { why });
            if let Ok((_, Route { to, .. })) = &route
                && !line.contains('/')
                && looks_like_network(*to)
            {
                let (address, prefix) = (to.address(), to.prefix());
                findings.warning(
                    ROUTES.name,
                    &written,
                    WarningKind::HostRoute { address, prefix },
                );
            }
            if route.as_ref().is_ok_and(|(_, route)| is_unmarked(route)) {
                findings.warning(ROUTES.name, &written, WarningKind::UnmarkedRoute);
            }
            routes.extend(findings.accept(ROUTES.name, &written, route));
        }
    }
    routes
}

/// Returns whether an IPv6 route sets both its own `proto` and its own `metric`.
///
/// vip-elector recognises its routes by its default values for these two. If both are overridden,
/// it cannot tell its route from an identical one in the host's network configuration.
fn is_unmarked(route: &Route) -> bool {
    route.to.address().is_ipv6()
        && route.metric.is_some()
        && route
            .options
            .protocol
            .is_some_and(|protocol| protocol != PROTOCOL_ID)
}

/// Returns whether a destination ends in zero, so that it is probably a network with the prefix
/// length missing. route(8) and netstat(8) print networks that way, and the default route as
/// `0.0.0.0`.
fn looks_like_network(to: Vip) -> bool {
    to.prefix() != 0
        && match to.address() {
            IpAddr::V4(v4) => v4.octets().ends_with(&[0]),
            IpAddr::V6(v6) => v6.segments().ends_with(&[0]),
        }
}

fn parse(text: &str, addresses: &[(Vip, &str)]) -> Result<Owned, String> {
    let (mut to, mut via, mut source, mut interface) =
        (None, None::<IpAddr>, None::<IpAddr>, None::<String>);
    let (mut metric, mut table, mut is_onlink) = (None, None, false);
    let mut options = RouteOptions::default();
    let mut words = text.split_whitespace().peekable();
    while let Some(word) = words.next() {
        match word {
            "via" | "gw" => set(&mut via, word, words.next())?,
            "dev" => set(&mut interface, word, words.next())?,
            "src" => set(&mut source, word, words.next())?,
            "metric" => set(&mut metric, word, words.next())?,
            "table" => set_named(&mut table, word, words.next(), &TABLES)?,
            "scope" => set_named(&mut options.scope, word, words.next(), &SCOPES)?,
            "proto" | "protocol" => {
                set_named(&mut options.protocol, word, words.next(), &PROTOCOLS)?
            }
            "mtu" => {
                options.locks_mtu = words.next_if_eq(&"lock").is_some();
                set(&mut options.mtu, word, words.next())?;
            }
            "advmss" => set(&mut options.advmss, word, words.next())?,
            // Accept and ignore `pref medium`, so that the output of `ip -6 route` can be pasted.
            "pref" if words.next_if_eq(&"medium").is_some() => {}
            "onlink" => is_onlink = true,
            "to" | "unicast" => {}
            "blackhole" | "unreachable" | "prohibit" | "throw" | "local" => {
                return Err(format!(
                    "is a `{word}` route, which does not depend on the VIP and belongs in the host's network configuration"
                ));
            }
            _ if to.is_none() => to = Some(word),
            _ if destination(word, None).is_ok() => {
                return Err(format!(
                    "has a second destination, `{word}`: a gateway needs `via`, and several routes need a list, or a line each below `routes: |`"
                ));
            }
            _ => return Err(format!("has the unknown keyword `{word}`")),
        }
    }
    let first = addresses.first().map(|(vip, _)| vip.address());
    let to = destination(to.ok_or("has no destination")?, via.or(source).or(first))?;
    let is_other = |address: &IpAddr| address.is_ipv6() != to.address().is_ipv6();
    if via.iter().chain(&source).any(is_other) {
        return Err("mixes IPv4 and IPv6".to_owned());
    }
    // Choose the VIP that owns the route. Prefer the route's `src`, then a VIP in the gateway's
    // subnet, then one on the route's interface, then the first of the same IP version.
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
        .ok_or("has no VIP to belong to")?;
    // `dev` defaults to the VIP's interface, unless the gateway is in another subnet; the kernel
    // then finds the interface by itself.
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
        options,
    };
    check_options(&route)?;
    Ok((owner.address(), route))
}

/// Rejects route options that the kernel would refuse or silently alter. A refused route would fail
/// during a takeover. An altered route would not match our later request to delete it.
fn check_options(route: &Route) -> Result<(), String> {
    let (options, is_ipv6) = (route.options, route.to.address().is_ipv6());
    for (word, value, least, most) in [
        ("mtu", options.mtu, if is_ipv6 { 1280 } else { 68 }, 65520),
        ("advmss", options.advmss, 1, 65495),
        ("proto", options.protocol.map(u32::from), 1, 255),
        ("scope", options.scope.map(u32::from), 0, HOST.into()),
    ] {
        if let Some(value) = value.filter(|value| !(least..=most).contains(value)) {
            return Err(format!(
                "has `{word} {value}`, which is outside the range {least} to {most}"
            ));
        }
    }
    if !is_ipv6 && route.via.is_some() && options.scope >= Some(LINK) {
        return Err("has a gateway, and a `scope` that is for routes without one".to_owned());
    }
    Ok(())
}

/// Sets `slot` from `value`, which is a number or one of the symbolic `names`.
fn set_named<T: FromStr + ToString>(
    slot: &mut Option<T>,
    word: &str,
    value: Option<&str>,
    names: &[(&str, T)],
) -> Result<(), String> {
    if let Some((_, number)) = names.iter().find(|(name, _)| Some(*name) == value) {
        return set(slot, word, Some(&number.to_string()));
    }
    if let Some(name) = value.filter(|name| name.starts_with(char::is_alphabetic)) {
        let names = Vec::from_iter(names.iter().map(|(name, _)| *name)).join(", ");
        return Err(format!(
            "has `{name}` after `{word}`, which takes {names} or a number (names in /etc/iproute2 are not read)"
        ));
    }
    set(slot, word, value)
}

fn set<T: FromStr>(slot: &mut Option<T>, word: &str, value: Option<&str>) -> Result<(), String> {
    let value = value.ok_or_else(|| format!("has nothing after `{word}`"))?;
    let parsed = value
        .parse()
        .map_err(|_| format!("has the invalid value `{value}` after `{word}`"))?;
    match slot.replace(parsed) {
        None => Ok(()),
        Some(_) => Err(format!("has `{word}` twice")),
    }
}

/// Parses a route's destination. `default` gets the same IP version as the address `like`.
fn destination(text: &str, like: Option<IpAddr>) -> Result<Vip, String> {
    let network = match (text, text.split_once('/')) {
        ("default", _) if like.is_some_and(|address| address.is_ipv6()) => {
            Vip::new(Ipv6Addr::UNSPECIFIED.into(), 0)
        }
        ("default", _) => Vip::new(Ipv4Addr::UNSPECIFIED.into(), 0),
        (_, None) => text.parse().ok().map(Vip::host),
        (_, Some((address, prefix))) => {
            let both = address.parse().ok().zip(prefix.parse().ok());
            both.and_then(|(address, prefix)| Vip::new(address, prefix))
        }
    };
    network.ok_or_else(|| format!("has the invalid destination `{text}`"))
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
    fn static_route_is_assigned_to_the_vip_on_the_matching_network() {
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
    fn invalid_route_returns_descriptive_error() {
        for (text, expected) in [
            ("via 192.0.2.1", "has no destination"),
            ("default via", "has nothing after `via`"),
            (
                "default via router",
                "has the invalid value `router` after `via`",
            ),
            ("default dev wan dev lan", "has `dev` twice"),
            ("default tos 16", "has the unknown keyword `tos`"),
            ("10.0.0.0/33", "has the invalid destination `10.0.0.0/33`"),
            (
                "blackhole 10.0.0.0/8",
                "is a `blackhole` route, which does not depend on the VIP and belongs in the host's network configuration",
            ),
            ("10.0.0.0/8 via fe80::1", "mixes IPv4 and IPv6"),
        ] {
            assert_eq!(read(text), Err(expected.to_owned()));
        }
    }
}
