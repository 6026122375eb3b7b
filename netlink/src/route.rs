//! Pure: builds the subnet route for a VIP that is added as /32 or /128, and other routes of a VIP.
//!
//! If the VIP were added with its subnet's prefix length, the kernel would create that route, but
//! other addresses could then depend on the VIP. Of two IPv4 addresses in one subnet, the first is
//! the primary, and the kernel deletes the other with it unless `promote_secondaries` is set (Linux
//! `ip-sysctl`). Two IPv6 addresses with lifetimes share a route, which expires with whichever was
//! changed last. So a VIP, which may be removed at any time, is always added as /32 or /128, with a
//! separate route of the lowest priority.
//!
//! An operator may configure further routes for a VIP: see [`Route`].

use std::fmt;
use std::net::IpAddr;

use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteMetric,
    RouteProtocol, RouteScope, RouteType,
};

use crate::address::{PROTOCOL_ID, Vip};
use crate::link::Link;
use crate::message::family;
use crate::prefix::network_of;

/// The highest possible metric, so that every other route is preferred.
const LAST: u32 = u32::MAX;

/// The lifetime of an IPv6 route in seconds. The route is harmless if it outlives the VIP.
const LASTS: u32 = 60;

/// The bit of `RTAX_LOCK` that keeps path MTU discovery from changing `RTAX_MTU`.
const LOCK_MTU: u32 = 1 << 2;

/// A bit that marks a route as ours, in the route's `RTAX_LOCK` attribute. It is needed when the
/// operator has configured another protocol ID for the route, since that ID is our usual marker.
/// `RTAX_LOCK` is a bitmask, and this is its otherwise unused bit for `RTAX_UNSPEC`.
///
/// The kernel deletes an IPv4 route only if its `RTAX_LOCK` matches the request's
/// (`fib_metrics_match`), so we cannot delete another program's route by mistake. For IPv6, the
/// kernel ignores `RTAX_LOCK`, and tells routes apart by their metric.
const LOCK_TAG: u32 = 1;

/// Builds the route to the subnet of `vip`, which must carry the subnet's prefix length.
///
/// An IPv4 route has the VIP as its source address, so the kernel removes it together with the VIP.
/// The kernel does not do that for IPv6, so the daemon must remove the route itself. Each IPv6
/// VIP's route gets its own metric, so that removing it leaves the routes of other VIPs in place.
pub(crate) fn to_network(link: &Link, vip: Vip) -> RouteMessage {
    let mut message = RouteMessage::default();
    let (address, prefix) = (vip.address(), vip.prefix());
    let (scope, own) = match address {
        IpAddr::V4(_) => {
            let source = RouteAttribute::PrefSource(address.into());
            let own = [RouteAttribute::Priority(LAST), source];
            (RouteScope::Link, own)
        }
        IpAddr::V6(v6) => {
            let [.., high, low] = v6.octets();
            let metric = LAST - u32::from(u16::from_be_bytes([high, low]));
            let own = [
                RouteAttribute::Priority(metric),
                RouteAttribute::Expires(LASTS),
            ];
            (RouteScope::Universe, own)
        }
    };
    message.header.address_family = family(address);
    message.header.destination_prefix_length = prefix;
    message.header.protocol = RouteProtocol::Other(PROTOCOL_ID);
    message.header.scope = scope;
    message.header.kind = RouteType::Unicast;
    let table = link.table.unwrap_or(RouteHeader::RT_TABLE_MAIN.into());
    message.attributes.extend([
        RouteAttribute::Destination(RouteAddress::from(network_of(vip))),
        RouteAttribute::Oif(link.index),
        RouteAttribute::Table(table),
    ]);
    message.attributes.extend(own);
    message
}

/// A route that the operator has configured for the host that holds a VIP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The destination network.
    pub to: Vip,
    /// The gateway.
    pub via: Option<IpAddr>,
    /// The name of the outgoing interface; `None` lets the kernel choose it from the gateway.
    pub interface: Option<String>,
    /// The preferred source address for locally generated packets.
    pub source: Option<IpAddr>,
    /// The route's metric; a lower one is preferred.
    pub metric: Option<u32>,
    /// The routing table. `None` means the table of the interface's VRF, or else the main table.
    pub table: Option<u32>,
    /// Whether the gateway is treated as directly reachable, even outside the interface's subnets.
    pub is_onlink: bool,
    /// The rarely used attributes, such as the scope and MTU.
    pub options: RouteOptions,
}

/// The rarer attributes of a [`Route`], with the numbers of rtnetlink(7).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RouteOptions {
    /// The route's scope (IPv4 only). Defaults to `global` if the route has a gateway, else `link`.
    pub scope: Option<u8>,
    /// The route's protocol ID. `None` means [`PROTOCOL_ID`].
    pub protocol: Option<u8>,
    /// The MTU for this route, in bytes.
    pub mtu: Option<u32>,
    /// Whether path MTU discovery leaves `mtu` alone.
    pub locks_mtu: bool,
    /// The maximum segment size that TCP advertises, in bytes.
    pub advmss: Option<u32>,
}

