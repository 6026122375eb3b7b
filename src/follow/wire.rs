//! Pure: the format of the datagrams between Patroni-mode daemons (followers). A daemon in election
//! mode on the same port ignores them.
//!
//! ```text
//!  0  magic "vipf"     14  a random number
//!  4  version          30  the sender's lock-delay, in milliseconds
//!  5  kind             34  HMAC-SHA256 of all before (RFC 2104)
//!  6  VIP set ID       66  end
//! ```
//!
//! A heartbeat has version 2, which earlier followers ignore. Its times are in milliseconds:
//!
//! ```text
//!  0  magic "vipf"     14  stamp           54  short for
//!  4  version          30  echo            58  HMAC-SHA256 of all before
//!  5  flags            46  idle for        90  end
//!  6  VIP set ID       50  promise
//! ```
//!
//! Numbers are in network byte order. Without `peer-secret-file`, the key of the signature is empty.

use std::net::IpAddr;
use std::time::Duration;

use ring::hmac;
use vip_core::election::candidate::Secret;
use vip_core::election::lease::MAX_LOCK_DELAY;
use vip_core::election::peer::GroupId;
use vip_core::follow::heartbeat::{Claim, Heartbeat};

use crate::peers::wire::group_id;

const HEAD: [u8; 5] = *b"vipf\x01";
const HEARTBEAT: [u8; 5] = *b"vipf\x02";
const SIGNATURE: usize = 32;

/// The flags of a heartbeat.
const REPLY: u8 = 1;
const LEADS: u8 = 2;
const IDLE: u8 = 4;
const LEASE: u8 = 8;

/// The type of a datagram between Patroni-mode daemons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The sender is running, and requests the VIP holder's list of client connections.
    Hello = 1,
    /// Asks the other daemons to give up their lease on the VIP. A daemon sends this when Patroni's
    /// state says that the VIP now belongs on its host.
    Question = 2,
    /// The sender has given up its right to the VIP, in response to the handover request
    /// (`Question`) that had the same number.
    Yours = 3,
    /// The sender has removed the VIP.
    Notice = 4,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Datagram {
    pub(super) kind: Kind,
    pub(super) number: u128,
    pub(super) lock_delay: Duration,
}

/// Encodes, signs and decodes the datagrams for one set of VIPs.
pub(super) struct Codec {
    addresses: GroupId,
    key: hmac::Key,
}

