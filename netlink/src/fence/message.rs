//! Pure: encodes and reads the messages of nf_tables (`linux/netfilter/nf_tables.h`).

use netlink_packet_core::{
    NLA_F_NESTED, NLA_HEADER_SIZE, NLM_F_ACK, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR,
    NetlinkBuffer, NlasIterator,
};

use super::attribute::TABLE_NAME;

/// The name of the table of the fence in each family.
pub(super) const TABLE: &str = "vip-elector";

/// The length of `struct nfgenmsg`, which follows the netlink header.
const FAMILY_HEADER: usize = 4;

const NETLINK_HEADER: usize = 16;

/// A netlink attribute, which contains either a value or nested attributes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Attribute {
    kind: u16,
    value: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Value {
    Bytes(Vec<u8>),
    Nested(Vec<Attribute>),
}

impl Attribute {
    pub(super) fn bytes(kind: u16, bytes: &[u8]) -> Self {
        let value = Value::Bytes(bytes.to_vec());
        Self { kind, value }
    }

    pub(super) fn text(kind: u16, text: &str) -> Self {
        Self::bytes(kind, &[text.as_bytes(), &[0]].concat())
    }

    /// All numbers of nf_tables are in network byte order.
    pub(super) fn number(kind: u16, number: u32) -> Self {
        Self::bytes(kind, &number.to_be_bytes())
    }

    pub(super) fn long(kind: u16, number: u64) -> Self {
        Self::bytes(kind, &number.to_be_bytes())
    }

    pub(super) fn nested(kind: u16, inside: Vec<Attribute>) -> Self {
        let value = Value::Nested(inside);
        Self { kind, value }
    }

    fn encode(&self, into: &mut Vec<u8>) {
        let start = into.len();
        let flag = match self.value {
            Value::Bytes(_) => 0,
            Value::Nested(_) => NLA_F_NESTED,
        };
        into.extend([0, 0]);
        into.extend((self.kind | flag).to_ne_bytes());
        match &self.value {
            Value::Bytes(bytes) => into.extend(bytes),
            Value::Nested(inside) => inside.iter().for_each(|each| each.encode(into)),
        }
        // An oversized attribute gets a wrong length here, and the kernel rejects it.
        let length = u16::try_from(into.len() - start).unwrap_or(u16::MAX);
        write_at(into, start, &length.to_ne_bytes());
        align(into);
    }

    /// Returns whether `shown`, a value from the kernel, matches this attribute. The kernel may
    /// report additional nested attributes, and in a different order.
    fn is_shown_as(&self, shown: &[u8]) -> bool {
        match &self.value {
            Value::Bytes(bytes) => bytes == shown,
            Value::Nested(inside) => are_shown(inside, shown),
        }
    }
}

/// Returns whether the netlink attributes that the kernel returned (`shown`) match the expected
/// `attributes`.
///
/// Attribute types that do not occur in `attributes` are ignored. For every other type, the kernel
/// must have returned the same number of attributes, with matching values in the same order.
pub(super) fn are_shown(attributes: &[Attribute], shown: &[u8]) -> bool {
    let is_first = |index: usize, kind| {
        !attributes
            .iter()
            .take(index)
            .any(|earlier| earlier.kind == kind)
    };
    let mut kinds = (0..)
        .zip(attributes)
        .filter(|&(index, attribute)| is_first(index, attribute.kind))
        .map(|(_, attribute)| attribute.kind);
    kinds.all(|kind| {
        let mut found = values(shown, kind);
        let mut expected = attributes.iter().filter(|attribute| attribute.kind == kind);
        let same = expected.all(|attribute| {
            found
                .next()
                .is_some_and(|found| attribute.is_shown_as(found))
        });
        same && found.next().is_none()
    })
}

/// Returns the values of all attributes of one kind.
pub(crate) fn values(attributes: &[u8], kind: u16) -> impl Iterator<Item = &[u8]> {
    NlasIterator::new(attributes)
        .map_while(Result::ok)
        .filter(move |attribute| attribute.kind() == kind)
        .filter_map(|attribute| {
            let end = NLA_HEADER_SIZE + attribute.value_length();
            attribute.into_inner().get(NLA_HEADER_SIZE..end)
        })
}

/// Returns whether any attribute of type `kind` contains the NUL-terminated string `text`.
pub(super) fn is_text(attributes: &[u8], kind: u16, text: &str) -> bool {
    values(attributes, kind).any(|value| value.strip_suffix(&[0]) == Some(text.as_bytes()))
}

