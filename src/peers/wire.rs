//! Pure: the wire format of the datagrams between hosts. All have the same length, except a
//! connection [`list`] and a [heartbeat reply](vouch). All are signed, except an [`inquiry`] (kinds
//! 9 and 10).
//!
//! ```text
//!  0  magic "vipe"             54  sequence
//!  4  version                  62  request ID, group ID, or 0
//!  5  kind                     70  milliseconds, rounded up, or 0
//!  6  id of the secret         74  HMAC-SHA256 of all before (RFC 2104)
//! 22  sender's session        106  end
//! 38  leader's session
//! ```
//!
//! Numbers are in network byte order. Invalid datagrams are rejected as cheaply as possible.
//! [`Unverified::parse`] checks length, magic, version and kind. Then the caller looks up the
//! [`Key`] by the secret's ID. The signature is verified last, and nothing is allocated before
//! that.

pub mod inquiry;
pub mod list;
pub(crate) mod uuid;
pub mod vouch;

use std::fmt;
use std::time::Duration;

use ring::{digest, hmac};
use vip_core::election::candidate::Secret;
use vip_core::election::peer::{Datagram, GroupId, Message};
use vip_core::election::session::SessionId;

/// The length in bytes of every datagram, except connection lists, heartbeat replies and inquiries.
pub const LENGTH: usize = SIGNED + SIGNATURE;

const MAGIC: [u8; 4] = *b"vipe";
const VERSION: u8 = 1;

const HEARTBEAT: u8 = 1;
const LEADER_QUERY: u8 = 2;
const LEADER_HEARD: u8 = 3;
const HANDED_OVER: u8 = 4;
// Kinds 5 and 6 are defined in `list.rs` and `vouch.rs`.
const PROBE_REPORT: u8 = 7;
const STEPPING_DOWN: u8 = 8;
// Kinds 9 and 10 are defined in `inquiry.rs`.
const VIP_LOST: u8 = 11;

const ID: usize = 16;
const SIGNED: usize = MAGIC.len() + 2 + ID + 2 * uuid::LENGTH + 8 + 8 + 4;
const SIGNATURE: usize = 32;

/// The fixed text whose HMAC, truncated, is a secret's public ID. No datagram starts with this
/// text, so the ID reveals nothing about any datagram's signature.
const ID_LABEL: &[u8] = b"id of a secret";

/// Identifies the secret that a datagram is signed with, without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretId([u8; ID]);

/// Returns the id of the group that has this trigger key.
pub fn group_id(trigger_key: &str) -> GroupId {
    let digest = digest::digest(&digest::SHA256, trigger_key.as_bytes());
    let mut id = [0; 8];
    for (to, from) in id.iter_mut().zip(digest.as_ref()) {
        *to = *from;
    }
    GroupId(u64::from_be_bytes(id))
}

/// An HMAC key for signing and verifying datagrams, made from one host's secret. A datagram is
/// signed with its receiver's key. The exception is a heartbeat reply, which is signed with its
/// sender's key.
#[derive(Clone)]
pub struct Key {
    id: SecretId,
    hmac: hmac::Key,
}

impl Key {
    /// Prepares a secret for use.
    pub fn new(secret: &Secret) -> Self {
        let hmac = hmac::Key::new(hmac::HMAC_SHA256, &secret.0);
        let mut id = [0; ID];
        for (to, from) in id.iter_mut().zip(hmac::sign(&hmac, ID_LABEL).as_ref()) {
            *to = *from;
        }
        Self {
            id: SecretId(id),
            hmac,
        }
    }

    /// Returns the secret's id.
    pub const fn id(&self) -> SecretId {
        self.id
    }

