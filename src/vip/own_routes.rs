//! Applier: manages the routes that the operator has configured for a VIP. They are added again
//! whenever the VIP is seen on the interface, because the kernel deletes some along with an address
//! or interface. They are removed when the VIP is gone.

use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use nix::sys::socket::{setsockopt, sockopt};
use tracing::{info, warn};
use vip_netlink::{Netlink, Route, Tables, Vip, covers, is_covered};

use crate::config::Group;

/// The configured routes of one VIP, each with its state in the kernel.
#[derive(Default)]
pub(super) struct OwnRoutes {
    routes: Vec<(Route, State)>,
}

#[derive(PartialEq, Eq)]
enum State {
    /// The initial state: an earlier process may have left the route in the kernel.
    Unknown,
    Added,
    Refused,
    /// The last attempt to remove the route failed.
    Stuck,
    Removed,
}

impl OwnRoutes {
    pub(super) fn new(routes: impl Iterator<Item = Route>) -> Self {
        Self {
            routes: routes.map(|route| (route, State::Unknown)).collect(),
        }
    }

    /// Adds the routes that are configured for a VIP. `network` is the VIP with its subnet's prefix
    /// length, such as 192.0.2.10/24.
    ///
    /// Set `is_alone` if the interface has no other address in that subnet. Routes through a
    /// gateway in the subnet then get the VIP as their source address, unless one is configured.
    /// The kernel would choose the same source if the VIP had been added as a /24 rather than a
    /// /32.
    pub(super) fn add(&mut self, netlink: &Netlink, network: Vip, is_alone: bool) {
        let address = network.address();
        for (route, state) in &mut self.routes {
            let is_source = is_alone && route.via.is_some_and(|via| covers(network, via));
            let source = route.source.or(is_source.then_some(address));
            let route = Route {
                source,
                ..route.clone()
            };
            let added = through_interface(netlink, &route, Netlink::prepend_route);
            let now = if added.is_ok() {
                State::Added
            } else {
                State::Refused
            };
            match added {
                _ if *state == now => {}
                Ok(()) => info!(%address, %route, "route added"),
                Err(error) => warn!(
                    %address,
                    %route,
                    %error,
                    "cannot add the route; retrying; check that its interface is up, and that its \
                     gateway is in one of that interface's networks"
                ),
            }
            *state = now;
        }
    }

    /// Returns the first of the VIP's configured routes that the kernel rejected when we last tried
    /// to add it.
    pub(super) fn refused(&self) -> Option<&Route> {
        let (route, _) = self
            .routes
            .iter()
            .find(|(_, state)| *state == State::Refused)?;
        Some(route)
    }

    pub(super) fn remove(&mut self, netlink: &Netlink, address: IpAddr) {
        for (route, state) in self
            .routes
            .iter_mut()
            .filter(|(_, state)| *state != State::Removed)
        {
            match through_interface(netlink, route, Netlink::delete_route) {
                // A missing interface is no error, since its routes were deleted with it.
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    if std::mem::replace(state, State::Stuck) != State::Stuck {
                        warn!(%address, %route, %error, "cannot remove the route; retrying");
                    }
                }
                Ok(()) | Err(_) => *state = State::Removed,
            }
        }
    }
}

/// Returns why the kernel would reject `route` once this host has the group's VIPs, if it would.
pub(crate) fn obstacle(tables: &Tables, group: &Group, route: &Route) -> Option<String> {
    let link = match route
        .interface
        .as_ref()
        .map(|name| (name, tables.link(name)))
    {
        Some((name, None)) => return Some(format!("there is no interface {name}")),
        Some((name, Some(link))) if !(link.up && link.carrier) => {
            return Some(format!("{name} is down"));
        }
        found => found.and_then(|(_, link)| link),
    };
    let is_vip = |address| group.vips.iter().any(|vip| vip.address == address);
    if let Some(source) = route
        .source
        .filter(|source| !is_vip(*source) && tables.count(*source) == 0)
    {
        return Some(format!(
            "the host does not have the source address {source}"
        ));
    }
    let gateway = route.via.filter(|_| !route.is_onlink)?;
    let direct = group
        .routes
        .iter()
        .filter(|(_, other)| other.via.is_none())
        .map(|(_, other)| other.to);
    let mut brought = group
        .vips
        .iter()
        .filter_map(|vip| Vip::new(vip.address, vip.prefix))
        .chain(direct);
    let mut links = tables
        .links()
        .filter(|candidate| candidate.up && link.is_none_or(|link| link.index == candidate.index));
    let is_near = brought.any(|network| covers(network, gateway))
        || links.any(|candidate| is_covered(gateway, tables.networks(candidate.index)))
        || is_on_link(gateway);
    (!is_near).then(|| format!("the gateway {gateway} is not in a directly connected network"))
}

/// Returns whether this host can reach `address` directly, without a gateway. No packet is sent.
fn is_on_link(address: IpAddr) -> bool {
    match address {
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
        IpAddr::V4(v4) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).is_ok_and(|socket| {
            setsockopt(&socket, sockopt::DontRoute, &true).is_ok()
                && socket.connect((v4, 9)).is_ok()
        }),
    }
}

fn through_interface(
    netlink: &Netlink,
    route: &Route,
    change: fn(&Netlink, &Route, Option<&vip_netlink::Link>) -> io::Result<()>,
) -> io::Result<()> {
    let Some(name) = &route.interface else {
        return change(netlink, route, None);
    };
    match netlink.read_cached(|tables| tables.link(name).cloned()) {
        Some(Some(link)) => change(netlink, route, Some(&link)),
        Some(None) => Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("there is no interface {name}"),
        )),
        None => Err(io::Error::other("the list of interfaces is being reloaded")),
    }
}
