//! Applier: asks over UDP whether a lost leader is still there.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::{PAUSE, TRIES};
use crate::peers::wire::group_id;
use crate::peers::wire::inquiry::{Inquiry, LENGTH};

/// The port of the discard service (RFC 863), which is closed on nearly every host.
const DISCARD: u16 = 9;

/// Returns whether a process at this address says that it has led the group.
pub(super) async fn has_led(address: SocketAddr, key: &str) -> io::Result<bool> {
    let inquiry = Inquiry {
        group: group_id(key),
        nonce: RandomState::new().hash_one(address),
    };
    // Not connected: a host with several addresses may answer from another one.
    let socket = socket_for(address.ip()).await?;
    for _ in 0..TRIES {
        socket.send_to(&inquiry.question(), address).await?;
        if let Ok(received) = timeout(PAUSE, answer(&socket, inquiry)).await {
            return received.map(|()| true);
        }
    }
    Ok(false)
}

/// Returns whether a machine behind a router has this address: it answers a datagram, or refuses it.
pub(super) async fn is_reached(address: IpAddr) -> io::Result<bool> {
    let socket = socket_for(address).await?;
    socket.connect((address, DISCARD)).await?;
    for _ in 0..TRIES {
        socket.send(&[]).await?;
        match timeout(PAUSE, socket.recv(&mut [0])).await {
            Ok(Err(error)) if error.kind() != ErrorKind::ConnectionRefused => return Err(error),
            Ok(_) => return Ok(true),
            Err(_) => {}
        }
    }
    Ok(false)
}

async fn answer(socket: &UdpSocket, inquiry: Inquiry) -> io::Result<()> {
    let mut bytes = [0; LENGTH];
    loop {
        let (length, _) = socket.recv_from(&mut bytes).await?;
        if bytes[..length] == inquiry.answer() {
            return Ok(());
        }
    }
}

async fn socket_for(address: IpAddr) -> io::Result<UdpSocket> {
    match address {
        IpAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await,
        IpAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await,
    }
}
