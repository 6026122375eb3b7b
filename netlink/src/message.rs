//! Pure: converts between this crate's types and rtnetlink's messages.

use std::net::IpAddr;
use std::time::Duration;

use netlink_packet_route::address::{
    AddressAttribute, AddressFlags, AddressMessage, AddressProtocol, CacheInfo,
};
use netlink_packet_route::link::{
    InfoPortData, InfoPortKind, InfoVrfPort, LinkAttribute, LinkEvent, LinkExtentMask, LinkFlags,
    LinkInfo, LinkLayerType, LinkMessage, Prop,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};

use crate::address::{Address, Lifetime, PROTOCOL_ID, Vip};
use crate::link::{Link, Mac};
use crate::tables::{AddressKey, TableChange};

/// The kernel's value for a lifetime without end (`INFINITY_LIFE_TIME`).
const FOREVER: u32 = u32::MAX;

pub(crate) const fn family(address: IpAddr) -> AddressFamily {
    match address {
        IpAddr::V4(_) => AddressFamily::Inet,
        IpAddr::V6(_) => AddressFamily::Inet6,
    }
}

/// Returns a message that identifies one address exactly: by interface, address and prefix length.
///
/// It contains both `IFA_LOCAL` and `IFA_ADDRESS`, because the kernel compares only what it is
/// given: without the second, removing a /32 would also hit the same address with another prefix
/// length.
pub(crate) fn exact(index: u32, vip: Vip) -> AddressMessage {
    let mut message = AddressMessage::default();
    message.header.family = family(vip.address());
    message.header.index = index;
    message.header.prefix_len = vip.prefix();
    message.attributes = vec![
        AddressAttribute::Local(vip.address()),
        AddressAttribute::Address(vip.address()),
    ];
    message
}

/// Returns a message that adds one address for a limited or unlimited lifetime.
pub(crate) fn add_message(index: u32, vip: Vip, lifetime: Lifetime) -> AddressMessage {
    let valid = lifetime.as_secs().unwrap_or(FOREVER);
    let mut times = CacheInfo::default();
    times.ifa_valid = valid;
    let mut message = exact(index, vip);
    if let Some(label) = vip.label() {
        message
            .attributes
            .push(AddressAttribute::Label(label.text()));
    }
    match vip.address() {
        IpAddr::V4(_) => times.ifa_preferred = valid,
        IpAddr::V6(_) => {
            let ipv6_options = vip.ipv6_options();
            // With a preferred lifetime of zero, the address is never chosen as the source of this
            // host's own connections.
            times.ifa_preferred = if ipv6_options.is_source { valid } else { 0 };
            // The election already guarantees that no other host has the VIP. Duplicate address
            // detection would keep it unusable for 1 to 2 s, and delete it if the previous leader
            // still replies.
            if !ipv6_options.detects {
                let skips = AddressFlags::Nodad;
                message.attributes.push(AddressAttribute::Flags(skips));
            }
        }
    }
    message.attributes.push(AddressAttribute::CacheInfo(times));
    message
        .attributes
        .push(AddressAttribute::Protocol(AddressProtocol::Other(
            PROTOCOL_ID,
        )));
    message
}

