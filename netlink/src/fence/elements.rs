//! Pure: the messages that ask for an address in the fence, and take it out.

use std::net::IpAddr;
use std::time::Duration;

use netlink_packet_core::NLM_F_CREATE;

use super::attribute as at;
use super::chain::TABLE;
use super::message::{Attribute, Message, values};
use super::rules::{HELD, LIVE, Table};

/// An address in the two sets of one table.
#[derive(Clone, Copy)]
pub(super) struct Elements {
    address: IpAddr,
    family: i32,
    sets: [&'static str; 2],
}

impl Elements {
    /// Returns those in each table that has the address, first in the one that decides whether it is served.
    pub(super) fn of(address: IpAddr) -> impl Iterator<Item = Self> {
        Table::of(address).iter().map(move |table| Self {
            address,
            family: table.family(),
            sets: [HELD, LIVE],
        })
    }

    /// Returns those in the table of earlier versions, which mutes an address whose process was replaced.
    pub(super) const fn earlier(address: IpAddr) -> Self {
        let sets = if address.is_ipv4() {
            ["held4", "live4"]
        } else {
            ["held6", "live6"]
        };
        Self {
            address,
            family: libc::NFPROTO_NETDEV,
            sets,
        }
    }

    /// Returns the requests for the element of `held` and of `live`. There is an answer only if it is there.
    pub(super) fn ask(self) -> [Message; 2] {
        self.sets
            .map(|set| self.message(libc::NFT_MSG_GETSETELEM, set))
    }

    /// Returns the messages after which the address is held, and not live. A removal fails if the element is not there, so it is
    /// added first; all of a batch becomes visible at once.
    pub(super) fn mute(self) -> Vec<Message> {
        let added = self
            .sets
            .map(|set| self.message(libc::NFT_MSG_NEWSETELEM, set));
        [
            &added[..],
            &[self.message(libc::NFT_MSG_DELSETELEM, self.sets[1])],
        ]
        .concat()
    }

    pub(super) fn remove(self) -> Vec<Message> {
        [
            self.mute(),
            vec![self.message(libc::NFT_MSG_DELSETELEM, self.sets[0])],
        ]
        .concat()
    }

    fn message(self, kind: i32, set: &str) -> Message {
        let key = match self.address {
            IpAddr::V4(address) => Attribute::bytes(at::DATA_VALUE, &address.octets()),
            IpAddr::V6(address) => Attribute::bytes(at::DATA_VALUE, &address.octets()),
        };
        let element = Attribute::nested(
            at::LIST_ELEM,
            vec![Attribute::nested(at::SET_ELEM_KEY, vec![key])],
        );
        Message {
            family: self.family,
            kind,
            flags: if kind == libc::NFT_MSG_NEWSETELEM {
                NLM_F_CREATE
            } else {
                0
            },
            attributes: vec![
                Attribute::text(at::SET_ELEM_LIST_TABLE, TABLE),
                Attribute::text(at::SET_ELEM_LIST_SET, set),
                Attribute::nested(at::SET_ELEM_LIST_ELEMENTS, vec![element]),
            ],
        }
    }
}

/// Returns in how long the element of an answer expires; `None` if it never does.
pub(super) fn expiry(shown: &[u8]) -> Option<Duration> {
    let path = [
        at::SET_ELEM_LIST_ELEMENTS,
        at::LIST_ELEM,
        at::SET_ELEM_EXPIRATION,
    ];
    let value = path
        .into_iter()
        .try_fold(shown, |inside, kind| values(inside, kind).next())?;
    Some(Duration::from_millis(u64::from_be_bytes(
        value.try_into().ok()?,
    )))
}
