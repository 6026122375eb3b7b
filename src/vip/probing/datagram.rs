//! Applier: checks whether any machine has a given IP address, by sending a UDP datagram to it.
//!
//! This is the fallback for when ARP or NDP requests cannot be sent, because the interface does not
//! support them or this process lacks the permission.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout};
use vip_core::vip::proxy::far_from;
use vip_netlink::Netlink;

use super::occupant::{COMMAND_TIMEOUT, COMMAND_TRIES};

/// The port of the discard service (RFC 863), which is closed on nearly every host.
const DISCARD: u16 = 9;

/// Returns whether a machine has this IP, as shown by a UDP reply or an ICMP port unreachable.
pub(crate) async fn is_reached(address: IpAddr) -> io::Result<bool> {
    let socket = socket_for(address).await?;
    socket.connect((address, DISCARD)).await?;
    let answer = repeat(async || {
        socket.send(&[]).await?;
        socket.recv(&mut [0]).await.map(drop)
    });
    match answer.await {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(true),
        answer => answer,
    }
}

/// Returns whether a machine on a local network has this IP, by sending it a UDP datagram.
///
/// A machine that drops the datagram has still answered the kernel's ARP or NDP request, so the
/// neighbour table is checked too. Returns `None` if the result is inconclusive, or may come from
/// proxy ARP.
pub(crate) async fn is_neighbour(
    netlink: &Netlink,
    address: IpAddr,
    is_vip: impl Fn(&IpAddr) -> bool,
) -> Option<bool> {
    let sent_at = Instant::now();
    let is_reached = is_reached(address).await;
    if matches!(is_reached, Ok(true)) {
        return Some(true);
    }
    let Some(age) = netlink.last_answer(address).await.ok()? else {
        return is_reached.ok();
    };
    // Ignore a neighbour entry that predates the probe; that machine may have lost the IP since.
    (age <= sent_at.elapsed()).then_some(())?;
    let is_answered = async |other| {
        let is_reached = matches!(self::is_reached(other).await, Ok(true));
        !is_reached && matches!(netlink.last_answer(other).await, Ok(Some(_)))
    };
    let [first, second] = far_from(address, is_vip);
    let others = tokio::join!(is_answered(first), is_answered(second));
    (others != (true, true)).then_some(true)
}

/// Retries `send_probe` after each timeout, since a datagram may be lost. Returns whether any attempt got
/// a reply.
pub(crate) async fn repeat(send_probe: impl AsyncFn() -> io::Result<()>) -> io::Result<bool> {
    for _ in 0..COMMAND_TRIES {
        if let Ok(answer) = timeout(COMMAND_TIMEOUT / COMMAND_TRIES, send_probe()).await {
            return answer.map(|()| true);
        }
    }
    Ok(false)
}

pub(crate) async fn socket_for(address: IpAddr) -> io::Result<UdpSocket> {
    match address {
        IpAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await,
        IpAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await,
    }
}