/// Returns a message that refreshes an address, and that the kernel cannot carry out if the address
/// is not there.
///
/// The kernel adds an address that it is asked to refresh and does not find (`inet_rtm_newaddr`,
/// `inet6_rtm_newaddr`). The flag `IFA_F_MCAUTOJOIN` (Linux 4.1) prevents this: before the kernel
/// adds an address with this flag, it joins the address as a multicast group. The address of a host
/// is not a multicast group, so the kernel refuses. If the address is already there, the kernel
/// joins no group: it ignores the flag for IPv4, and keeps and shows it (`autojoin`) for IPv6.
pub(crate) fn refresh_message(index: u32, vip: Vip, lifetime: Lifetime) -> AddressMessage {
    let mut message = add_message(index, vip, lifetime);
    let mut joins = AddressFlags::Mcautojoin;
    // When the kernel refreshes an IPv6 address, it also gives the subnet's route the address's
    // lifetime. Prevent that with `Noprefixroute`: a VIP's lifetime is short, and the host's other
    // addresses in the subnet need the route too.
    if vip.address().is_ipv6() && vip.prefix() < Vip::host(vip.address()).prefix() {
        joins |= AddressFlags::Noprefixroute;
    }
    let flags = message.attributes.iter_mut().find_map(|attribute| {
        if let AddressAttribute::Flags(flags) = attribute {
            Some(flags)
        } else {
            None
        }
    });
    match flags {
        Some(flags) => *flags |= joins,
        None => message.attributes.push(AddressAttribute::Flags(joins)),
    }
    message
}

/// Returns a request for all interfaces, without their counters.
pub(crate) fn all_links() -> RouteNetlinkMessage {
    let mut message = LinkMessage::default();
    let without = vec![LinkExtentMask::SkipStats];
    message.attributes.push(LinkAttribute::ExtMask(without));
    RouteNetlinkMessage::GetLink(message)
}

/// Returns a request for all addresses, of both families.
pub(crate) fn all_addresses() -> RouteNetlinkMessage {
    RouteNetlinkMessage::GetAddress(AddressMessage::default())
}

/// Reads the change to links or addresses that a message reports; `None` if it reports none.
pub(crate) fn table_change(message: &RouteNetlinkMessage) -> Option<TableChange> {
    if let RouteNetlinkMessage::NewLink(message) = message {
        let link = link(message).filter(|_| is_of_links(message))?;
        let needs_announcement = requests_announcement(message);
        Some(TableChange::Link {
            link,
            requests_announcement: needs_announcement,
        })
    } else if let RouteNetlinkMessage::DelLink(message) = message {
        is_of_links(message).then_some(TableChange::LinkGone(message.header.index))
    } else if let RouteNetlinkMessage::NewAddress(message) = message {
        Some(TableChange::Address(
            address_key(message)?,
            address(message)?,
        ))
    } else if let RouteNetlinkMessage::DelAddress(message) = message {
        let is_duplicate = flags(message).contains(AddressFlags::Dadfailed);
        address_key(message).map(|address_key| TableChange::AddressGone {
            key: address_key,
            is_duplicate,
        })
    } else {
        None
    }
}

/// Returns the IP address in `message` and the time since it was last refreshed, if the address was
/// given a lifetime of at most [`Lifetime::MAX`], as our VIPs are. `now` is in hundredths of a
/// second since boot.
///
/// The original lifetime is computed as the remaining lifetime plus the age. Testing only the
/// remaining lifetime would mistake a DHCP address that is about to expire for a VIP.
pub(crate) fn lease_age(message: &RouteNetlinkMessage, now: u32) -> Option<(AddressKey, Duration)> {
    let RouteNetlinkMessage::NewAddress(message) = message else {
        return None;
    };
    let times = times_of(message)?;
    // The two timestamps are rounded differently, so the kernel's may be one unit ahead of `now`.
    let age = now
        .wrapping_add(1)
        .wrapping_sub(times.tstamp)
        .saturating_sub(1);
    let whole = times.ifa_valid.saturating_add(age / 100);
    // Treat the address as a VIP if its original lifetime (`whole`) is no longer than the longest
    // that we ever set. `whole` is only an estimate, so allow one extra second. It can be too high
    // because the kernel removes expired addresses late, and because `now` is later than the
    // kernel's message.
    let is_lease = whole <= Lifetime::MAX.as_secs()? + 1;
    is_lease.then_some((
        address_key(message)?,
        Duration::from_millis(u64::from(age) * 10),
    ))
}

fn times_of(message: &AddressMessage) -> Option<&CacheInfo> {
    message.attributes.iter().find_map(|attribute| {
        if let AddressAttribute::CacheInfo(times) = attribute {
            Some(times)
        } else {
            None
        }
    })
}

