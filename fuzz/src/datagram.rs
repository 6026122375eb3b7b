//! Fuzzes the parsing of datagrams from other hosts, both as raw bytes and with a valid signature.

use std::time::Duration;

use ring::hmac;
use vip_core::election::candidate::Secret;
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::session::SessionId;
use vip_elector::peers::wire::inquiry::Inquiry;
use vip_elector::peers::wire::{Key, LENGTH, Unverified, list, vouch};

const SECRET: Secret = Secret([7; 32]);
const SIGNED: usize = LENGTH - 32;
/// The length of the common header of a connection-list datagram, and the type byte of such a
/// datagram.
const HEAD: usize = 38;
const LIST: u8 = 5;
/// The length of the common header of a vouch datagram, and the type byte of such a datagram.
const REPORT: usize = 22;
const VOUCH: u8 = 6;
const UUID: &str = "00000000-0000-0000-0000-000000000000";

pub(crate) fn take(input: &[u8]) {
    let key = Key::new(&SECRET);
    unsigned(&key, input);
    signed(&key, input);
    listed(&key, input);
    vouched(&key, input);
    inquired(input);
}

/// Parses the input as an unauthenticated `Inquiry`. To prevent amplification and loops, the reply
/// must be no longer than the request, and must not parse as a request.
fn inquired(input: &[u8]) {
    if let Some(inquiry) = Inquiry::parse(input) {
        assert_eq!(inquiry.encode_request(), input);
        assert!(inquiry.answer().len() <= input.len());
        assert_eq!(Inquiry::parse(&inquiry.answer()), None);
    }
}

/// Checks the input itself as a datagram. It practically never has a valid signature.
fn unsigned(key: &Key, input: &[u8]) {
    if let Some(sealed) = Unverified::parse(input) {
        assert_eq!(input.len(), LENGTH);
        if let Some(datagram) = sealed.open(key) {
            assert_eq!(
                key.sign(&datagram).as_ref().map(|bytes| &bytes[..]),
                Some(input)
            );
        }
    }
}

/// Signs and checks a datagram whose kind and body come from the input.
fn signed(key: &Key, input: &[u8]) {
    let mut bytes = envelope(key);
    let kind = input.first().copied().unwrap_or_default();
    bytes[5] = kind;
    for (to, from) in bytes[22..SIGNED].iter_mut().zip(input.iter().skip(1)) {
        *to = *from;
    }
    let hmac = hmac::Key::new(hmac::HMAC_SHA256, &SECRET.0);
    let signature = hmac::sign(&hmac, &bytes[..SIGNED]);
    bytes[SIGNED..].copy_from_slice(signature.as_ref());

    let read = Unverified::parse(&bytes).and_then(|sealed| {
        assert_eq!(sealed.to(), key.id());
        sealed.open(key)
    });
    assert_eq!(read.is_some(), matches!(kind, 1..=4 | 7), "kind {kind}");
    let Some(datagram) = read else { return };
    // Check that a parsed datagram survives a round trip through signing and parsing.
    let again = key.sign(&datagram).expect("its sessions are UUIDs");
    let read = Unverified::parse(&again).and_then(|sealed| sealed.open(key));
    assert_eq!(read, Some(datagram));
    // Check that a key with another secret rejects the datagram.
    let other = Key::new(&Secret([8; 32]));
    assert!(Unverified::parse(&bytes).is_some_and(|sealed| sealed.open(&other).is_none()));
}

/// Returns a template datagram with a valid magic number, version and key ID.
fn envelope(key: &Key) -> [u8; LENGTH] {
    key.sign(&Datagram {
        from: SessionId::new(UUID),
        leader: SessionId::new(UUID),
        sequence: 0,
        message: Message::Heartbeat {
            heartbeat_timeout: Duration::ZERO,
            vouch_request: 0,
        },
    })
    .expect("its sessions are UUIDs")
}

/// Signs and parses a vouch datagram whose body is the input, of any length.
fn vouched(key: &Key, input: &[u8]) {
    let mut bytes = envelope(key)[..REPORT].to_vec();
    bytes[5] = VOUCH;
    bytes.extend(input);
    let hmac = hmac::Key::new(hmac::HMAC_SHA256, &SECRET.0);
    bytes.extend(hmac::sign(&hmac, &bytes).as_ref());

    let report = vouch::Unverified::parse(&bytes).and_then(|sealed| {
        assert_eq!(sealed.by(), key.id());
        sealed.open(key)
    });
    let Some(report) = report else { return };
    assert!(report.groups.len() <= vouch::MAX_GROUPS);
    // Check that a parsed datagram survives a round trip through signing and parsing.
    let again = report.sign(key);
    let read = vouch::Unverified::parse(&again).and_then(|sealed| sealed.open(key));
    assert_eq!(read, Some(report));
    // Check that a key with another secret rejects the datagram.
    let other = Key::new(&Secret([8; 32]));
    assert!(vouch::Unverified::parse(&bytes).is_some_and(|sealed| sealed.open(&other).is_none()));
}

/// Signs and parses one fragment of a connection list whose body is the input, of any length.
fn listed(key: &Key, input: &[u8]) {
    let mut bytes = envelope(key)[..HEAD].to_vec();
    bytes[5] = LIST;
    bytes.extend(input);
    let hmac = hmac::Key::new(hmac::HMAC_SHA256, &SECRET.0);
    bytes.extend(hmac::sign(&hmac, &bytes).as_ref());

    let part = list::Unverified::parse(&bytes).and_then(|sealed| {
        assert!(bytes.len() <= list::LONGEST);
        sealed.open(key)
    });
    let Some(part) = part else { return };
    assert!(part.number < part.of);
    // Check that the parsed connections survive a round trip through writing and parsing.
    let connections: Vec<_> = part.connections().collect();
    let letters = list::write(&part.head, &connections).expect("its session is a UUID");
    let read = letters.iter().flat_map(|letter| {
        let sealed = letter.sign(key);
        let part = list::Unverified::parse(&sealed).and_then(|sealed| sealed.open(key));
        let part = part.expect("it is as it was written");
        part.connections().collect::<Vec<_>>()
    });
    assert!(read.eq(connections));
}