/// One request to nf_tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    /// The address family of the table (`NFPROTO_*`).
    pub(super) family: i32,
    /// The message type (`NFT_MSG_*`).
    pub(super) kind: i32,
    pub(super) flags: u16,
    pub(super) attributes: Vec<Attribute>,
}

impl Message {
    /// Returns a message about the fence's table, or about a chain, rule or set in it. In all of
    /// these, the table's name has the same attribute number, and comes first.
    pub(super) fn new(family: i32, kind: i32, flags: u16, more: Vec<Attribute>) -> Self {
        let attributes = [vec![Attribute::text(TABLE_NAME, TABLE)], more].concat();
        Self {
            family,
            kind,
            flags,
            attributes,
        }
    }

    pub(super) fn encode(&self, number: u32, flags: u16, into: &mut Vec<u8>) {
        let kind = (libc::NFNL_SUBSYS_NFTABLES << 8) | self.kind;
        let flags = NLM_F_REQUEST | self.flags | flags;
        encode(
            kind,
            flags,
            number,
            [self.family as u8, 0, 0, 0],
            into,
            |into| {
                self.attributes.iter().for_each(|each| each.encode(into));
            },
        );
    }
}

/// Encodes the messages as an atomic batch. The batch has the sequence number `number`, and its
/// messages have the following ones. Only the last message requests an acknowledgement.
pub(super) fn batch(messages: &[Message], number: u32) -> Vec<u8> {
    let mut bytes = open_batch(messages, number);
    mark(libc::NFNL_MSG_BATCH_END, number, &mut bytes);
    bytes
}

/// Encodes a batch without its end marker, so that the kernel validates the messages and then rolls
/// them back.
pub(super) fn open_batch(messages: &[Message], number: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    mark(libc::NFNL_MSG_BATCH_BEGIN, number, &mut bytes);
    for (index, message) in (1..).zip(messages) {
        let is_last = index as usize == messages.len();
        let flags = if is_last { NLM_F_ACK } else { 0 };
        message.encode(number.wrapping_add(index), flags, &mut bytes);
    }
    bytes
}

fn mark(kind: i32, number: u32, into: &mut Vec<u8>) {
    let [high, low] = (libc::NFNL_SUBSYS_NFTABLES as u16).to_be_bytes();
    let about = [libc::AF_UNSPEC as u8, 0, high, low];
    encode(kind, NLM_F_REQUEST, number, about, into, |_| {});
}

fn encode(
    kind: i32,
    flags: u16,
    number: u32,
    family: [u8; FAMILY_HEADER],
    into: &mut Vec<u8>,
    attributes: impl FnOnce(&mut Vec<u8>),
) {
    let start = into.len();
    into.extend([0; 4]);
    into.extend((kind as u16).to_ne_bytes());
    into.extend(flags.to_ne_bytes());
    into.extend(number.to_ne_bytes());
    into.extend([0; 4]);
    into.extend(family);
    attributes(into);
    let length = (into.len() - start) as u32;
    write_at(into, start, &length.to_ne_bytes());
}

fn write_at(into: &mut [u8], start: usize, bytes: &[u8]) {
    let index = into.iter_mut().skip(start);
    index.zip(bytes).for_each(|(index, byte)| *index = *byte);
}

fn align(bytes: &mut Vec<u8>) {
    bytes.resize(bytes.len().next_multiple_of(4), 0);
}

/// One message from the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answer<'a> {
    /// The netlink message type: a control message, or the subsystem combined with `NFT_MSG_*`.
    pub(super) kind: u16,
    pub(super) flags: u16,
    pub(super) number: u32,
    /// The netlink port ID of the socket whose request caused this response or notification.
    pub(super) port: u32,
    pub(super) payload: &'a [u8],
}

impl<'a> Answer<'a> {
    /// Returns the family, the kind (`NFT_MSG_*`) and the attributes of a message of nf_tables.
    pub(super) fn of_nftables(&self) -> Option<(i32, i32, &'a [u8])> {
        let (header, attributes) = self.payload.split_at_checked(FAMILY_HEADER)?;
        let (family, kind) = (i32::from(*header.first()?), i32::from(self.kind));
        (kind >> 8 == libc::NFNL_SUBSYS_NFTABLES).then_some((family, kind & 0xff, attributes))
    }

    /// Returns the errno in an `NLMSG_ERROR` or `NLMSG_DONE` message, where 0 means success.
    /// Returns `None` for other messages.
    pub(super) fn error(&self) -> Option<i32> {
        let code = self.payload.first_chunk().copied().map(i32::from_ne_bytes);
        let is_verdict = matches!(self.kind, NLMSG_ERROR | NLMSG_DONE);
        code.filter(|_| is_verdict).map(i32::wrapping_neg)
    }
}