/// Returns the ID of a set of VIPs, regardless of their order. The VIPs are always handed over
/// together.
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
        self.seal(
            HEAD,
            datagram.kind as u8,
            [&datagram.number.to_be_bytes(), &lock_delay.to_be_bytes()],
        )
    }

    pub(super) fn read(&self, bytes: &[u8]) -> Option<Datagram> {
        let (kind, body) = self.open(HEAD, bytes)?;
        let (number, lock_delay) = body.split_first_chunk()?;
        let kinds = [Kind::Hello, Kind::Question, Kind::Yours, Kind::Notice];
        let lock_delay = u32::from_be_bytes(lock_delay.try_into().ok()?);
        Some(Datagram {
            kind: kinds.into_iter().find(|known| *known as u8 == kind)?,
            number: u128::from_be_bytes(*number),
            lock_delay: Duration::from_millis(lock_delay.into()).min(MAX_LOCK_DELAY),
        })
    }

    pub(super) fn write_heartbeat(&self, beat: &Heartbeat) -> Vec<u8> {
        let (claim, idle_for) = match beat.claim {
            Claim::Idle(time) => (IDLE, time),
            Claim::Pending => (0, Duration::ZERO),
            Claim::Lease => (LEASE, Duration::ZERO),
        };
        let flags = claim + REPLY * u8::from(beat.is_reply) + LEADS * u8::from(beat.leads);
        let stamps = [beat.stamp, beat.echo].map(u128::to_be_bytes);
        let times = [idle_for, beat.promise, beat.short_for];
        let times = times.map(|time| {
            u32::try_from(time.as_millis())
                .unwrap_or(u32::MAX)
                .to_be_bytes()
        });
        self.seal(
            HEARTBEAT,
            flags,
            [stamps.as_flattened(), times.as_flattened()],
        )
    }

    pub(super) fn read_heartbeat(&self, bytes: &[u8]) -> Option<Heartbeat> {
        let (flags, body) = self.open(HEARTBEAT, bytes)?;
        let (&[stamp, echo], times) = body.as_chunks() else {
            return None;
        };
        let (&[idle_for, promise, short_for], []) = times.as_chunks() else {
            return None;
        };
        let time = |bytes| Duration::from_millis(u32::from_be_bytes(bytes).into());
        Some(Heartbeat {
            stamp: u128::from_be_bytes(stamp),
            echo: u128::from_be_bytes(echo),
            is_reply: flags & REPLY != 0,
            leads: flags & LEADS != 0,
            claim: match flags & (IDLE | LEASE) {
                IDLE => Claim::Idle(time(idle_for)),
                LEASE => Claim::Lease,
                _ => Claim::Pending,
            },
            promise: time(promise),
            short_for: time(short_for),
        })
    }

    fn seal(&self, head: [u8; 5], kind: u8, [first, second]: [&[u8]; 2]) -> Vec<u8> {
        let mut bytes = [
            &head[..],
            &[kind],
            &self.addresses.0.to_be_bytes(),
            first,
            second,
        ]
        .concat();
        let signature = hmac::sign(&self.key, &bytes);
        bytes.extend(signature.as_ref());
        bytes
    }

    /// Verifies a datagram's header, VIP set ID and signature. Returns its kind or flags byte, and
    /// its body.
    fn open<'a>(&self, head: [u8; 5], bytes: &'a [u8]) -> Option<(u8, &'a [u8])> {
        let (signed, signature) = bytes.split_last_chunk::<SIGNATURE>()?;
        let (kind, rest) = signed.strip_prefix(&head)?.split_first()?;
        let body = rest.strip_prefix(&self.addresses.0.to_be_bytes())?;
        hmac::verify(&self.key, signed, signature).ok()?;
        Some((*kind, body))
    }

    /// Derives the secret for signing the lists of client connections that are sent to one daemon.
    /// `number` is the random ID from that daemon's hello datagrams.
    pub(super) fn secret_for(&self, number: u128) -> Secret {
        let tag = hmac::sign(&self.key, &number.to_be_bytes());
        Secret(tag.as_ref().try_into().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUERY: Datagram = Datagram {
        kind: Kind::Question,
        number: 7,
        lock_delay: Duration::from_secs(4),
    };

    fn codec(addresses: &[&str], secret: &str) -> Codec {
        Codec::new(
            id_of(
                addresses
                    .iter()
                    .map(|address| address.parse().unwrap())
                    .collect(),
            ),
            secret.as_bytes(),
        )
    }

    #[test]
    fn datagram_is_rejected_for_different_vips_or_secret() {
        let bytes = codec(&["192.0.2.1", "2001:db8::1"], "s").write(&QUERY);
        assert_eq!(
            codec(&["2001:db8::1", "192.0.2.1"], "s").read(&bytes),
            Some(QUERY)
        );
        assert_eq!(codec(&["192.0.2.1"], "s").read(&bytes), None);
        assert_eq!(codec(&["192.0.2.1", "2001:db8::1"], "").read(&bytes), None);
    }

    #[test]
    fn heartbeat_round_trips_and_is_not_mistaken_for_another_message_type() {
        let codec = codec(&["192.0.2.1"], "s");
        for claim in [
            Claim::Idle(Duration::from_millis(7)),
            Claim::Pending,
            Claim::Lease,
        ] {
            let beat = Heartbeat {
                stamp: u128::MAX,
                echo: 2,
                is_reply: claim == Claim::Pending,
                leads: claim == Claim::Lease,
                claim,
                promise: Duration::from_secs(20),
                short_for: Duration::from_secs(48),
            };
            let bytes = codec.write_heartbeat(&beat);
            assert_eq!(
                (bytes.len(), codec.read_heartbeat(&bytes)),
                (90, Some(beat))
            );
            assert_eq!(codec.read(&bytes), None);
            assert!((0..90).all(|length| codec.read_heartbeat(&bytes[..length]).is_none()));
        }
    }

    #[test]
    fn datagram_with_flipped_bit_or_wrong_length_is_rejected() {
        let codec = codec(&["192.0.2.1"], "");
        let bytes = codec.write(&QUERY);
        assert_eq!(bytes.len(), 66);
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(codec.read(&changed), None);
            assert_eq!(codec.read(&bytes[..bit / 8]), None);
        }
        assert_eq!(codec.read(&[&bytes[..], &[0]].concat()), None);
    }

    #[test]
    fn datagrams_of_previous_release_are_read_and_written_byte_for_byte() {
        for samples in [
            include_str!("../../tests/released/3cdee8f6/follower-datagrams.json"),
            include_str!("../../tests/released/0.10.0/follower-datagrams.json"),
        ] {
            let samples: serde_json::Value = samples.parse().unwrap();
            for (name, sample) in samples.as_object().unwrap() {
                assert_released(name, sample);
            }
        }
    }

    fn assert_released(name: &str, sample: &serde_json::Value) {
        use crate::peers::wire::{Key, list};

        let codec = Codec::new(
            id_of(vec![[10, 77, 0, 100].into()]),
            b"a-throw-away-sample-secret",
        );
        let text = |field: &str| sample[field].as_str().unwrap();
        let number = |field: &str| u128::from_str_radix(text(field), 16).unwrap();
        let time = |field: &str| Duration::from_millis(sample[field].as_u64().unwrap());
        let byte = |at: usize| u8::from_str_radix(&text("bytes")[at..at + 2], 16).unwrap();
        let bytes = Vec::from_iter((0..text("bytes").len()).step_by(2).map(byte));
        let encoded = |kind| {
            let means = Datagram {
                kind,
                number: number("number"),
                lock_delay: Duration::from_secs(4),
            };
            assert_eq!(codec.read(&bytes), Some(means));
            assert_eq!(codec.write(&means), bytes, "{name}");
        };
        match name {
            "hello" => encoded(Kind::Hello),
            "question" => encoded(Kind::Question),
            "yours" => encoded(Kind::Yours),
            "notice" => encoded(Kind::Notice),
            "list" => {
                let key = Key::new(&codec.secret_for(number("number")));
                let read = list::Unverified::parse(&bytes).unwrap().open(&key).unwrap();
                let clients = Vec::from_iter(read.connections());
                assert_eq!(clients[0].client.to_string(), "10.77.0.1:40000");
                assert_eq!(
                    list::write(&read.head, &clients).unwrap()[0].sign(&key),
                    bytes
                );
            }
            heartbeat => {
                let means = Heartbeat {
                    stamp: number("stamp"),
                    echo: number("echo"),
                    is_reply: heartbeat.contains("-reply"),
                    leads: heartbeat.contains("-leads"),
                    claim: match heartbeat.rsplit('-').next() {
                        Some("idle") => Claim::Idle(time("idle_ms")),
                        Some("lease") => Claim::Lease,
                        _ => Claim::Pending,
                    },
                    promise: time("promise_ms"),
                    short_for: time("short_ms"),
                };
                assert_eq!(codec.write_heartbeat(&means), bytes, "{name}");
                assert_eq!(codec.read_heartbeat(&bytes), Some(means));
            }
        }
    }
}
