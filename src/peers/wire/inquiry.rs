//! Pure: the datagrams by which a CLI command checks whether a group's former leader is still
//! running.
//!
//! ```text
//!  0  magic "vipe"      6  the group
//!  4  version          14  nonce
//!  5  kind             22  end
//! ```
//!
//! They are unsigned, because that leader's secret was deleted from the store with its session. A
//! forged reply only makes the command refuse to proceed. A reply is as long as its request and is
//! never itself answered, so it cannot be used for traffic amplification.

use vip_core::election::peer::GroupId;

use super::{MAGIC, VERSION, put, take};

/// The length of a request and of its reply, in bytes.
pub(crate) const LENGTH: usize = 22;

const REQUEST: u8 = 9;
const RESPONSE: u8 = 10;

/// A request that asks a daemon whether it has led a given group since its process started. The
/// daemon replies if so, and stays silent otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inquiry {
    /// The group that the request is about.
    pub group: GroupId,
    /// A random number, which the answer repeats.
    pub nonce: u64,
}

impl Inquiry {
    /// Parses a request. Returns `None` for anything else, including a reply.
    pub fn parse(mut bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes;
        let is_request = take(rest)? == MAGIC && take(rest)? == [VERSION, REQUEST];
        let group = GroupId(u64::from_be_bytes(take(rest)?));
        let nonce = u64::from_be_bytes(take(rest)?);
        (is_request && rest.is_empty()).then_some(Self { group, nonce })
    }

    /// Encodes the request.
    pub fn encode_request(self) -> [u8; LENGTH] {
        self.write(REQUEST)
    }

    /// Encodes the reply to this request.
    pub fn answer(self) -> [u8; LENGTH] {
        self.write(RESPONSE)
    }

    fn write(self, kind: u8) -> [u8; LENGTH] {
        let mut bytes = [0; LENGTH];
        let mut rest = &mut bytes[..];
        put(&mut rest, &MAGIC);
        put(&mut rest, &[VERSION, kind]);
        put(&mut rest, &self.group.0.to_be_bytes());
        put(&mut rest, &self.nonce.to_be_bytes());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inquiry_datagram_with_wrong_length_is_rejected() {
        let inquiry = Inquiry {
            group: GroupId(1),
            nonce: 2,
        };
        let request = inquiry.encode_request();
        assert_eq!(
            &request,
            b"vipe\x01\x09\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02"
        );
        assert_eq!(Inquiry::parse(&request), Some(inquiry));
        assert_eq!(Inquiry::parse(&inquiry.answer()), None);
        assert_eq!(Inquiry::parse(&request[..LENGTH - 1]), None);
        assert_eq!(Inquiry::parse(&[&request[..], &[0]].concat()), None);
    }
}
