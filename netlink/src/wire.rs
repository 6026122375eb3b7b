//! Pure: encodes the ARP and NDP frames that announce a VIP or probe for it.
//!
//! The functions return `None` only if a length constant in this file is too small for pnet's
//! packet types, which the tests rule out.

use std::net::{Ipv4Addr, Ipv6Addr};

use pnet::packet::Packet;
use pnet::packet::arp::{Arp, ArpHardwareTypes, ArpOperation, ArpOperations, MutableArpPacket};
use pnet::packet::ethernet::{EtherType, EtherTypes, Ethernet, MutableEthernetPacket};
use pnet::packet::icmpv6::ndp::{
    Icmpv6Codes, MutableNeighborAdvertPacket, MutableNeighborSolicitPacket, NdpOption,
    NdpOptionType, NdpOptionTypes, NeighborAdvert, NeighborAdvertFlags, NeighborSolicit,
};
use pnet::packet::icmpv6::{self, Icmpv6Packet, Icmpv6Types};
use pnet::packet::ip::IpNextHeaderProtocols;
use pnet::packet::ipv6::{Ipv6, MutableIpv6Packet};
use pnet::util::MacAddr;

use crate::link::Mac;

/// The length of an Ethernet header, in bytes like all lengths here.
const ETHERNET: usize = 14;
/// The length of the shortest Ethernet frame, without its check sequence. ARP's 42 bytes are padded
/// to it.
pub const ARP_FRAME: usize = 60;
/// The length of an IPv6 header.
const IPV6: usize = 40;
/// The length of a Neighbor Advertisement with one link-layer address option (RFC 4861 section
/// 4.4).
const ADVERTISEMENT: usize = 32;
/// The length of a frame with a Neighbor Advertisement.
pub(crate) const NA_FRAME: usize = ETHERNET + IPV6 + ADVERTISEMENT;

/// The length of a Neighbor Solicitation without options (RFC 4861 section 4.3).
const SOLICITATION: usize = 24;
/// The length of a frame with a Neighbor Solicitation.
pub(crate) const NS_FRAME: usize = ETHERNET + IPV6 + SOLICITATION;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const ALL_ROUTERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 2);

/// Whether neighbours should treat the sender as a host or as a router (the R flag, RFC 4861
/// section 4.4).
///
/// Neighbours that use the sender as a default router stop doing so when it says that it is not a
/// router (section 7.2.5). So this must match what the interface does (see
/// [`crate::ipv6_forwarding`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeKind {
    /// The interface does not forward packets.
    Host,
    /// The interface forwards packets.
    Router,
}

/// The receivers of an advertisement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// All nodes. Any that have the address in their neighbour cache update it (RFC 4861 section
    /// 7.2.6).
    Nodes,
    /// All routers. No entry is replaced, but routers that do not know the address yet create one;
    /// without it, they would drop the first packets (RFC 9131 section 4).
    Routers,
}

/// Encodes a gratuitous ARP request and a gratuitous ARP reply, in this order.
///
/// Both are needed, because receivers differ in which one they accept. The request is the
/// announcement of RFC 5227 (section 2.3): sender and target are the VIP, and the target hardware
/// address is zero. The target hardware address of the reply is broadcast, the same as the
/// destination of its frame, because switches that inspect ARP compare the two in replies.
pub fn gratuitous_arp(mac: Mac, vip: Ipv4Addr) -> Option<[[u8; ARP_FRAME]; 2]> {
    let broadcast = MacAddr::broadcast();
    let request = arp(ArpOperations::Request, mac, vip, MacAddr::zero(), vip)?;
    let reply = arp(ArpOperations::Reply, mac, vip, broadcast, vip)?;
    Some([request, reply])
}

/// Encodes an ordinary ARP request for `vip` from `source`. With the source 0.0.0.0 it is an ARP
/// probe, which changes no neighbour's cache (RFC 5227 section 2.1.1).
pub(crate) fn arp_request(mac: Mac, source: Ipv4Addr, vip: Ipv4Addr) -> Option<[u8; ARP_FRAME]> {
    arp(ArpOperations::Request, mac, source, MacAddr::zero(), vip)
}