/// Returns whether a message is about an interface itself. A bridge uses the same messages to
/// report on its ports, for example that one has left it; these have the family `PF_BRIDGE`.
fn is_of_links(message: &LinkMessage) -> bool {
    message.header.interface_family == AddressFamily::Unspec
}

fn requests_announcement(message: &LinkMessage) -> bool {
    let announce_events =
        [LinkEvent::NotifyPeers, LinkEvent::BondingFailover].map(LinkAttribute::Event);
    message
        .attributes
        .iter()
        .any(|attribute| announce_events.contains(attribute))
}

fn address_key(message: &AddressMessage) -> Option<AddressKey> {
    let (own, peer) = ends(message)?;
    let vip = Vip::new(own, message.header.prefix_len)?;
    Some(AddressKey::new(message.header.index, vip, peer))
}

/// Returns the message's `(local, peer)` addresses. They differ only on a point-to-point link.
fn ends(message: &AddressMessage) -> Option<(IpAddr, IpAddr)> {
    let (mut local, mut peer) = (None, None);
    for attribute in &message.attributes {
        if let AddressAttribute::Local(ip) = attribute {
            local = Some(*ip);
        } else if let AddressAttribute::Address(ip) = attribute {
            peer = Some(*ip);
        }
    }
    local.or(peer).zip(peer.or(local))
}

/// Reads an address; `None` for an entry without an address of its own (multicast, anycast).
pub fn address(message: &AddressMessage) -> Option<Address> {
    let (flags, times) = (flags(message), times_of(message));
    let valid = times
        .map(|times| times.ifa_valid)
        .filter(|valid| *valid != FOREVER);
    let mut protocol = None;
    for attribute in &message.attributes {
        if let AddressAttribute::Protocol(by) = attribute {
            protocol = Some(u8::from(*by));
        }
    }
    Some(Address {
        address: ends(message)?.0,
        prefix: message.header.prefix_len,
        valid: valid.map(|seconds| Duration::from_secs(seconds.into())),
        created: times.map(|times| times.cstamp),
        protocol,
        tentative: flags.contains(AddressFlags::Tentative),
        dad_failed: flags.contains(AddressFlags::Dadfailed),
        // Only IPv6 addresses can be transient. For IPv6, the flag `Secondary` marks a temporary
        // address. For IPv4, it only means that another address of the subnet was added first.
        is_transient: message.header.family == AddressFamily::Inet6
            && flags.intersects(AddressFlags::Secondary | AddressFlags::Deprecated),
    })
}

/// Returns an address's flags from `IFA_FLAGS`, or else from the header, which holds only eight.
fn flags(message: &AddressMessage) -> AddressFlags {
    let all = message.attributes.iter().find_map(|attribute| {
        if let AddressAttribute::Flags(all) = attribute {
            Some(*all)
        } else {
            None
        }
    });
    all.unwrap_or_else(|| AddressFlags::from_bits_retain(message.header.flags.bits().into()))
}

/// Reads an interface; `None` if it has no name, which does not occur in the kernel.
pub fn link(message: &LinkMessage) -> Option<Link> {
    let mut name = None;
    let mut other_names = Vec::new();
    let mut mac = None;
    let mut table = None;
    let mut is_port = false;
    for attribute in &message.attributes {
        if let LinkAttribute::IfName(text) = attribute {
            name = Some(text.clone());
        } else if let LinkAttribute::PropList(properties) = attribute {
            other_names.extend(properties.iter().filter_map(alternative_name));
        } else if let LinkAttribute::Address(bytes) = attribute {
            mac = <[u8; 6]>::try_from(bytes.as_slice()).ok().map(Mac);
        } else if let LinkAttribute::LinkInfo(infos) = attribute {
            table = infos.iter().find_map(table_of_vrf);
            is_port = infos.iter().any(is_of_port);
        }
    }
    let ethernet = message.header.link_layer_type == LinkLayerType::Ether;
    let flags = message.header.flags;
    Some(Link {
        index: message.header.index,
        name: name?,
        other_names,
        mac: mac.filter(|_| ethernet),
        up: flags.contains(LinkFlags::Up),
        carrier: flags.contains(LinkFlags::LowerUp),
        arp: !flags.contains(LinkFlags::Noarp),
        table,
        is_port,
        notify_peers_count: 0,
    })
}

