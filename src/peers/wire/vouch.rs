//! Pure: the wire format of a vouch, the heartbeat reply by which a host promises not to take the
//! lock.
//!
//! ```text
//!  0  magic "vipe"             22  how reliably this host replies (`VoterKind`)
//!  4  version                  23  the request ID from the heartbeat
//!  5  kind                     31  the groups that the host vouches for, 8 bytes each
//!  6  id of the secret         ..  HMAC-SHA256 of all before
//! ```
//!
//! Other datagrams are signed with their receiver's secret. This one is signed with its *sender's*
//! secret, which the leader knows because it signed the heartbeat with it. So a host can vouch even
//! right after a restart, before it knows the leader's secret.

use vip_core::election::peer::GroupId;
use vip_core::election::voters::VoterKind;

use super::{ID, Key, MAGIC, SIGNATURE, SecretId, Signed, VERSION, hmac, take};

/// The maximum number of groups in one datagram, which keeps it small enough to avoid
/// fragmentation.
pub const MAX_GROUPS: usize = 128;

const KIND: u8 = 6;
const HEAD: usize = MAGIC.len() + 2 + ID + 1 + 8;
const GROUP: usize = 8;

/// A reply to a leader's heartbeat, in which the sender promises not to take the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vouch {
    /// The request ID, echoed from the leader's heartbeat.
    pub request_id: u64,
    /// How reliably the leader can expect this host to reply.
    pub voter: VoterKind,
    /// The groups that the promise applies to, at most [`MAX_GROUPS`].
    pub groups: Vec<GroupId>,
}

impl Vouch {
    /// Encodes this reply, and signs it with the sender's secret.
    pub fn sign(&self, key: &Key) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEAD + GROUP * self.groups.len() + SIGNATURE);
        bytes.extend(MAGIC);
        bytes.extend([VERSION, KIND]);
        bytes.extend(key.id.0);
        bytes.push(match self.voter {
            VoterKind::Sparse => 0,
            VoterKind::RunsStoreLeader => 1,
            VoterKind::Prompt => 2,
        });
        bytes.extend(self.request_id.to_be_bytes());
        for group in self.groups.iter().take(MAX_GROUPS) {
            bytes.extend(group.0.to_be_bytes());
        }
        let signature = hmac::sign(&key.hmac, &bytes);
        bytes.extend(signature.as_ref());
        bytes
    }
}

/// Bytes with the header of a heartbeat reply, whose signature is not verified yet.
#[derive(Clone, Copy, Debug)]
pub struct Unverified<'a>(Signed<'a>);

impl<'a> Unverified<'a> {
    /// Checks length, magic, version and kind.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let signed = Signed::parse(bytes)?;
        let groups = signed.body.len().checked_sub(HEAD)?;
        let fits = groups % GROUP == 0 && groups <= GROUP * MAX_GROUPS;
        (signed.kind == KIND && fits).then_some(Self(signed))
    }

    /// Returns the id of the sender's secret, as stated in the datagram.
    pub const fn by(&self) -> SecretId {
        self.0.id
    }

    /// Verifies the signature with `key`, and decodes the reply.
    pub fn open(&self, key: &Key) -> Option<Vouch> {
        let mut rest = self.0.open(key)?;
        let voter = match take(&mut rest)? {
            [1] => VoterKind::RunsStoreLeader,
            [2] => VoterKind::Prompt,
            // The value 0 means that the sender replies to only some heartbeats. Assume the same
            // for values that a later version may add.
            [_] => VoterKind::Sparse,
        };
        let request_id = u64::from_be_bytes(take(&mut rest)?);
        let mut groups = Vec::with_capacity(rest.len() / GROUP);
        while let Some(group) = take(&mut rest) {
            groups.push(GroupId(u64::from_be_bytes(group)));
        }
        Some(Vouch {
            request_id,
            voter,
            groups,
        })
    }
}

#[cfg(test)]
mod tests {
    use vip_core::election::candidate::Secret;

    use super::*;

    #[test]
    fn lease_promise_datagram_is_rejected_if_modified_or_signed_with_other_secret() {
        let (ours, theirs) = (Key::new(&Secret([1; 32])), Key::new(&Secret([2; 32])));
        let kinds = [
            VoterKind::Sparse,
            VoterKind::RunsStoreLeader,
            VoterKind::Prompt,
        ];
        for (groups, voter) in [0, 1, MAX_GROUPS].into_iter().zip(kinds) {
            let vouch_reply = Vouch {
                request_id: 0x0102_0304_0506_0708,
                voter,
                groups: (0..groups as u64).map(GroupId).collect(),
            };
            let bytes = vouch_reply.sign(&ours);
            assert!(bytes.len() <= 1200, "{}", bytes.len());
            let sealed = Unverified::parse(&bytes).unwrap();
            assert_eq!(sealed.by(), ours.id());
            assert_eq!(sealed.open(&ours), Some(vouch_reply));
            assert_eq!(sealed.open(&theirs), None);
            for index in 0..bytes.len() {
                let mut changed = bytes.clone();
                changed[index] ^= 1;
                let opened = Unverified::parse(&changed).and_then(|sealed| sealed.open(&ours));
                // The signature covers every byte, including the secret's ID.
                assert!(opened.is_none(), "byte {index}");
            }
            assert!(Unverified::parse(&bytes[..bytes.len() - 1]).is_none());
        }
    }
}
