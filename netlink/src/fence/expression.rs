//! Pure: the expressions that a rule consists of. All of them use the same register.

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

/// The packet comes from `lo` (`NFT_META_IIF`) or goes there (`NFT_META_OIF`), or it does not.
pub(super) fn is_local(direction: i32, is_local: bool) -> [Attribute; 2] {
    let load = vec![
        Attribute::number(at::META_DREG, REGISTER),
        Attribute::number(at::META_KEY, direction as u32),
    ];
    let operator = if is_local {
        libc::NFT_CMP_EQ
    } else {
        libc::NFT_CMP_NEQ
    };
    [
        expression("meta", load),
        compare(operator, &LOOPBACK.to_ne_bytes()),
    ]
}

/// Reads from the packet, at an offset from the network header and with a length, what the next
/// expression is about.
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
    look(set, 0)
}

pub(super) fn is_not_in(set: &str) -> Attribute {
    look(set, libc::NFT_LOOKUP_F_INV as u32)
}

fn look(set: &str, flags: u32) -> Attribute {
    expression(
        "lookup",
        vec![
            Attribute::text(at::LOOKUP_SET, set),
            Attribute::number(at::LOOKUP_SREG, REGISTER),
            Attribute::number(at::LOOKUP_FLAGS, flags),
        ],
    )
}

/// Lets the element live for this long from now on.
pub(super) fn update(set: &str, timeout: Duration) -> Attribute {
    let timeout = Attribute::long(at::DYNSET_TIMEOUT, timeout.as_millis() as u64);
    change(set, libc::NFT_DYNSET_OP_UPDATE, Some(timeout))
}

/// Adds the element with the timeout of its set, unless it is there.
pub(super) fn add(set: &str) -> Attribute {
    change(set, libc::NFT_DYNSET_OP_ADD, None)
}

fn change(set: &str, operation: i32, timeout: Option<Attribute>) -> Attribute {
    let about = [
        Attribute::text(at::DYNSET_SET_NAME, set),
        Attribute::number(at::DYNSET_OP, operation as u32),
        Attribute::number(at::DYNSET_SREG_KEY, REGISTER),
    ];
    expression("dynset", about.into_iter().chain(timeout).collect())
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