/// Returns the messages of one datagram.
pub(super) fn answers(datagram: &[u8]) -> impl Iterator<Item = Answer<'_>> {
    let mut rest = datagram;
    std::iter::from_fn(move || {
        let message = NetlinkBuffer::new_checked(rest).ok()?;
        let length = message.length() as usize;
        let (whole, _) = rest.split_at_checked(length)?;
        rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(Answer {
            kind: message.message_type(),
            flags: message.flags(),
            number: message.sequence_number(),
            port: message.port_number(),
            payload: whole.get(NETLINK_HEADER..)?,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Message {
        let inside = vec![Attribute::number(1, 0x0102), Attribute::bytes(2, &[7])];
        Message {
            family: libc::NFPROTO_NETDEV,
            kind: libc::NFT_MSG_NEWCHAIN,
            flags: 0x400,
            attributes: vec![Attribute::text(1, "ab"), Attribute::nested(4, inside)],
        }
    }

    /// The expected bytes assume a little-endian machine.
    #[test]
    fn batch_encodes_to_expected_bytes() {
        let begin = [
            20, 0, 0, 0, 16, 0, 1, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 10,
        ];
        let end = [
            20, 0, 0, 0, 17, 0, 1, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 10,
        ];
        let message = [
            &[
                48, 0, 0, 0, 3, 10, 5, 4, 10, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0,
            ][..],
            &[7, 0, 1, 0, b'a', b'b', 0, 0],
            &[
                20, 0, 4, 0x80, 8, 0, 1, 0, 0, 0, 1, 2, 5, 0, 2, 0, 7, 0, 0, 0,
            ],
        ]
        .concat();
        let whole = batch(&[example()], 9);
        assert_eq!(whole, [&begin[..], &message, &end].concat());
        assert!(whole.starts_with(&open_batch(&[example()], 9)));

        let read: Vec<_> = answers(&whole).collect();
        assert_eq!(read.len(), 3);
        assert_eq!(
            (read[1].number, read[1].port, read[1].error()),
            (10, 0, None)
        );
        let (_, kind, attributes) = read[1].of_nftables().unwrap();
        assert_eq!(kind, libc::NFT_MSG_NEWCHAIN);
        assert!(is_text(attributes, 1, "ab"));
        assert!(!is_text(attributes, 1, "a"));
        assert_eq!(read[0].of_nftables(), None);
    }

    #[test]
    fn errno_is_parsed_from_error_and_done_messages() {
        let datagram = |kind: u8, code: i32| {
            let code = code.to_ne_bytes();
            [
                &[20, 0, 0, 0, kind, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0][..],
                &code,
            ]
            .concat()
        };
        let error = |datagram: &[u8]| answers(datagram).next().and_then(|answer| answer.error());
        assert_eq!(error(&datagram(2, -libc::ENOENT)), Some(libc::ENOENT));
        assert_eq!(error(&datagram(2, 0)), Some(0));
        assert_eq!(error(&datagram(3, 0)), Some(0));
        assert_eq!(error(&datagram(6, 0)), None);
        // Truncated messages and garbage are ignored.
        assert_eq!(error(&datagram(2, 0)[..19]), None);
        assert_eq!(error(&[0xff; 64]), None);
        assert_eq!(error(&[0; 64]), None);
    }

    #[test]
    fn netlink_attribute_comparison_ignores_additional_attributes_but_not_changed_values() {
        let one = |attributes: &[Attribute]| {
            let mut bytes = Vec::new();
            attributes
                .iter()
                .for_each(|attribute| attribute.encode(&mut bytes));
            bytes
        };
        let list = |numbers: &[u32]| {
            let entries = numbers.iter().map(|number| Attribute::number(1, *number));
            Attribute::nested(4, entries.collect())
        };
        let ours = [Attribute::text(1, "ab"), list(&[5, 6])];
        let other = Attribute::number(9, 1);
        assert!(are_shown(&ours, &one(&ours)));
        assert!(are_shown(
            &ours,
            &one(&[other, list(&[5, 6]), Attribute::text(1, "ab")])
        ));
        for entries in [&[5][..], &[6, 5], &[5, 6, 7], &[5, 7]] {
            let shown = one(&[Attribute::text(1, "ab"), list(entries)]);
            assert!(!are_shown(&ours, &shown), "{entries:?}");
        }
        assert!(!are_shown(&ours, &one(&[list(&[5, 6])])));
        assert!(!are_shown(&ours, &[]));
    }
}
