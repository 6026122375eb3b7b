//! Pure: the format of the datagrams between followers. An elector on the same port ignores them.
//!
//! ```text
//!  0  magic "vipf"     14  a random number
//!  4  version          30  the sender's lock-delay, in milliseconds
//!  5  kind             34  HMAC-SHA256 of all before (RFC 2104)
//!  6  the addresses    66  end
//! ```
//!
//! Numbers are in network byte order. Without `peer-secret-file`, the key of the signature is empty.

use std::net::IpAddr;
use std::time::Duration;

use ring::hmac;
use vip_core::election::candidate::Secret;
use vip_core::election::lease::MAX_LOCK_DELAY;
use vip_core::election::peer::GroupId;

use crate::peers::wire::group_id;

const HEAD: [u8; 5] = *b"vipf\x01";
const SIGNED: usize = 34;

/// What a datagram says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The sender runs, and asks for the holder's clients.
    Hello = 1,
    /// It leads, and asks for the lease.
    Question = 2,
    /// It has ended its lease for the question with this number.
    Yours = 3,
    /// It has given the address up.
    Notice = 4,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Datagram {
    pub(super) kind: Kind,
    pub(super) number: u128,
    pub(super) lock_delay: Duration,
}

/// Writes and reads the datagrams about one set of addresses.
pub(super) struct Codec {
    addresses: GroupId,
    key: hmac::Key,
}

/// Returns what stands for a set of addresses. A lease is handed over for all of them or for none.
pub(crate) fn id_of(mut addresses: Vec<IpAddr>) -> GroupId {
    addresses.sort_unstable();
    let texts: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
    group_id(&texts.join(" "))
}

impl Codec {
    pub(super) fn new(addresses: GroupId, secret: &[u8]) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        Self { addresses, key }
    }

    pub(super) fn write(&self, datagram: &Datagram) -> Vec<u8> {
        let lock_delay =
            u32::try_from(datagram.lock_delay.as_micros().div_ceil(1000)).unwrap_or(u32::MAX);
        let mut bytes = HEAD.to_vec();
        bytes.push(datagram.kind as u8);
        bytes.extend(self.addresses.0.to_be_bytes());
        bytes.extend(datagram.number.to_be_bytes());
        bytes.extend(lock_delay.to_be_bytes());
        let signature = hmac::sign(&self.key, &bytes);
        bytes.extend(signature.as_ref());
        bytes
    }

    pub(super) fn read(&self, bytes: &[u8]) -> Option<Datagram> {
        let (signed, signature) = bytes.split_at_checked(SIGNED)?;
        let (kind, rest) = signed.strip_prefix(&HEAD)?.split_first()?;
        let (number, lock_delay) = rest
            .strip_prefix(&self.addresses.0.to_be_bytes())?
            .split_first_chunk()?;
        hmac::verify(&self.key, signed, signature).ok()?;
        let kinds = [Kind::Hello, Kind::Question, Kind::Yours, Kind::Notice];
        let lock_delay = u32::from_be_bytes(lock_delay.try_into().ok()?);
        Some(Datagram {
            kind: kinds.into_iter().find(|it| *it as u8 == *kind)?,
            number: u128::from_be_bytes(*number),
            lock_delay: Duration::from_millis(lock_delay.into()).min(MAX_LOCK_DELAY),
        })
    }

    /// Returns what the lists of clients are signed with that answer a hello with this number.
    pub(super) fn secret_for(&self, number: u128) -> Secret {
        let tag = hmac::sign(&self.key, &number.to_be_bytes());
        Secret(tag.as_ref().try_into().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUESTION: Datagram = Datagram {
        kind: Kind::Question,
        number: 7,
        lock_delay: Duration::from_secs(4),
    };

    fn codec(addresses: &[&str], secret: &str) -> Codec {
        Codec::new(
            id_of(addresses.iter().map(|it| it.parse().unwrap()).collect()),
            secret.as_bytes(),
        )
    }

    #[test]
    fn a_datagram_counts_only_for_the_same_addresses_and_secret() {
        let bytes = codec(&["192.0.2.1", "2001:db8::1"], "s").write(&QUESTION);
        assert_eq!(
            codec(&["2001:db8::1", "192.0.2.1"], "s").read(&bytes),
            Some(QUESTION)
        );
        assert_eq!(codec(&["192.0.2.1"], "s").read(&bytes), None);
        assert_eq!(codec(&["192.0.2.1", "2001:db8::1"], "").read(&bytes), None);
    }

    #[test]
    fn every_changed_bit_and_length_is_refused() {
        let codec = codec(&["192.0.2.1"], "");
        let bytes = codec.write(&QUESTION);
        assert_eq!(bytes.len(), 66);
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(codec.read(&changed), None);
            assert_eq!(codec.read(&bytes[..bit / 8]), None);
        }
        assert_eq!(codec.read(&[&bytes[..], &[0]].concat()), None);
    }
}
