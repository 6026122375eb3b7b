//! Applier: checks whether the service behind a VIP accepts a TCP connection.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use tokio::time::timeout;
use vip_core::vip::reachability::Outcome;

use crate::interfaces::tcp_socket;

/// Connects to the service, and closes the connection again.
pub(crate) async fn connect(
    interface: u32,
    address: IpAddr,
    port: u16,
    within: Duration,
) -> Outcome {
    let to: SocketAddr = match address {
        IpAddr::V4(_) => (address, port).into(),
        // The kernel uses the interface only for link-local addresses.
        IpAddr::V6(v6) => SocketAddrV6::new(v6, port, 0, interface).into(),
    };
    let Ok(socket) = tcp_socket(to, |tables| tables.link_at(interface)) else {
        return Outcome::Unknown;
    };
    let error = match timeout(within, socket.connect(to)).await {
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
        // A local error, such as too many open files, is no evidence about the leader.
        false => Outcome::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn connect_succeeds_only_while_port_is_listening() {
        let here = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let service = TcpListener::bind((here, 0)).await.unwrap();
        let port = service.local_addr().unwrap().port();
        let within = Duration::from_secs(5);
        assert_eq!(connect(0, here, port, within).await, Outcome::Answered);
        drop(service);
        assert_eq!(connect(0, here, port, within).await, Outcome::Missed);
    }
}
