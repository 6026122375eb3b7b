//! Applier: after a VIP has moved to this host, resets the TCP connections that clients had to its
//! previous host. It does not need to know their sequence numbers.
//!
//! The client is sent an unexpected SYN/ACK. It replies with a challenge ACK that contains the
//! current sequence numbers (RFC 5961, section 4.2). This host's kernel has no such connection, and
//! responds with a matching RST. A connection that does exist on this host is unharmed, because it
//! treats the challenge ACK as an ordinary packet.

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{
    AddressFamily, ControlMessage, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage,
    sendmsg, setsockopt, socket, sockopt,
};
use nix::sys::time::{TimeVal, TimeValLike};
use pnet::packet::tcp::{MutableTcpPacket, TcpFlags, TcpPacket, ipv4_checksum, ipv6_checksum};

use crate::error::{Error, Operation};
use crate::listen::drop_all_packets;

/// The length of a TCP header without options, in bytes.
const HEADER: usize = 20;

/// Timeout for a send while the queue is full, in milliseconds.
const TIMEOUT_MS: i64 = 100;

/// A raw socket for one address family, which sends SYN/ACK packets to provoke TCP resets.
///
/// Drop it after use. While it is open, the kernel makes a copy of every incoming TCP packet for
/// it, even though the socket's filter discards them all.
#[derive(Debug)]
pub struct Resets(OwnedFd);

impl Resets {
    /// Opens the socket for servers of the same family as `address`.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] without `CAP_NET_RAW`, or [`Error::Refused`].
    pub fn open(address: IpAddr) -> Result<Self, Error> {
        let family = match address {
            IpAddr::V4(_) => AddressFamily::Inet,
            IpAddr::V6(_) => AddressFamily::Inet6,
        };
        let open = || -> io::Result<OwnedFd> {
            let flags = SockFlag::SOCK_CLOEXEC;
            let socket = socket(family, SockType::Raw, flags, SockProtocol::Tcp)?;
            drop_all_packets(&socket)?;
            let timeout = TimeVal::milliseconds(TIMEOUT_MS);
            setsockopt(&socket, sockopt::SendTimeout, &timeout)?;
            Ok(socket)
        };
        open()
            .map(Self)
            .map_err(|source| Error::refused(Operation::OpenResets, source))
    }

    /// Resets the connection from `client` to `server`, unless this host has that connection.
    ///
    /// The kernel refuses to send if this host does not have the server's IP. So a paused leader
    /// that has lost the VIP meanwhile cannot disturb any client.
    ///
    /// `interface` is the index of the outgoing interface. The routes of a VRF apply only if one of
    /// its interfaces is named.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if this host does not have the server's IP, or has no route to
    /// the client.
    pub fn send(
        &self,
        interface: Option<u32>,
        server: SocketAddr,
        client: SocketAddr,
    ) -> Result<(), Error> {
        let sent = self.send_packet(interface.unwrap_or(0), server, client);
        sent.map_err(|source| Error::refused(Operation::Reset(server, client), source))
    }

    fn send_packet(
        &self,
        interface: u32,
        server: SocketAddr,
        client: SocketAddr,
    ) -> io::Result<()> {
        let (v4, v6);
        let (packet, source) = match (server.ip(), client.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => {
                v4 = libc::in_pktinfo {
                    ipi_ifindex: interface.try_into().map_err(io::Error::other)?,
                    ipi_spec_dst: libc::in_addr {
                        s_addr: from.to_bits().to_be(),
                    },
                    ipi_addr: libc::in_addr { s_addr: 0 },
                };
                let packet = packet(server, client, |tcp| ipv4_checksum(tcp, &from, &to))?;
                (packet, ControlMessage::Ipv4PacketInfo(&v4))
            }
            (IpAddr::V6(from), IpAddr::V6(to)) => {
                v6 = libc::in6_pktinfo {
                    ipi6_addr: libc::in6_addr {
                        s6_addr: from.octets(),
                    },
                    ipi6_ifindex: interface,
                };
                let packet = packet(server, client, |tcp| ipv6_checksum(tcp, &from, &to))?;
                (packet, ControlMessage::Ipv6PacketInfo(&v6))
            }
            (_, _) => return Err(io::ErrorKind::InvalidInput.into()),
        };
        let to = SockaddrStorage::from(SocketAddr::new(client.ip(), 0));
        let (socket, packet) = (self.0.as_raw_fd(), [IoSlice::new(&packet)]);
        sendmsg(socket, &packet, &[source], MsgFlags::empty(), Some(&to))?;
        Ok(())
    }
}

fn packet(
    server: SocketAddr,
    client: SocketAddr,
    checksum: impl FnOnce(&TcpPacket<'_>) -> u16,
) -> io::Result<[u8; HEADER]> {
    let mut bytes = [0; HEADER];
    let too_small = || io::Error::from(io::ErrorKind::InvalidData);
    let mut packet = MutableTcpPacket::new(&mut bytes).ok_or_else(too_small)?;
    packet.set_source(server.port());
    packet.set_destination(client.port());
    packet.set_data_offset((HEADER / 4) as u8);
    packet.set_flags(TcpFlags::SYN | TcpFlags::ACK);
    packet.set_window(1024);
    let checksum = checksum(&packet.to_immutable());
    packet.set_checksum(checksum);
    Ok(bytes)
}
