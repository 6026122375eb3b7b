//! Pure: builds a ping that only the real owner of an IP address replies to, and parses the reply.
//!
//! The unicast IP packet is sent in a broadcast Ethernet frame. This needs no ARP or NDP lookup,
//! which a proxy or a switch's cache could answer, and no router forwards it (RFC 1812 section
//! 5.3.4).

use std::net::IpAddr;

use pnet::packet::ip::IpNextHeaderProtocols;
use pnet::util::{checksum, ipv6_checksum};

use crate::claim::Claim;
use crate::link::Mac;
use crate::wire::ARP_FRAME;

/// Encodes the request as an Ethernet frame; `None` if the families differ.
pub(crate) fn request(mac: Mac, source: IpAddr, address: IpAddr) -> Option<Vec<u8>> {
    // Type, code, checksum, identifier and sequence number.
    let echo = |kind, sum: u16| [[kind, 0], sum.to_be_bytes(), *b"ve", [0, 1]].concat();
    let (packet, protocol) = match (source, address) {
        (IpAddr::V4(from), IpAddr::V4(to)) => {
            // The IPv4 header: total length 28, don't fragment, TTL 1, protocol ICMP.
            let start = [0x45, 0, 0, 28, 0, 0, 0x40, 0, 1, 1];
            let header =
                |sum: u16| [&start[..], &sum.to_be_bytes(), &from.octets(), &to.octets()].concat();
            let parts = [
                header(checksum(&header(0), 5)),
                echo(8, checksum(&echo(8, 0), 1)),
            ];
            (parts.concat(), libc::ETH_P_IP)
        }
        (IpAddr::V6(from), IpAddr::V6(to)) => {
            // The IPv6 header: payload length 8, next header ICMPv6, hop limit 1.
            let start = [0x60, 0, 0, 0, 0, 8, 58, 1];
            let sum = ipv6_checksum(
                &echo(128, 0),
                1,
                &[],
                &from,
                &to,
                IpNextHeaderProtocols::Icmpv6,
            );
            let parts = [&start[..], &from.octets(), &to.octets(), &echo(128, sum)];
            (parts.concat(), libc::ETH_P_IPV6)
        }
        (_, _) => return None,
    };
    let mut frame = [
        &[0xff; 6][..],
        &mac.0,
        &(protocol as u16).to_be_bytes(),
        &packet,
    ]
    .concat();
    frame.resize(frame.len().max(ARP_FRAME), 0);
    Some(frame)
}

impl Claim {
    /// Parses an Ethernet frame with an echo reply, as a claim that its source MAC has its source
    /// IP.
    pub fn of_echo_reply(frame: &[u8]) -> Option<Self> {
        let packet = frame.get(14..)?;
        let has = |at: usize, byte| packet.get(at) == Some(&byte);
        let address = match frame.get(12..14)? {
            [0x08, 0] if has(0, 0x45) && has(9, 1) && has(20, 0) => {
                IpAddr::from(*packet.get(12..)?.first_chunk::<4>()?)
            }
            [0x86, 0xdd] if has(6, 58) && has(40, 129) => {
                IpAddr::from(*packet.get(8..)?.first_chunk::<16>()?)
            }
            _ => return None,
        };
        let mac = Mac(*frame.get(6..)?.first_chunk()?);
        (!address.is_unspecified()).then_some(Self {
            address,
            mac,
            is_answer: true,
        })
    }
}
