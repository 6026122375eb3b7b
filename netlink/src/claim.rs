//! Pure: parses ARP and NDP frames to find out which MAC address claims an IP address.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::link::Mac;

/// A mapping from an IP address to a MAC address, as asserted by a received frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The claimed IP address.
    pub address: IpAddr,
    /// The MAC address that claims the IP address.
    pub mac: Mac,
    /// Whether the frame is a unicast reply to an ARP probe or Neighbor Solicitation. Only the
    /// requester receives such a reply, so it redirects no other machine's traffic.
    pub is_answer: bool,
}

/// The S flag of a Neighbor Advertisement (RFC 4861 section 4.4).
const SOLICITED: u8 = 0x40;

impl Claim {
    /// Returns which IP address an Ethernet frame claims for which MAC address. Returns `None` if
    /// the frame makes no such claim, or is invalid so that receivers would ignore it.
    ///
    /// Any ARP packet claims its sender's IP address. The exception is an ARP probe, which has no
    /// sender IP (RFC 5227 section 1.1). A Neighbor Advertisement claims its target address, if it
    /// is valid under RFC 4861 section 7.1.2.
    pub fn read(frame: &[u8]) -> Option<Self> {
        let body = frame.get(14..)?;
        let claim = match frame.get(12..14)? {
            [0x08, 0x06] => arp(body),
            [0x86, 0xdd] => advertisement(body, mac(frame.get(6..12)?)?),
            _ => None,
        }?;
        // The lowest bit of the destination MAC's first byte is set for multicast and broadcast.
        let is_for_one = frame.first()? & 1 == 0;
        Some(Self {
            is_answer: claim.is_answer && is_for_one,
            ..claim
        })
    }
}

/// Returns whether a frame is a unicast ARP reply, excluding gratuitous ARP, in which the sender
/// and target IP are equal.
pub(crate) fn is_arp_answer(frame: &[u8]) -> bool {
    frame.first().is_some_and(|byte| byte & 1 == 0)
        && matches!(frame.get(12..22), Some([0x08, 0x06, .., 0, 2]))
        && frame.get(28..32) != frame.get(38..42)
}

/// Returns whether a frame is an ARP request.
pub(crate) fn is_arp_request(frame: &[u8]) -> bool {
    matches!(frame.get(12..22), Some([0x08, 0x06, .., 0, 1]))
}

/// Returns whether a frame is a gratuitous ARP packet or an unsolicited Neighbor Advertisement. The
/// reply to a probe may have this form too.
pub(crate) fn is_announcement(frame: &[u8]) -> bool {
    match frame.get(12..14) {
        Some([0x08, 0x06]) => frame.get(28..32) == frame.get(38..42),
        Some([0x86, 0xdd]) => {
            matches!(frame.get(54..59), Some([136, .., flags]) if flags & SOLICITED == 0)
        }
        _ => false,
    }
}

fn arp(body: &[u8]) -> Option<Claim> {
    // The hardware type is Ethernet and the protocol IPv4, followed by the lengths of their
    // addresses.
    if body.get(..6)? != [0, 1, 0x08, 0, 6, 4] {
        return None;
    }
    let address = Ipv4Addr::from(<[u8; 4]>::try_from(body.get(14..18)?).ok()?);
    let claims = !address.is_unspecified();
    // A reply (opcode 2) to a probe has the target IP 0.0.0.0, since probes have no sender IP.
    let is_answer = body.get(6..8)? == [0, 2] && body.get(24..28)? == [0; 4];
    Some(Claim {
        address: address.into(),
        mac: mac(body.get(8..14)?)?,
        is_answer,
    })
    .filter(|_| claims)
}

fn advertisement(body: &[u8], sender: Mac) -> Option<Claim> {
    let (header, rest) = body.split_at_checked(40)?;
    // The packet must be version 6, have ICMPv6 as its first next header, and not have been
    // forwarded.
    let [version, _, _, _, long, short, next, hops] = *header.first_chunk::<8>()?;
    if version >> 4 != 6 || next != 58 || hops != 255 {
        return None;
    }
    let message = rest.get(..u16::from_be_bytes([long, short]).into())?;
    let is_whole = checksum(header.get(8..40)?, message) == 0;
    if message.get(..2)? != [136, 0] || !is_whole {
        return None;
    }
    let target = Ipv6Addr::from(<[u8; 16]>::try_from(message.get(8..24)?).ok()?);
    let claims = !target.is_multicast() && !target.is_unspecified();
    Some(Claim {
        address: target.into(),
        mac: link_layer_option(message.get(24..)?).unwrap_or(sender),
        is_answer: message.get(4)? & SOLICITED != 0,
    })
    .filter(|_| claims)
}

/// Finds the target link-layer address among the options (RFC 4861 section 4.6).
fn link_layer_option(mut options: &[u8]) -> Option<Mac> {
    loop {
        let [kind, length] = *options.first_chunk::<2>()?;
        let length = usize::from(length) * 8;
        let option = options.get(..length).filter(|_| length > 0)?;
        if kind == 2 {
            return mac(option.get(2..8)?);
        }
        options = options.get(length..)?;
    }
}

fn mac(bytes: &[u8]) -> Option<Mac> {
    bytes.try_into().ok().map(Mac)
}

