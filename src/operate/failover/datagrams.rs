//! Applier: asks over UDP whether the process of a lost leader is still there.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::io;
use std::net::SocketAddr;

use crate::peers::wire::group_id;
use crate::peers::wire::inquiry::{Inquiry, LENGTH};
use crate::vip::ask::datagram::{repeat, socket_for};

/// Returns whether a process at this address says that it has led the group.
pub(super) async fn has_led(address: SocketAddr, key: &str) -> io::Result<bool> {
    let inquiry = Inquiry {
        group: group_id(key),
        nonce: RandomState::new().hash_one(address),
    };
    // Not connected: a host with several addresses may answer from another one.
    let socket = socket_for(address.ip()).await?;
    repeat(async || {
        socket.send_to(&inquiry.question(), address).await?;
        let mut bytes = [0; LENGTH];
        loop {
            let (length, _) = socket.recv_from(&mut bytes).await?;
            if bytes[..length] == inquiry.answer() {
                return Ok(());
            }
        }
    })
    .await
}
