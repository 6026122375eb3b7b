//! Applier: asks once whether an address answers, or the service behind it.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};
use vip_core::vip::answer::Outcome;
use vip_netlink::{Link, Netlink, Tables};

use crate::config::Vip;
use crate::interfaces::tcp_socket;
use crate::peers::contact::{OwnAddress, same_network};
use crate::status::verdict::network::Answerer;
use crate::vip::announcement_queue::AnnouncementQueue;

/// How long to wait for each answer: to ARP or NDP, and of the service.
pub(super) const WITHIN: Duration = Duration::from_millis(300);

/// Asks by ARP or NDP, and returns the number of the interface on which the address answers, and who does.
/// `hosts` are the Ethernet addresses of the hosts that may have it.
pub(super) async fn find(
    netlink: &Netlink,
    announcements: &AnnouncementQueue,
    vip: &Vip,
    hosts: &[String],
) -> Result<(u32, Answerer), Outcome> {
    let place = netlink.look(|tables| {
        let link = tables.link(&vip.interface)?;
        Some((link.clone(), own_address(tables, link, vip.address)?))
    });
    let (link, own) = place.await.ok().flatten().ok_or(Outcome::Unknown)?;
    let answers = announcements.ask_all(&link, Some(own), vip.address);
    let mut answers = answers.map_err(|_| Outcome::Unknown)?;
    let (end, mut found) = (Instant::now() + WITHIN, Err(Outcome::Missed));
    // A proxy may be the first to answer.
    while let Ok(mac) = timeout_at(end, answers.next()).await {
        if netlink.glance(|tables| tables.is_own(mac)) == Some(true) {
            continue;
        }
        if hosts.contains(&mac.to_string()) {
            return Ok((link.index, Answerer::Host));
        }
        found = Ok((link.index, Answerer::Anybody));
        if hosts.is_empty() || Instant::now() >= end {
            break;
        }
    }
    found
}

/// Returns an address of this host itself that `vip` can answer to, the best one first: an address of the
/// same network.
pub(crate) fn own_address(tables: &Tables, link: &Link, vip: IpAddr) -> Option<IpAddr> {
    let own = tables.addresses(link.index).filter(|own| {
        let is_settled = !own.tentative && !own.dad_failed;
        // To ask in the name of a virtual IP would claim it.
        is_settled && !own.is_ours() && own.address != vip && own.address.is_ipv4() == vip.is_ipv4()
    });
    let own = own.map(|own| OwnAddress {
        address: own.address,
        prefix: own.prefix,
        lasts: !own.is_transient,
    });
    let best = own.min_by_key(|own| !same_network(own, vip));
    best.map(|own| own.address)
}

/// Connects to the service behind an address, and closes the connection again.
pub(super) async fn connect(interface: u32, address: IpAddr, port: u16) -> Outcome {
    let to: SocketAddr = match address {
        IpAddr::V4(_) => (address, port).into(),
        // The kernel uses the interface only for link-local addresses.
        IpAddr::V6(v6) => SocketAddrV6::new(v6, port, 0, interface).into(),
    };
    let Ok(socket) = tcp_socket(to, |tables| tables.link_at(interface)) else {
        return Outcome::Unknown;
    };
    let error = match timeout(WITHIN, socket.connect(to)).await {
        Ok(Ok(_)) => return Outcome::Answered,
        Err(_) => return Outcome::Missed,
        Ok(Err(error)) => error.kind(),
    };
    let is_about_the_leader = matches!(
        error,
        ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionReset
            | ErrorKind::HostUnreachable
            | ErrorKind::TimedOut
    );
    match is_about_the_leader {
        true => Outcome::Missed,
        // This host cannot connect to anything, for example because it has too many open files.
        false => Outcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_service_answers_while_somebody_listens() {
        let here = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let service = TcpListener::bind((here, 0)).await.unwrap();
        let port = service.local_addr().unwrap().port();
        assert_eq!(connect(0, here, port).await, Outcome::Answered);
        drop(service);
        assert_eq!(connect(0, here, port).await, Outcome::Missed);
    }
}