/// Computes the checksum of RFC 8200 section 8.1 over a message that includes its own checksum. The
/// result is zero if that is correct.
fn checksum(addresses: &[u8], message: &[u8]) -> u16 {
    let words = |bytes: &[u8]| -> u64 {
        let word = |pair: &[u8]| match pair {
            [high, low] => u64::from(u16::from_be_bytes([*high, *low])),
            [high] => u64::from(*high) << 8,
            _ => 0,
        };
        bytes.chunks(2).map(word).sum()
    };
    let length = u64::try_from(message.len()).unwrap_or(u64::MAX);
    let mut sum = words(addresses) + words(message) + length + 58;
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::{self, Audience, NodeKind};

    const MAC: Mac = Mac([2, 0, 0, 0, 0, 9]);
    const V4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 9);
    const V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 9);

    fn advertised() -> [u8; wire::NA_FRAME] {
        wire::unsolicited_na(MAC, V6, NodeKind::Host, Audience::Nodes).unwrap()
    }

    /// Updates the checksum after another part of the advertisement has changed.
    fn correct_checksum(frame: &mut [u8; wire::NA_FRAME]) {
        frame[56..58].fill(0);
        let correct = checksum(&frame[22..54], &frame[54..]);
        frame[56..58].copy_from_slice(&correct.to_be_bytes());
    }

    #[test]
    fn gratuitous_arp_and_na_claim_an_address_while_probes_do_not() {
        let claim = |address: IpAddr| {
            Some(Claim {
                address,
                mac: MAC,
                is_answer: false,
            })
        };
        for frame in wire::gratuitous_arp(MAC, V4).unwrap() {
            assert_eq!(Claim::read(&frame), claim(V4.into()));
        }
        assert_eq!(Claim::read(&advertised()), claim(V6.into()));
        assert_eq!(
            Claim::read(&wire::arp_request(MAC, Ipv4Addr::UNSPECIFIED, V4).unwrap()),
            None
        );
        assert_eq!(
            Claim::read(&wire::solicitation(MAC, Ipv6Addr::UNSPECIFIED, V6).unwrap()),
            None
        );
    }

    #[test]
    fn only_unicast_arp_reply_or_advertisement_counts_as_answer_to_probe() {
        let [_, mut reply] = wire::gratuitous_arp(MAC, V4).unwrap();
        // Set the target IP to 0.0.0.0, as in the reply to a probe.
        reply[38..42].fill(0);
        let mut advertisement = advertised();
        advertisement[58] |= SOLICITED;
        correct_checksum(&mut advertisement);
        for frame in [&mut reply[..], &mut advertisement[..]] {
            assert!(!Claim::read(frame).unwrap().is_answer);
            frame[..6].copy_from_slice(&[2, 0, 0, 0, 0, 1]);
            assert!(Claim::read(frame).unwrap().is_answer);
        }
    }

    #[test]
    fn solicited_reply_is_not_classified_as_announcement() {
        let [mut request, mut reply] = wire::gratuitous_arp(MAC, V4).unwrap();
        for frame in [&mut request, &mut reply] {
            frame[..6].copy_from_slice(&[2, 0, 0, 0, 0, 1]);
            assert!(!is_arp_answer(frame) && is_announcement(frame));
            frame[38..42].copy_from_slice(&[192, 0, 2, 1]);
            assert!(!is_announcement(frame));
        }
        let mut advertisement = advertised();
        assert!(is_announcement(&advertisement));
        advertisement[58] |= SOLICITED;
        assert!(!is_announcement(&advertisement));
        assert!(is_arp_answer(&reply) && !is_arp_answer(&request));
        assert!(is_arp_request(&request) && !is_arp_request(&reply));
    }

    #[test]
    fn advertisement_without_link_layer_option_uses_source_mac() {
        let mut frame = advertised();
        // Replace the option by one of another kind.
        frame[78] = 200;
        correct_checksum(&mut frame);
        frame[6..12].copy_from_slice(&[2, 0, 0, 0, 0, 5]);
        let claim = Claim::read(&frame).unwrap();
        assert_eq!(claim.mac, Mac([2, 0, 0, 0, 0, 5]));
    }

    #[test]
    fn invalid_frames_are_not_parsed_as_address_claims() {
        // The offsets are those of version, next header, hop limit, type, code, checksum and
        // target.
        for (at, value) in [
            (14, 0x40),
            (20, 17),
            (21, 64),
            (54, 135),
            (55, 1),
            (57, 0xff),
            (70, 1),
        ] {
            let mut frame = advertised();
            frame[at] = value;
            assert_eq!(Claim::read(&frame), None, "byte {at}");
        }
        for (at, value) in [(12, 9), (15, 6), (17, 1), (18, 8), (19, 16)] {
            let [mut frame, _] = wire::gratuitous_arp(MAC, V4).unwrap();
            frame[at] = value;
            assert_eq!(Claim::read(&frame), None, "byte {at}");
        }
    }

    proptest! {
        #[test]
        fn frame_parser_does_not_panic_on_arbitrary_bytes(bytes: Vec<u8>, cut in 0usize..100) {
            Claim::read(&bytes);
            let frame = advertised();
            Claim::read(&frame[..cut.min(frame.len())]);
            let mut mixed = frame.to_vec();
            mixed.truncate(cut);
            mixed.extend(bytes);
            Claim::read(&mixed);
        }
    }
}
