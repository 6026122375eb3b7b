//! Pure: builds the nftables expressions for the fence's rules. All of them use the same register.

use std::time::Duration;

use super::attribute as at;
use super::message::Attribute;
use crate::link::LOOPBACK;

const REGISTER: u32 = libc::NFT_REG_1 as u32;
const VERDICT: u32 = libc::NFT_REG_VERDICT as u32;

fn expression(name: &str, data: Vec<Attribute>) -> Attribute {
    Attribute::nested(
        at::LIST_ELEM,
        vec![
            Attribute::text(at::EXPR_NAME, name),
            Attribute::nested(at::EXPR_DATA, data),
        ],
    )
}

/// Matches packets whose input (`NFT_META_IIF`) or output (`NFT_META_OIF`) interface is `lo`. If
/// `is_local` is false, the match is inverted.
pub(super) fn is_local(direction: i32, is_local: bool) -> [Attribute; 2] {
    meta_is(direction, LOOPBACK, is_local)
}

/// Matches packets that an earlier chain has tagged by setting their `meta priority` to `tag`. If
/// `has_tag` is false, matches all other packets instead.
pub(super) fn has_tag(tag: u32, has_tag: bool) -> [Attribute; 2] {
    meta_is(libc::NFT_META_PRIORITY, tag, has_tag)
}

/// Tags the packet for a later chain by setting `meta priority`. The packet mark is not used,
/// because the host's firewall and routing may depend on it.
pub(super) fn tag(tag: u32) -> [Attribute; 2] {
    let value = vec![Attribute::bytes(at::DATA_VALUE, &tag.to_ne_bytes())];
    let load = vec![
        Attribute::number(at::IMMEDIATE_DREG, REGISTER),
        Attribute::nested(at::IMMEDIATE_DATA, value),
    ];
    let store = vec![
        Attribute::number(at::META_SREG, REGISTER),
        Attribute::number(at::META_KEY, libc::NFT_META_PRIORITY as u32),
    ];
    [expression("immediate", load), expression("meta", store)]
}

fn meta_is(key: i32, value: u32, is_equal: bool) -> [Attribute; 2] {
    let load = vec![
        Attribute::number(at::META_DREG, REGISTER),
        Attribute::number(at::META_KEY, key as u32),
    ];
    let operator = if is_equal {
        libc::NFT_CMP_EQ
    } else {
        libc::NFT_CMP_NEQ
    };
    [
        expression("meta", load),
        compare(operator, &value.to_ne_bytes()),
    ]
}

/// Loads `length` bytes at `offset` from the network header, for use by the next expression.
pub(super) fn field((offset, length): (u32, u32)) -> Attribute {
    let base = libc::NFT_PAYLOAD_NETWORK_HEADER as u32;
    let about = vec![
        Attribute::number(at::PAYLOAD_DREG, REGISTER),
        Attribute::number(at::PAYLOAD_BASE, base),
        Attribute::number(at::PAYLOAD_OFFSET, offset),
        Attribute::number(at::PAYLOAD_LEN, length),
    ];
    expression("payload", about)
}

pub(super) fn equal(value: &[u8]) -> Attribute {
    compare(libc::NFT_CMP_EQ, value)
}

fn compare(operator: i32, value: &[u8]) -> Attribute {
    expression(
        "cmp",
        vec![
            Attribute::number(at::CMP_SREG, REGISTER),
            Attribute::number(at::CMP_OP, operator as u32),
            Attribute::nested(at::CMP_DATA, vec![Attribute::bytes(at::DATA_VALUE, value)]),
        ],
    )
}

pub(super) fn is_in(set: &str) -> Attribute {
    set_lookup(set, 0)
}

pub(super) fn is_not_in(set: &str) -> Attribute {
    set_lookup(set, libc::NFT_LOOKUP_F_INV as u32)
}

fn set_lookup(set: &str, flags: u32) -> Attribute {
    expression(
        "lookup",
        vec![
            Attribute::text(at::LOOKUP_SET, set),
            Attribute::number(at::LOOKUP_SREG, REGISTER),
            Attribute::number(at::LOOKUP_FLAGS, flags),
        ],
    )
}

/// Resets the timeout of the set element whose key was just loaded. An element without a timeout
/// stays permanent.
pub(super) fn update(set: &str, timeout: Duration) -> Attribute {
    change(set, libc::NFT_DYNSET_OP_UPDATE, timeout)
}

/// Adds the key that was just loaded to `set`, unless it is already there.
pub(super) fn add(set: &str, timeout: Duration) -> Attribute {
    change(set, libc::NFT_DYNSET_OP_ADD, timeout)
}

fn change(set: &str, operation: i32, timeout: Duration) -> Attribute {
    let about = vec![
        Attribute::text(at::DYNSET_SET_NAME, set),
        Attribute::number(at::DYNSET_OP, operation as u32),
        Attribute::number(at::DYNSET_SREG_KEY, REGISTER),
        Attribute::long(at::DYNSET_TIMEOUT, timeout.as_millis() as u64),
    ];
    expression("dynset", about)
}

pub(super) fn drop() -> Attribute {
    verdict(vec![Attribute::number(
        at::VERDICT_CODE,
        libc::NF_DROP as u32,
    )])
}

pub(super) fn goto(chain: &str) -> Attribute {
    verdict(vec![
        Attribute::number(at::VERDICT_CODE, libc::NFT_GOTO as u32),
        Attribute::text(at::VERDICT_CHAIN, chain),
    ])
}

fn verdict(verdict: Vec<Attribute>) -> Attribute {
    expression(
        "immediate",
        vec![
            Attribute::number(at::IMMEDIATE_DREG, VERDICT),
            Attribute::nested(
                at::IMMEDIATE_DATA,
                vec![Attribute::nested(at::DATA_VERDICT, verdict)],
            ),
        ],
    )
}