    /// Serializes `datagram` and signs it with this key, which must be the recipient's. Returns
    /// `None` if a session ID in it is not a lowercase UUID.
    pub fn sign(&self, datagram: &Datagram) -> Option<[u8; LENGTH]> {
        let (kind, number, time) = match datagram.message {
            Message::Heartbeat {
                heartbeat_timeout,
                vouch_request,
            } => (HEARTBEAT, vouch_request, heartbeat_timeout),
            Message::LeaderQuery => (LEADER_QUERY, 0, Duration::ZERO),
            Message::LeaderHeard { query, ago } => (LEADER_HEARD, query, ago),
            Message::HandedOver { group } => (HANDED_OVER, group.0, Duration::ZERO),
            Message::SteppingDown { group } => (STEPPING_DOWN, group.0, Duration::ZERO),
            Message::ProbeReport { group, silence } => (PROBE_REPORT, group.0, silence),
            Message::VipLost { group } => (VIP_LOST, group.0, Duration::ZERO),
        };
        let mut bytes = [0; LENGTH];
        let mut rest = &mut bytes[..];
        put(&mut rest, &MAGIC);
        put(&mut rest, &[VERSION, kind]);
        put(&mut rest, &self.id.0);
        put(&mut rest, &uuid::parse(datagram.from.as_str())?);
        put(&mut rest, &uuid::parse(datagram.leader.as_str())?);
        put(&mut rest, &datagram.sequence.to_be_bytes());
        put(&mut rest, &number.to_be_bytes());
        put(&mut rest, &milliseconds(time).to_be_bytes());
        let (signed, signature) = bytes.split_at_mut(SIGNED);
        signature.copy_from_slice(hmac::sign(&self.hmac, signed).as_ref());
        Some(bytes)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// Bytes that look like a datagram. The sender is not verified yet.
#[derive(Clone, Copy, Debug)]
pub struct Unverified<'a>(Signed<'a>);

impl<'a> Unverified<'a> {
    /// Checks length, magic, version and kind.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let signed = Signed::parse(bytes).filter(|_| bytes.len() == LENGTH)?;
        matches!(
            signed.kind,
            HEARTBEAT..=HANDED_OVER | PROBE_REPORT | STEPPING_DOWN | VIP_LOST
        )
        .then_some(Self(signed))
    }

    /// Returns the ID of the secret with which this datagram claims to be signed. The receiver uses
    /// it to look up the key for verifying the signature.
    pub const fn to(&self) -> SecretId {
        self.0.id
    }

    /// Returns the datagram if it was signed with the secret of this key, and has not been changed
    /// since.
    pub fn open(&self, key: &Key) -> Option<Datagram> {
        let mut rest = self.0.open(key)?;
        let mut session = || Some(SessionId::new(uuid::format(take(&mut rest)?)));
        let (from, leader) = (session()?, session()?);
        let sequence = u64::from_be_bytes(take(&mut rest)?);
        let number = u64::from_be_bytes(take(&mut rest)?);
        let time = Duration::from_millis(u32::from_be_bytes(take(&mut rest)?).into());
        let message = match self.0.kind {
            HEARTBEAT => Message::Heartbeat {
                heartbeat_timeout: time,
                vouch_request: number,
            },
            LEADER_QUERY => Message::LeaderQuery,
            LEADER_HEARD => Message::LeaderHeard {
                query: number,
                ago: time,
            },
            HANDED_OVER => Message::HandedOver {
                group: GroupId(number),
            },
            STEPPING_DOWN => Message::SteppingDown {
                group: GroupId(number),
            },
            PROBE_REPORT => Message::ProbeReport {
                group: GroupId(number),
                silence: time,
            },
            VIP_LOST => Message::VipLost {
                group: GroupId(number),
            },
            _ => return None,
        };
        Some(Datagram {
            from,
            leader,
            sequence,
            message,
        })
    }
}

/// The parts that all signed datagrams have.
#[derive(Clone, Copy, Debug)]
struct Signed<'a> {
    kind: u8,
    id: SecretId,
    /// Everything before the signature.
    body: &'a [u8],
    signature: &'a [u8; SIGNATURE],
}

impl<'a> Signed<'a> {
    /// Returns `None` if the datagram is too short, or has another magic or version.
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (body, signature) = bytes.split_last_chunk()?;
        let mut rest = body;
        let is_known = take(&mut rest)? == MAGIC && take(&mut rest)? == [VERSION];
        let ([kind], id) = (take(&mut rest)?, SecretId(take(&mut rest)?));
        is_known.then_some(Self {
            kind,
            id,
            body,
            signature,
        })
    }

    /// Verifies the signature, and returns what follows the ID of the secret.
    fn open(&self, key: &Key) -> Option<&'a [u8]> {
        // The comparison runs in constant time.
        hmac::verify(&key.hmac, self.body, self.signature).ok()?;
        self.body.get(MAGIC.len() + 2 + ID..)
    }
}

/// Converts to milliseconds, saturating at about 49 days. It rounds up, because a heartbeat timeout
/// must never be shortened.
fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

fn put<const N: usize>(rest: &mut &mut [u8], bytes: &[u8; N]) {
    if let Some((to, after)) = std::mem::take(rest).split_first_chunk_mut() {
        *to = *bytes;
        *rest = after;
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*taken)
}

#[cfg(test)]
mod tests;
