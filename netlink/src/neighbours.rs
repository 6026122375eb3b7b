//! Reads the kernel's neighbour table (the ARP and NDP cache) and an interface's default gateways.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourMessage, NeighbourState,
};
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteMessage};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::address::address_bits;
use crate::error::{Error, Operation};
use crate::link::Link;
use crate::message::family;
use crate::netlink::Netlink;

/// The maximum age of a neighbour's last reply for it to be listed. An older entry may belong to a
/// machine that is now off.
const RECENT: Duration = Duration::from_secs(10 * 60);

/// The length in milliseconds of the clock tick that the kernel reports to user space (`USER_HZ`).
const TICK: u64 = 10;

/// Documentation addresses (RFC 5737, RFC 3849). No real network has them, so looking up their
/// route yields the default route.
const ANYWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1)),
];

impl Netlink {
    /// Returns the time since the kernel last confirmed that a neighbour is reachable, on any
    /// interface; `None` if it has no valid entry for the neighbour.
    ///
    /// # Errors
    ///
    /// The same as for [`Self::neighbours`].
    pub async fn last_answer(&self, address: IpAddr) -> Result<Option<Duration>, Error> {
        let all = self.table(None).await?;
        let answers = all.iter().filter_map(read);
        let matching = answers.filter(|(_, neighbour)| *neighbour == address);
        Ok(matching.map(|(age, _)| age).min())
    }

    /// Lists the IPv4 and IPv6 neighbours on an interface that the kernel has confirmed as
    /// reachable in the last ten minutes, the most recent first. They come from the ARP and NDP
    /// cache, as in `ip neighbour show dev LINK`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoAnswer`], [`Error::Disconnected`] or [`Error::Refused`].
    pub async fn neighbours(&self, link: &Link) -> Result<Vec<IpAddr>, Error> {
        let all = self.table(Some(link)).await?;
        // A kernel without strict checking lists the neighbours of every interface.
        let matching = all.iter().filter(|one| one.header.ifindex == link.index);
        let mut seen: Vec<_> = matching
            .filter_map(read)
            .filter(|(age, _)| *age <= RECENT)
            .collect();
        seen.sort_by_key(|(age, _)| *age);
        Ok(seen.into_iter().map(|(_, address)| address).collect())
    }

    async fn table(&self, link: Option<&Link>) -> Result<Vec<NeighbourMessage>, Error> {
        let mut message = NeighbourMessage::default();
        message.header.family = AddressFamily::Unspec;
        let index = link.map(|link| NeighbourAttribute::IfIndex(link.index));
        message.attributes.extend(index);
        let message = RouteNetlinkMessage::GetNeighbour(message);
        let answer = self.requests().dump(&message).await;
        let answer = answer.map_err(|failure| failure.during(Operation::List))?;
        let neighbour = |message| {
            if let RouteNetlinkMessage::NewNeighbour(message) = message {
                Some(message)
            } else {
                None
            }
        };
        Ok(answer.into_iter().filter_map(neighbour).collect())
    }

    /// Returns the routers through which the interface reaches other networks, at most one for each
    /// family (`ip route get ADDRESS oif LINK`).
    pub async fn gateways(&self, link: &Link) -> Vec<IpAddr> {
        let mut gateways = Vec::new();
        for destination in ANYWHERE {
            // An error means that the interface has no default route for this family.
            let answer = self.requests().get(route_request(destination, link)).await;
            gateways.extend(answer.ok().as_ref().and_then(gateway));
        }
        gateways
    }
}

fn route_request(destination: IpAddr, link: &Link) -> RouteNetlinkMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = family(destination);
    message.header.destination_prefix_length = address_bits(destination);
    message.attributes = vec![
        RouteAttribute::Destination(RouteAddress::from(destination)),
        RouteAttribute::Oif(link.index),
    ];
    RouteNetlinkMessage::GetRoute(message)
}

fn gateway(message: &RouteNetlinkMessage) -> Option<IpAddr> {
    let RouteNetlinkMessage::NewRoute(message) = message else {
        return None;
    };
    message.attributes.iter().find_map(|attribute| {
        if let RouteAttribute::Gateway(RouteAddress::Inet(v4)) = attribute {
            Some(IpAddr::V4(*v4))
        } else if let RouteAttribute::Gateway(RouteAddress::Inet6(v6)) = attribute {
            Some(IpAddr::V6(*v6))
        } else {
            None
        }
    })
}

/// Returns the time since a neighbour was last confirmed, and its IP. Returns `None` for unresolved
/// and multicast entries.
fn read(message: &NeighbourMessage) -> Option<(Duration, IpAddr)> {
    let has_answered = matches!(
        message.header.state,
        NeighbourState::Reachable
            | NeighbourState::Stale
            | NeighbourState::Delay
            | NeighbourState::Probe
    );
    let mut address = None;
    let mut age = Duration::MAX;
    for attribute in &message.attributes {
        if let NeighbourAttribute::Destination(NeighbourAddress::Inet(v4)) = attribute {
            address = Some(IpAddr::V4(*v4));
        } else if let NeighbourAttribute::Destination(NeighbourAddress::Inet6(v6)) = attribute {
            address = Some(IpAddr::V6(*v6));
        } else if let NeighbourAttribute::CacheInfo(times) = attribute {
            age = Duration::from_millis(u64::from(times.confirmed) * TICK);
        }
    }
    address
        .filter(|address| has_answered && !address.is_multicast())
        .map(|address| (age, address))
}
