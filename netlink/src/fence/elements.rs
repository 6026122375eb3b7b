//! Pure: builds the messages that query, add and remove a VIP in the fence's nftables sets.

use std::net::IpAddr;
use std::time::Duration;

use netlink_packet_core::NLM_F_CREATE;

use super::attribute as at;
use super::message::{Attribute, Message, values};
use super::rules::{HELD, LIVE, Table};

/// Identifies a VIP's elements in the two nftables sets of one table: `held` (VIPs that the fence
/// controls) and `live` (those with a valid lease). A VIP that is only in `held` has its packets
/// dropped.
#[derive(Clone, Copy)]
pub(super) struct Elements {
    address: IpAddr,
    family: i32,
    sets: [&'static str; 2],
}

impl Elements {
    /// Returns the VIP's elements in each table that applies to its family. The `ip` or `ip6`
    /// table, which decides whether clients are served, comes first.
    pub(super) fn of(address: IpAddr) -> impl Iterator<Item = Self> + Clone {
        Table::of(address).iter().map(move |table| Self {
            address,
            family: table.family(),
            sets: [HELD, LIVE],
        })
    }

    /// Returns the VIP's elements in the `netdev` table that versions before 0.4 used. That table
    /// survives an upgrade without a reboot, and keeps dropping the VIP's packets if the old daemon
    /// was killed while it led.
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

    pub(super) fn anywhere(address: IpAddr) -> impl Iterator<Item = Self> + Clone {
        Self::of(address).chain([Self::earlier(address)])
    }

    /// Returns the requests that read the VIP's element from the sets `held` and `live`. A request
    /// fails with `ENOENT` if the element is absent.
    pub(super) fn get_requests(self) -> [Message; 2] {
        self.sets
            .map(|set| self.message(libc::NFT_MSG_GETSETELEM, set, None))
    }

    /// Returns the messages that add the VIP permanently to the nftables set `held`, which lists
    /// the VIPs that our rules control. The element has no timeout, and renewing the VIP's lease
    /// does not give it one. So it stays until it is deleted.
    pub(super) fn pin(self) -> Vec<Message> {
        let never = Attribute::long(at::SET_ELEM_TIMEOUT, 0);
        let pinned = self.message(libc::NFT_MSG_NEWSETELEM, self.sets[0], Some(never));
        [self.delete(self.sets[0]), vec![pinned]].concat()
    }

    /// Returns the messages that make the fence drop the VIP's packets. They add the VIP
    /// permanently to `held` (the VIPs that the fence controls), and delete it from `live` (those
    /// with a valid lease).
    pub(super) fn mute(self) -> Vec<Message> {
        [self.pin(), self.delete(self.sets[1])].concat()
    }

    pub(super) fn remove(self) -> Vec<Message> {
        self.sets.map(|set| self.delete(set)).concat()
    }

    /// Returns the messages that delete the VIP from `set`. Deleting a missing element fails, so
    /// the element is added first in the same atomic batch.
    fn delete(self, set: &str) -> Vec<Message> {
        let kinds = [libc::NFT_MSG_NEWSETELEM, libc::NFT_MSG_DELSETELEM];
        kinds.map(|kind| self.message(kind, set, None)).into()
    }

    fn message(self, kind: i32, set: &str, timeout: Option<Attribute>) -> Message {
        let key = match self.address {
            IpAddr::V4(address) => Attribute::bytes(at::DATA_VALUE, &address.octets()),
            IpAddr::V6(address) => Attribute::bytes(at::DATA_VALUE, &address.octets()),
        };
        let key = Attribute::nested(at::SET_ELEM_KEY, vec![key]);
        let element = Attribute::nested(at::LIST_ELEM, [key].into_iter().chain(timeout).collect());
        let mut message = about_set(self.family, kind, set);
        let elements = Attribute::nested(at::SET_ELEM_LIST_ELEMENTS, vec![element]);
        message.attributes.push(elements);
        message
    }
}

/// Returns the request that dumps the set `held`.
pub(super) fn listing(table: Table) -> Message {
    about_set(table.family(), libc::NFT_MSG_GETSETELEM, HELD)
}

/// Extracts the IP addresses from one message of a set dump.
pub(super) fn listed(shown: &[u8]) -> impl Iterator<Item = IpAddr> {
    values(shown, at::SET_ELEM_LIST_ELEMENTS)
        .flat_map(|elements| values(elements, at::LIST_ELEM))
        .flat_map(|element| values(element, at::SET_ELEM_KEY))
        .flat_map(|key| values(key, at::DATA_VALUE))
        .filter_map(|key| {
            let ipv4 = <[u8; 4]>::try_from(key).map(IpAddr::from);
            ipv4.or_else(|_| <[u8; 16]>::try_from(key).map(IpAddr::from))
                .ok()
        })
}

fn about_set(family: i32, kind: i32, set: &str) -> Message {
    let creates = kind == libc::NFT_MSG_NEWSETELEM;
    let flags = if creates { NLM_F_CREATE } else { 0 };
    let name = Attribute::text(at::SET_ELEM_LIST_SET, set);
    Message::new(family, kind, flags, vec![name])
}

/// Returns the time until the set element in a response expires; `None` if it has no timeout.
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