impl RouteOptions {
    fn metrics(self) -> Option<RouteAttribute> {
        let is_unmarked = self
            .protocol
            .is_some_and(|protocol| protocol != PROTOCOL_ID);
        let mark = if is_unmarked { LOCK_TAG } else { 0 };
        let locks = mark | if self.locks_mtu { LOCK_MTU } else { 0 };
        let metrics = [
            (locks != 0).then_some(RouteMetric::Lock(locks)),
            self.mtu.map(RouteMetric::Mtu),
            self.advmss.map(RouteMetric::Advmss),
        ];
        let metrics = Vec::from_iter(metrics.into_iter().flatten());
        (!metrics.is_empty()).then_some(RouteAttribute::Metrics(metrics))
    }
}

impl Route {
    /// Builds the message that adds or deletes the route on `link`. The route is tagged as ours, so
    /// that a deletion cannot match another program's route.
    pub(crate) fn message(&self, link: Option<&Link>) -> RouteMessage {
        let mut message = RouteMessage::default();
        let is_ipv6 = self.to.address().is_ipv6();
        message.header.address_family = family(self.to.address());
        message.header.destination_prefix_length = self.to.prefix();
        message.header.protocol = self.options.protocol.unwrap_or(PROTOCOL_ID).into();
        message.header.scope = if let Some(scope) = self.options.scope {
            scope.into()
        } else if is_ipv6 || self.via.is_some() {
            RouteScope::Universe
        } else {
            RouteScope::Link
        };
        message.header.kind = RouteType::Unicast;
        message.header.flags.set(RouteFlags::Onlink, self.is_onlink);
        let table = self.table.or(link.and_then(|link| link.table));
        let attributes = [
            Some(RouteAttribute::Destination(network_of(self.to).into())),
            Some(RouteAttribute::Table(
                table.unwrap_or(RouteHeader::RT_TABLE_MAIN.into()),
            )),
            link.map(|link| RouteAttribute::Oif(link.index)),
            self.via.map(|via| RouteAttribute::Gateway(via.into())),
            self.source
                .map(|source| RouteAttribute::PrefSource(source.into())),
            // Give an IPv6 route the metric 1 unless one is configured. With the kernel's default,
            // it could tie with an existing route, and the two would share the traffic.
            self.metric
                .or(is_ipv6.then_some(1))
                .map(RouteAttribute::Priority),
            is_ipv6.then_some(RouteAttribute::Expires(LASTS)),
            self.options.metrics(),
        ];
        message.attributes.extend(attributes.into_iter().flatten());
        message
    }
}

/// Formats the route as ip-route(8) takes it.
impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to.prefix() {
            0 => f.write_str("default")?,
            prefix => write!(f, "{}/{prefix}", network_of(self.to))?,
        }
        let options = self.options;
        let mtu = if options.locks_mtu { "mtu lock" } else { "mtu" };
        let parts = [
            ("via", self.via.map(|via| via.to_string())),
            ("dev", self.interface.clone()),
            ("src", self.source.map(|source| source.to_string())),
            ("metric", self.metric.map(|metric| metric.to_string())),
            ("table", self.table.map(|table| table.to_string())),
            ("scope", options.scope.map(|scope| scope.to_string())),
            (
                "proto",
                options.protocol.map(|protocol| protocol.to_string()),
            ),
            (mtu, options.mtu.map(|bytes| bytes.to_string())),
            ("advmss", options.advmss.map(|bytes| bytes.to_string())),
        ];
        for (word, value) in parts {
            value.map_or(Ok(()), |value| write!(f, " {word} {value}"))?;
        }
        f.write_str(if self.is_onlink { " onlink" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(address: &str, prefix: u8, table: Option<u32>) -> RouteMessage {
        let link = Link {
            index: 3,
            name: "eth0".to_owned(),
            other_names: Vec::new(),
            mac: None,
            up: true,
            carrier: true,
            arp: true,
            table,
            is_port: false,
            notify_peers_count: 0,
        };
        let vip = Vip::new(address.parse().unwrap(), prefix).unwrap();
        to_network(&link, vip)
    }

    #[test]
    fn subnet_route_has_vip_as_source_and_highest_metric() {
        let message = route("192.0.2.9", 24, None);
        let destination = RouteAddress::Inet([192, 0, 2, 0].into());
        let source = RouteAddress::Inet([192, 0, 2, 9].into());
        for attribute in [
            RouteAttribute::Destination(destination),
            RouteAttribute::PrefSource(source),
            RouteAttribute::Priority(u32::MAX),
            RouteAttribute::Oif(3),
            RouteAttribute::Table(254),
        ] {
            assert!(message.attributes.contains(&attribute), "{message:?}");
        }
        assert_eq!(message.header.destination_prefix_length, 24);
    }

    #[test]
    fn each_ipv6_vip_gets_distinct_metric() {
        let own = |address: &str| {
            let attributes = route(address, 64, None).attributes;
            attributes.into_iter().find_map(|attribute| {
                if let RouteAttribute::Priority(metric) = attribute {
                    Some(metric)
                } else {
                    None
                }
            })
        };
        assert_ne!(own("2001:db8::9"), own("2001:db8::10"));
        assert!(own("2001:db8::ffff:ffff") > Some(0xfffe_ffff));
    }

    #[test]
    fn route_on_vrf_port_uses_vrf_table() {
        let message = route("192.0.2.9", 24, Some(1001));
        assert!(message.attributes.contains(&RouteAttribute::Table(1001)));
    }
}
