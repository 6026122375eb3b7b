//! Pure: the messages that put addresses into the fence, and take them out.

use std::net::IpAddr;
use std::time::Duration;

use netlink_packet_core::NLM_F_CREATE;

use super::attribute as at;
use super::chain::TABLE;
use super::message::{Attribute, Message};
use super::rules::SETS;
use super::steps;

/// How many elements go into one message. The length of an attribute has 16 bits.
const ELEMENTS: usize = 500;

/// The timeout of every element, which first expires sooner. A renewal makes it expire later and leaves
/// the timeout as it is. An element that expires after more than its timeout is refused by the kernel,
/// and with it all rules of a file into which somebody has saved a listing.
const LONGEST: Duration = Duration::from_secs(6);

/// Returns the messages that fence these addresses, each with what is left of its lease. Who has
/// nothing left is held, and mute.
pub(super) fn put(addresses: &[(IpAddr, Duration)]) -> Vec<Message> {
    let held = addresses
        .iter()
        .map(|&(address, left)| (address, Some(steps::held_for(left))));
    let live = addresses.iter().map(|&(address, left)| {
        // No timeout at all would be one without end.
        let lasts = steps::within(left).is_some();
        (address, lasts.then_some(left))
    });
    change(&held.collect::<Vec<_>>(), &live.collect::<Vec<_>>())
}

/// Returns the messages that take an address out.
pub(super) fn remove(address: IpAddr) -> Vec<Message> {
    change(&[(address, None)], &[(address, None)])
}

/// Returns the request for an address that is held. There is an answer only if it is.
pub(super) fn ask(address: IpAddr) -> Message {
    let [held, _] = SETS[usize::from(address.is_ipv6())];
    message(libc::NFT_MSG_GETSETELEM, held, &[(address, None)])
}

/// Does the same for an address whose lease lasts.
pub(super) fn ask_live(address: IpAddr) -> Message {
    let [_, live] = SETS[usize::from(address.is_ipv6())];
    message(libc::NFT_MSG_GETSETELEM, live, &[(address, None)])
}

/// An address, and how long it stays in the set; `None` if it does not.
type Element = (IpAddr, Option<Duration>);

fn change(held: &[Element], live: &[Element]) -> Vec<Message> {
    let mut messages = Vec::new();
    for (is_ipv4, [held_set, live_set]) in [(true, SETS[0]), (false, SETS[1])] {
        for (set, elements) in [(held_set, held), (live_set, live)] {
            let of_family: Vec<_> = elements
                .iter()
                .copied()
                .filter(|(address, _)| address.is_ipv4() == is_ipv4)
                .collect();
            for some in of_family.chunks(ELEMENTS) {
                messages.extend(replace(set, some));
            }
        }
    }
    messages
}

/// An add leaves an element as it is if it is there, and a removal fails if it is not. So each one
/// is added, removed, and added with its timeout, all of which becomes visible at once.
fn replace(set: &str, elements: &[Element]) -> impl Iterator<Item = Message> + use<> {
    let bare: Vec<_> = elements
        .iter()
        .map(|&(address, _)| (address, None))
        .collect();
    let lasting: Vec<_> = elements
        .iter()
        .copied()
        .filter(|(_, timeout)| timeout.is_some())
        .collect();
    let add = message(libc::NFT_MSG_NEWSETELEM, set, &bare);
    let remove = message(libc::NFT_MSG_DELSETELEM, set, &bare);
    let put = (!lasting.is_empty()).then(|| message(libc::NFT_MSG_NEWSETELEM, set, &lasting));
    [add, remove].into_iter().chain(put)
}

fn message(kind: i32, set: &str, elements: &[Element]) -> Message {
    let elements = elements.iter().map(|&(address, left)| {
        let key = match address {
            IpAddr::V4(address) => Attribute::bytes(at::DATA_VALUE, &address.octets()),
            IpAddr::V6(address) => Attribute::bytes(at::DATA_VALUE, &address.octets()),
        };
        let milliseconds =
            |kind, duration: Duration| Attribute::long(kind, duration.as_millis() as u64);
        let times = left.into_iter().flat_map(|left| {
            [
                milliseconds(at::SET_ELEM_TIMEOUT, left.max(LONGEST)),
                milliseconds(at::SET_ELEM_EXPIRATION, left),
            ]
        });
        let key = Attribute::nested(at::SET_ELEM_KEY, vec![key]);
        Attribute::nested(at::LIST_ELEM, [key].into_iter().chain(times).collect())
    });
    Message {
        kind,
        flags: if kind == libc::NFT_MSG_NEWSETELEM {
            NLM_F_CREATE
        } else {
            0
        },
        attributes: vec![
            Attribute::text(at::SET_ELEM_LIST_TABLE, TABLE),
            Attribute::text(at::SET_ELEM_LIST_SET, set),
            Attribute::nested(at::SET_ELEM_LIST_ELEMENTS, elements.collect()),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kinds(messages: &[Message]) -> Vec<i32> {
        messages.iter().map(|message| message.kind).collect()
    }

    #[test]
    fn an_address_without_time_left_is_held_and_not_live() {
        const ADD: i32 = libc::NFT_MSG_NEWSETELEM;
        const REMOVE: i32 = libc::NFT_MSG_DELSETELEM;
        let address = "192.0.2.9".parse().unwrap();
        let put = |milliseconds| put(&[(address, Duration::from_millis(milliseconds))]);
        assert_eq!(kinds(&put(100)), [ADD, REMOVE, ADD, ADD, REMOVE, ADD]);
        // An element with the timeout 0 would stay for ever.
        assert_eq!(kinds(&put(0)), [ADD, REMOVE, ADD, ADD, REMOVE]);
        assert_eq!(kinds(&put(19)), [ADD, REMOVE, ADD, ADD, REMOVE]);
        assert_eq!(kinds(&remove(address)), [ADD, REMOVE, ADD, REMOVE]);
    }

    #[test]
    fn no_renewal_lasts_longer_than_the_timeout() {
        let longest = steps::STEPS
            .map(Duration::from_millis)
            .into_iter()
            .max()
            .unwrap();
        assert!(steps::held_for(longest) <= LONGEST);
    }

    #[test]
    fn many_addresses_fit_their_messages() {
        let left = Duration::from_secs(1);
        let many: Vec<_> = (0..2000_u32)
            .map(|n| (IpAddr::from((u128::from(n) | 1 << 125).to_be_bytes()), left))
            .collect();
        let messages = put(&many);
        assert_eq!(messages.len(), 2 * 3 * 2000 / ELEMENTS);
        for message in messages {
            let mut bytes = Vec::new();
            message.encode(1, 0, &mut bytes);
            assert!(bytes.len() < 1 << 16, "{}", bytes.len());
        }
    }
}
