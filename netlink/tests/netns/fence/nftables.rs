//! Helpers that modify nftables the way another program would.

use std::os::fd::AsRawFd;

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

use crate::world::Outcome;

/// Encodes a batch with one nftables change. `texts` become string attributes numbered from 1.
pub(super) fn change(kind: i32, family: i32, texts: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut message = |kind: i32, flags: u16, family: [u8; 4], attributes: &[u8]| {
        bytes.extend((20 + attributes.len() as u32).to_ne_bytes());
        bytes.extend((kind as u16).to_ne_bytes());
        bytes.extend((1 | flags).to_ne_bytes());
        bytes.extend([0; 8]);
        bytes.extend(family);
        bytes.extend(attributes);
    };
    let mut attributes = Vec::new();
    for (number, text) in (1_u16..).zip(texts) {
        attributes.extend((4 + text.len() as u16 + 1).to_ne_bytes());
        attributes.extend(number.to_ne_bytes());
        attributes.extend(text.as_bytes());
        attributes.push(0);
        attributes.resize(attributes.len().next_multiple_of(4), 0);
    }
    let subsystem = libc::NFNL_SUBSYS_NFTABLES;
    message(
        libc::NFNL_MSG_BATCH_BEGIN,
        0,
        [0, 0, 0, subsystem as u8],
        &[],
    );
    message(
        subsystem << 8 | kind,
        4,
        [family as u8, 0, 0, 0],
        &attributes,
    );
    message(libc::NFNL_MSG_BATCH_END, 0, [0, 0, 0, subsystem as u8], &[]);
    bytes
}

/// Sends a change to nftables, and expects that it is carried out.
pub(super) fn nftables(batch: &[u8]) -> Outcome {
    let kernel = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK,
        SockProtocol::NetlinkNetFilter,
    )?;
    send(kernel.as_raw_fd(), batch, MsgFlags::empty())?;
    let mut answer = [0; 1024];
    let length = recv(kernel.as_raw_fd(), &mut answer, MsgFlags::empty())?;
    match answer.get(16..20) {
        Some([0, 0, 0, 0]) => Ok(()),
        errno => Err(format!("refused: {errno:?} in {length} bytes").into()),
    }
}