fn is_of_port(info: &LinkInfo) -> bool {
    matches!(
        info,
        LinkInfo::PortKind(InfoPortKind::Bridge | InfoPortKind::Bond)
    )
}

fn table_of_vrf(info: &LinkInfo) -> Option<u32> {
    let LinkInfo::PortData(InfoPortData::VrfPort(port)) = info else {
        return None;
    };
    port.iter().find_map(|attribute| {
        if let InfoVrfPort::TableId(table) = attribute {
            Some(*table)
        } else {
            None
        }
    })
}

fn alternative_name(property: &Prop) -> Option<String> {
    if let Prop::AltIfName(name) = property {
        Some(name.clone())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::Ipv6Options;

    fn times(message: &AddressMessage) -> Option<(u32, u32)> {
        times_of(message).map(|times| (times.ifa_preferred, times.ifa_valid))
    }

    #[test]
    fn address_age_is_unknown_if_kernels_timestamp_for_it_is_implausibly_old() {
        let vip = Vip::host("192.0.2.9".parse().unwrap());
        // The address has the timestamp 0, and 5 s of lifetime left.
        let message = add_message(3, vip, Lifetime::seconds(5).unwrap());
        let message = RouteNetlinkMessage::NewAddress(message);
        let ages = [u32::MAX, 0, 1000, 1200, 8_640_000]
            .map(|now| lease_age(&message, now).map(|(_, age)| age.as_secs()));
        assert_eq!(ages, [Some(0), Some(0), Some(10), None, None]);
    }

    #[test]
    fn ipv6_vip_is_deprecated_and_skips_dad_by_default() {
        let v4 = Vip::host("192.0.2.9".parse().unwrap());
        let v6 = Vip::host("2001:db8::9".parse().unwrap());
        let nodad = AddressAttribute::Flags(AddressFlags::Nodad);
        let cases = [
            (v4, Lifetime::seconds(4), (4, 4), false),
            (v6, Lifetime::seconds(4), (0, 4), true),
            (v4, Some(Lifetime::unlimited()), (FOREVER, FOREVER), false),
            (v6, Some(Lifetime::unlimited()), (0, FOREVER), true),
        ];
        for (vip, lifetime, expected, skips) in cases {
            let message = add_message(3, vip, lifetime.unwrap());
            assert_eq!(times(&message), Some(expected), "{vip}");
            assert_eq!(message.attributes.contains(&nodad), skips, "{vip}");
        }
    }

    #[test]
    fn ipv6_address_message_sets_nodad_flag_and_preferred_lifetime_as_configured() {
        let nodad = AddressAttribute::Flags(AddressFlags::Nodad);
        let vip = Vip::host("2001:db8::9".parse().unwrap());
        for (detects, is_source, expected) in [
            (false, false, (0, 4)),
            (true, false, (0, 4)),
            (false, true, (4, 4)),
            (true, true, (4, 4)),
        ] {
            let vip = vip.with_ipv6_options(Ipv6Options { detects, is_source });
            let message = add_message(3, vip, Lifetime::seconds(4).unwrap());
            assert_eq!(times(&message), Some(expected), "{vip:?}");
            assert_eq!(message.attributes.contains(&nodad), !detects, "{vip:?}");
        }
    }

    #[test]
    fn add_message_round_trips() {
        let vip = Vip::host("192.0.2.9".parse().unwrap());
        let read = address(&add_message(3, vip, Lifetime::MAX)).unwrap();
        assert!(read.is(vip) && read.is_ours());
        assert_eq!(read.valid, Some(Duration::from_secs(15)));
        let read = address(&add_message(3, vip, Lifetime::unlimited())).unwrap();
        assert_eq!(read.valid, None);
        assert!(!address(&exact(3, vip)).unwrap().is_ours());
    }

    #[test]
    fn temporary_or_deprecated_ipv6_address_is_transient() {
        let (v4, v6) = ("192.0.2.9", "2001:db8::9");
        for (of, flags, expected) in [
            (v4, AddressFlags::Secondary, false),
            (v6, AddressFlags::Permanent, false),
            // The flag that means secondary for IPv4 means a privacy address for IPv6.
            (v6, AddressFlags::Secondary, true),
            (v6, AddressFlags::Deprecated, true),
        ] {
            let mut message = exact(3, Vip::host(of.parse().unwrap()));
            message.attributes.push(AddressAttribute::Flags(flags));
            assert_eq!(
                address(&message).unwrap().is_transient,
                expected,
                "{of} {flags:?}"
            );
        }
    }

    #[test]
    fn parsing_point_to_point_address_returns_local_ip_instead_of_peer_ip() {
        let mut message = exact(3, Vip::host("192.0.2.9".parse().unwrap()));
        message.attributes[1] = AddressAttribute::Address("198.51.100.1".parse().unwrap());
        let read = address(&message).unwrap();
        assert_eq!(read.address, "192.0.2.9".parse::<IpAddr>().unwrap());
        message.attributes.clear();
        assert_eq!(address(&message), None);
    }

    fn link_message(name: &str) -> LinkMessage {
        let mut message = LinkMessage::default();
        message.header.index = 7;
        message
            .attributes
            .push(LinkAttribute::IfName(name.to_owned()));
        message
    }

    #[test]
    fn bridge_port_messages_are_ignored() {
        let mut message = link_message("eth0");
        let gone = RouteNetlinkMessage::DelLink(message.clone());
        assert!(matches!(
            table_change(&gone),
            Some(TableChange::LinkGone(7))
        ));
        message.header.interface_family = AddressFamily::Bridge;
        assert!(table_change(&RouteNetlinkMessage::NewLink(message.clone())).is_none());
        assert!(table_change(&RouteNetlinkMessage::DelLink(message)).is_none());
    }

    #[test]
    fn bond_failover_and_notify_peers_events_trigger_vip_announcement() {
        for (event, expected) in [
            (None, false),
            (Some(LinkEvent::Features), false),
            (Some(LinkEvent::BondingFailover), true),
            (Some(LinkEvent::NotifyPeers), true),
        ] {
            let mut message = link_message("bond0");
            message.attributes.extend(event.map(LinkAttribute::Event));
            let parsed = table_change(&RouteNetlinkMessage::NewLink(message));
            let Some(TableChange::Link {
                requests_announcement: needs_announcement,
                ..
            }) = parsed
            else {
                panic!("{parsed:?}")
            };
            assert_eq!(needs_announcement, expected, "{event:?}");
        }
    }

    #[test]
    fn alternative_names_are_read() {
        let mut message = link_message("eth0");
        let names = ["uplink", "wan"].map(|name| Prop::AltIfName(name.to_owned()));
        message
            .attributes
            .push(LinkAttribute::PropList(names.to_vec()));
        assert_eq!(link(&message).unwrap().other_names, ["uplink", "wan"]);
    }

    #[test]
    fn vrf_port_reports_its_routing_table() {
        let port = |table| LinkInfo::PortData(InfoPortData::VrfPort(vec![table]));
        let mut message = link_message("eth0");
        assert_eq!(link(&message).unwrap().table, None);
        let infos = vec![port(InfoVrfPort::TableId(1001))];
        message.attributes.push(LinkAttribute::LinkInfo(infos));
        assert_eq!(link(&message).unwrap().table, Some(1001));
    }
}
