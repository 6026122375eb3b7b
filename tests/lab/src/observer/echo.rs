//! Pure: builds the Ethernet frames that ping a VIP on one specific host, and parses the replies.
//!
//! They are ICMP echo requests and replies (RFC 792, RFC 4443). The kernel handles them, so a host
//! replies even while its programs are suspended.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The MAC address that hosts send their replies to. Bridges never forward frames to it (IEEE
/// 802.1Q, table 8-1), so a reply stays on the cable of the host that sent it.
pub(super) const RECEIVER: [u8; 6] = [0x01, 0x80, 0xc2, 0x00, 0x00, 0x0e];

/// The source MAC address of the echo requests.
const SENDER: [u8; 6] = [0x02, 0x77, 0x00, 0x00, 0x00, 0x99];

/// The source IP addresses of the echo requests. No machine has them. A test that sets up a
/// firewall must let them through.
pub(super) const SENDER_V4: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 99);
pub(super) const SENDER_V6: Ipv6Addr = Ipv6Addr::new(0xfd00, 0x77, 0, 0, 0, 0, 0, 0x99);

const ETHERNET: usize = 14;
const IPV4: usize = 20;
const IPV6: usize = 40;
/// The TTL of the echo requests, which keeps a forwarding host from routing them to the VIP's real
/// holder.
const ONE_HOP: u8 = 1;
/// The protocol number of ICMP, and the types of a request and a reply.
const ICMP: (u8, u8, u8) = (1, 8, 0);
const ICMPV6: (u8, u8, u8) = (58, 128, 129);

/// Builds an echo request for `address` with the sequence `number`, in a frame to the MAC address
/// `host`.
pub(super) fn question(host: [u8; 6], address: IpAddr, number: u64) -> Vec<u8> {
    let (kind, packet) = match address {
        IpAddr::V4(address) => (libc::ETH_P_IP, question_v4(address, number)),
        IpAddr::V6(address) => (libc::ETH_P_IPV6, question_v6(address, number)),
    };
    [&host[..], &SENDER, &(kind as u16).to_be_bytes(), &packet].concat()
}

/// Parses an echo reply into its source address and sequence number. Returns `None` for other
/// frames.
pub(super) fn answer(frame: &[u8]) -> Option<(IpAddr, u64)> {
    let packet = frame.get(ETHERNET..)?;
    let (source, length, (protocol, _, reply)): (IpAddr, _, _) = match packet.first()? >> 4 {
        4 => (part::<4>(packet, 12)?.into(), IPV4, ICMP),
        6 => (part::<16>(packet, 8)?.into(), IPV6, ICMPV6),
        _ => return None,
    };
    let found = if source.is_ipv4() {
        packet.get(9)
    } else {
        packet.get(6)
    };
    let message = packet.get(length..)?;
    let is_reply = *found? == protocol && *message.first()? == reply;
    let number = u64::from_be_bytes(part(message, 8)?);
    is_reply.then_some((source, number))
}

fn question_v4(address: Ipv4Addr, number: u64) -> Vec<u8> {
    let message = message(ICMP, number, &[]);
    let length = (IPV4 + message.len()) as u16;
    let mut header = [0; IPV4];
    header[0] = 0x45;
    header[2..4].copy_from_slice(&length.to_be_bytes());
    header[8] = ONE_HOP;
    header[9] = ICMP.0;
    header[12..16].copy_from_slice(&SENDER_V4.octets());
    header[16..].copy_from_slice(&address.octets());
    let sum = checksum(&header);
    header[10..12].copy_from_slice(&sum);
    [&header[..], &message].concat()
}

fn question_v6(address: Ipv6Addr, number: u64) -> Vec<u8> {
    let [from, to] = [SENDER_V6, address].map(|address| address.octets());
    // The checksum includes these parts of the IPv6 header (RFC 8200, section 8.1).
    let pseudo = [&from[..], &to, &[0, 0, 0, 16, 0, 0, 0, ICMPV6.0]].concat();
    let message = message(ICMPV6, number, &pseudo);
    let length = (message.len() as u16).to_be_bytes();
    let start = [0x60, 0, 0, 0, length[0], length[1], ICMPV6.0, ONE_HOP];
    [&start[..], &from, &to, &message].concat()
}

/// Returns an echo request whose data is `number`.
fn message((_, request, _): (u8, u8, u8), number: u64, pseudo: &[u8]) -> Vec<u8> {
    let mut message = [&[request, 0, 0, 0, 0, 0, 0, 0][..], &number.to_be_bytes()].concat();
    let sum = checksum(&[pseudo, &message].concat());
    message[2..4].copy_from_slice(&sum);
    message
}

/// Returns the internet checksum (RFC 1071) of an even number of bytes.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words = bytes.chunks_exact(2);
    let sum: u32 = words
        .map(|word| u32::from(word[0]) << 8 | u32::from(word[1]))
        .sum();
    let folded = (sum & 0xffff) + (sum >> 16);
    let folded = (folded & 0xffff) + (folded >> 16);
    (!(folded as u16)).to_be_bytes()
}

fn part<const LENGTH: usize>(bytes: &[u8], offset: usize) -> Option<[u8; LENGTH]> {
    bytes.get(offset..offset + LENGTH)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: [u8; 6] = [2, 0, 0, 0, 0, 1];
    const V4: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 77, 0, 200));
    const V6: IpAddr = IpAddr::V6(Ipv6Addr::new(0xfd00, 0x77, 0, 0, 0, 0, 0, 0x200));

    /// Converts an echo request into the reply that a host would send.
    fn answered(mut frame: Vec<u8>, address: IpAddr) -> Vec<u8> {
        let (source, length, message, reply) = match address {
            IpAddr::V4(_) => (ETHERNET + 12, 4, ETHERNET + IPV4, ICMP.2),
            IpAddr::V6(_) => (ETHERNET + 8, 16, ETHERNET + IPV6, ICMPV6.2),
        };
        let (from, to) = frame[source..source + 2 * length].split_at_mut(length);
        from.swap_with_slice(to);
        frame[message] = reply;
        frame
    }

    #[test]
    fn echo_reply_yields_address_and_sequence_number() {
        for address in [V4, V6] {
            let asked = question(HOST, address, 7_000_000_000);
            assert_eq!(answer(&asked), None, "a question is no answer");
            let frame = answered(asked, address);
            assert_eq!(answer(&frame), Some((address, 7_000_000_000)));
            for length in 0..frame.len() {
                assert_eq!(answer(&frame[..length]), None);
            }
        }
    }

    #[test]
    fn echo_requests_have_valid_checksums() {
        // The checksum over data that includes a correct checksum is 0.
        let v4 = question(HOST, V4, 1);
        assert_eq!(checksum(&v4[ETHERNET..ETHERNET + IPV4]), [0, 0]);
        assert_eq!(checksum(&v4[ETHERNET + IPV4..]), [0, 0]);
        let v6 = question(HOST, V6, 1);
        let addresses = &v6[ETHERNET + 8..ETHERNET + IPV6];
        let message = &v6[ETHERNET + IPV6..];
        let covered = [addresses, &[0, 0, 0, 16, 0, 0, 0, 58], message].concat();
        assert_eq!(checksum(&covered), [0, 0]);
        // The example of RFC 1071, section 3.
        let example = [0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7];
        assert_eq!(checksum(&example), [0x22, 0x0d]);
    }
}
