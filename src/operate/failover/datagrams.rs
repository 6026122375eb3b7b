//! Applier: checks over UDP whether the daemon of an unreachable leader is still running.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::io;
use std::net::SocketAddr;

use crate::peers::wire::group_id;
use crate::peers::wire::inquiry::{Inquiry, LENGTH};
use crate::vip::probing::datagram::{repeat, socket_for};

/// Asks the daemon at `address` whether it has led the group `key` at any time since it started.
/// Returns true if it confirms that.
pub(super) async fn has_led(address: SocketAddr, key: &str) -> io::Result<bool> {
    let inquiry = Inquiry {
        group: group_id(key),
        nonce: RandomState::new().hash_one(address),
    };
    // Leave the socket unconnected, because a host with several IP addresses may reply from a
    // different one.
    let socket = socket_for(address.ip()).await?;
    repeat(async || {
        socket.send_to(&inquiry.encode_request(), address).await?;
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