/// Encodes a Neighbor Solicitation for `vip` from `source` (RFC 4861 section 4.3).
///
/// With the unspecified address as `source` it is a probe, which must not include the sender's MAC
/// address (RFC 4862 section 5.4.2). A machine that is still running duplicate address detection
/// for `vip` treats a probe as a conflict, and drops the address (section 5.4.3).
pub(crate) fn solicitation(mac: Mac, source: Ipv6Addr, vip: Ipv6Addr) -> Option<Vec<u8>> {
    let options = Vec::from_iter(
        (!source.is_unspecified()).then(|| option(NdpOptionTypes::SourceLLAddr, mac)),
    );
    let mut frame = vec![0; NS_FRAME + 8 * options.len()];
    let [.., a, b, c] = vip.octets();
    let last = [u16::from(a) | 0xff00, u16::from_be_bytes([b, c])];
    // The solicited-node group, to which every machine that has the address listens (RFC 4291
    // section 2.7.1).
    let group = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, last[0], last[1]);
    ipv6(&mut frame, mac, source, group)?;
    let message = frame.get_mut(ETHERNET + IPV6..)?;
    let mut solicitation = MutableNeighborSolicitPacket::new(message)?;
    solicitation.populate(&NeighborSolicit {
        icmpv6_type: Icmpv6Types::NeighborSolicit,
        icmpv6_code: Icmpv6Codes::NoCode,
        checksum: 0,
        reserved: 0,
        target_addr: vip,
        options,
        payload: Vec::new(),
    });
    let message = Icmpv6Packet::new(solicitation.packet())?;
    let checksum = icmpv6::checksum(&message, &source, &group);
    solicitation.set_checksum(checksum);
    Some(frame)
}

/// Returns an option that contains a MAC address.
fn option(option_type: NdpOptionType, mac: Mac) -> NdpOption {
    NdpOption {
        option_type,
        // In units of 8 bytes.
        length: 1,
        data: mac.0.to_vec(),
    }
}

/// Encodes an unsolicited Neighbor Advertisement.
///
/// The Solicited flag is not set. The source is the VIP itself, so that no other address is needed.
pub fn unsolicited_na(
    mac: Mac,
    vip: Ipv6Addr,
    kind: NodeKind,
    audience: Audience,
) -> Option<[u8; NA_FRAME]> {
    let (group, overrides) = match audience {
        Audience::Nodes => (ALL_NODES, NeighborAdvertFlags::Override),
        Audience::Routers => (ALL_ROUTERS, 0),
    };
    let mut frame = [0; NA_FRAME];
    ipv6(&mut frame, mac, vip, group)?;
    let mut advertisement = MutableNeighborAdvertPacket::new(&mut frame[ETHERNET + IPV6..])?;
    advertisement.populate(&NeighborAdvert {
        icmpv6_type: Icmpv6Types::NeighborAdvert,
        icmpv6_code: Icmpv6Codes::NoCode,
        checksum: 0,
        flags: match kind {
            NodeKind::Host => overrides,
            NodeKind::Router => overrides | NeighborAdvertFlags::Router,
        },
        reserved: 0,
        target_addr: vip,
        options: vec![option(NdpOptionTypes::TargetLLAddr, mac)],
        payload: Vec::new(),
    });
    let message = Icmpv6Packet::new(advertisement.packet())?;
    let checksum = icmpv6::checksum(&message, &vip, &group);
    advertisement.set_checksum(checksum);
    Some(frame)
}

/// Fills in the Ethernet and IPv6 headers of a message to a multicast group. The message is the
/// rest of the frame.
fn ipv6(frame: &mut [u8], mac: Mac, source: Ipv6Addr, group: Ipv6Addr) -> Option<()> {
    let [.., a, b, c, d] = group.octets();
    // The Ethernet address of the group (RFC 2464 section 7).
    let multicast_mac = MacAddr(0x33, 0x33, a, b, c, d);
    ethernet(frame, mac, multicast_mac, EtherTypes::Ipv6)?;
    let payload_length = u16::try_from(frame.len().checked_sub(ETHERNET + IPV6)?).ok()?;
    MutableIpv6Packet::new(frame.get_mut(ETHERNET..)?)?.populate(&Ipv6 {
        version: 6,
        traffic_class: 0,
        flow_label: 0,
        payload_length,
        next_header: IpNextHeaderProtocols::Icmpv6,
        // A packet with a lower hop limit has been forwarded, and is ignored (RFC 4861 section
        // 7.1.2).
        hop_limit: 255,
        source,
        destination: group,
        payload: Vec::new(),
    });
    Some(())
}

fn arp(
    operation: ArpOperation,
    mac: Mac,
    sender: Ipv4Addr,
    target: MacAddr,
    vip: Ipv4Addr,
) -> Option<[u8; ARP_FRAME]> {
    let mut frame = [0; ARP_FRAME];
    ethernet(&mut frame, mac, MacAddr::broadcast(), EtherTypes::Arp)?;
    MutableArpPacket::new(&mut frame[ETHERNET..])?.populate(&Arp {
        hardware_type: ArpHardwareTypes::Ethernet,
        protocol_type: EtherTypes::Ipv4,
        hw_addr_len: 6,
        proto_addr_len: 4,
        operation,
        sender_hw_addr: mac.0.into(),
        sender_proto_addr: sender,
        target_hw_addr: target,
        target_proto_addr: vip,
        payload: Vec::new(),
    });
    Some(frame)
}

fn ethernet(frame: &mut [u8], source: Mac, destination: MacAddr, kind: EtherType) -> Option<()> {
    MutableEthernetPacket::new(frame)?.populate(&Ethernet {
        destination,
        source: source.0.into(),
        ethertype: kind,
        payload: Vec::new(),
    });
    Some(())
}

#[cfg(test)]
mod tests;
