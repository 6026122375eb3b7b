//! Announces addresses to the neighbours, through a packet socket that is opened in advance.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockType, SockaddrLike, sendto, socket,
};

use crate::error::{Error, Operation};
use crate::link::{Link, Mac};
use crate::ping;
use crate::wire::{self, Audience, NodeKind};

/// Sends announcements, on any interface.
///
/// The caller decides when and how often to announce.
#[derive(Debug)]
pub struct Announcer(OwnedFd);

impl Announcer {
    /// Opens the socket in advance, so that announcing needs only a send. The socket receives
    /// nothing.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] without `CAP_NET_RAW`, or [`Error::Refused`].
    pub fn open() -> Result<Self, Error> {
        sending_socket()
            .map(Self)
            .map_err(|source| Error::refused(Operation::OpenAnnouncer, source))
    }

    /// Announces an IPv4 or IPv6 address on an interface; `kind` matters only for IPv6.
    ///
    /// For IPv4, it broadcasts one gratuitous ARP request and one reply. For IPv6, it sends one
    /// unsolicited Neighbor Advertisement to all nodes and one to all routers; the address must not
    /// be tentative. It never blocks. The second frame is sent even if the first one was refused.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotEthernet`] if the interface has no Ethernet neighbours. The other errors
    /// may be temporary: [`Error::InterfaceDown`], [`Error::NoInterface`], and [`Error::Refused`],
    /// for example when the device's queue is full.
    pub fn announce(&self, link: &Link, address: IpAddr, kind: NodeKind) -> Result<(), Error> {
        let operation = || Operation::Announce(address, link.name.clone());
        let mac = ethernet_address(link, operation)?;
        let sent = match address {
            IpAddr::V4(address) => self.gratuitous_arp(link.index, mac, address),
            IpAddr::V6(address) => self.unsolicited_na(link.index, mac, address, kind),
        };
        sent.map_err(|source| Error::refused(operation(), source))
    }

    /// Asks on an interface whether any machine has an address. [`crate::Listener`] receives the
    /// answer.
    ///
    /// # Errors
    ///
    /// The same as for [`Announcer::announce`].
    pub fn probe(&self, link: &Link, address: IpAddr) -> Result<(), Error> {
        let operation = || Operation::Probe(address, link.name.clone());
        let mac = ethernet_address(link, operation)?;
        let sent = match address {
            IpAddr::V4(address) => wire::arp_probe(mac, address)
                .ok_or_else(too_small)
                .and_then(|frame| self.send(link.index, &frame, libc::ETH_P_ARP)),
            IpAddr::V6(address) => wire::solicitation(mac, address)
                .ok_or_else(too_small)
                .and_then(|frame| self.send(link.index, &frame, libc::ETH_P_IPV6)),
        };
        sent.map_err(|source| Error::refused(operation(), source))
    }

    /// Asks on an interface where an address is, in the name of this host's own address `source` of the same
    /// family. Unlike after [`Announcer::probe`], a machine whose kernel is still checking the address keeps
    /// it, and one answers that ignores strangers (`arp_ignore`). [`crate::Listener`] receives the answer.
    ///
    /// For IPv4, `source` may be 0.0.0.0, as in [`Announcer::probe`].
    ///
    /// # Errors
    ///
    /// The same as for [`Announcer::announce`], and [`Error::Refused`] if the families differ.
    pub fn solicit(&self, link: &Link, source: IpAddr, address: IpAddr) -> Result<(), Error> {
        let operation = || Operation::Probe(address, link.name.clone());
        let mac = ethernet_address(link, operation)?;
        let sent = match (source, address) {
            (IpAddr::V4(source), IpAddr::V4(address)) => wire::arp_request(mac, source, address)
                .ok_or_else(too_small)
                .and_then(|frame| self.send(link.index, &frame, libc::ETH_P_ARP)),
            (IpAddr::V6(source), IpAddr::V6(address)) => {
                wire::solicitation_from(mac, source, address)
                    .ok_or_else(too_small)
                    .and_then(|frame| self.send(link.index, &frame, libc::ETH_P_IPV6))
            }
            (_, _) => Err(io::ErrorKind::InvalidInput.into()),
        };
        sent.map_err(|source| Error::refused(operation(), source))
    }

    /// Pings an address on an interface, in a broadcast frame and in the name of this host's own address `source`. Only
    /// the kernel of a machine that has the address answers that. [`crate::Listener`] receives the answer.
    ///
    /// # Errors
    ///
    /// The same as for [`Announcer::solicit`].
    pub fn ping(&self, link: &Link, source: IpAddr, address: IpAddr) -> Result<(), Error> {
        let operation = || Operation::Probe(address, link.name.clone());
        ping::request(ethernet_address(link, operation)?, source, address)
            .ok_or_else(|| io::ErrorKind::InvalidInput.into())
            .and_then(|(frame, protocol)| self.send(link.index, &frame, protocol))
            .map_err(|source| Error::refused(operation(), source))
    }

    fn gratuitous_arp(&self, index: u32, mac: Mac, address: Ipv4Addr) -> io::Result<()> {
        let [request, reply] = wire::gratuitous_arp(mac, address).ok_or_else(too_small)?;
        let first = self.send(index, &request, libc::ETH_P_ARP);
        first.and(self.send(index, &reply, libc::ETH_P_ARP))
    }

    fn unsolicited_na(
        &self,
        index: u32,
        mac: Mac,
        address: Ipv6Addr,
        kind: NodeKind,
    ) -> io::Result<()> {
        let [nodes, routers] = [Audience::Nodes, Audience::Routers].map(|audience| {
            let frame = wire::unsolicited_na(mac, address, kind, audience);
            self.send(index, &frame.ok_or_else(too_small)?, libc::ETH_P_IPV6)
        });
        nodes.and(routers)
    }

    fn send(&self, index: u32, frame: &[u8], protocol: i32) -> io::Result<()> {
        send(&self.0, index, frame, protocol)
    }
}

/// Opens a packet socket that receives nothing.
pub(crate) fn sending_socket() -> io::Result<OwnedFd> {
    let socket = socket(
        AddressFamily::Packet,
        SockType::Raw,
        SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC,
        // Protocol 0: the kernel passes no frame to this socket (packet(7)).
        None,
    )?;
    Ok(socket)
}

/// Sends a frame on an interface, without waiting.
pub(crate) fn send(socket: &OwnedFd, index: u32, frame: &[u8], protocol: i32) -> io::Result<()> {
    let to = link_address(index, protocol)?;
    // A datagram is sent whole or not at all.
    sendto(socket.as_raw_fd(), frame, &to, MsgFlags::MSG_DONTWAIT)?;
    Ok(())
}

fn ethernet_address(link: &Link, operation: impl Fn() -> Operation) -> Result<Mac, Error> {
    link.mac
        .filter(|_| link.arp)
        .ok_or_else(|| Error::NotEthernet {
            operation: operation(),
        })
}

/// Returns the address for a packet socket: an interface, and the protocol of the frames
/// (`ETH_P_*`).
#[expect(
    unsafe_code,
    reason = "nix has no safe constructor for a packet socket's address"
)]
pub(crate) fn link_address(index: u32, protocol: i32) -> io::Result<LinkAddr> {
    let invalid = |_| io::Error::from(io::ErrorKind::InvalidInput);
    let protocol = u16::try_from(protocol).map_err(invalid)?;
    let index = i32::try_from(index).map_err(invalid)?;
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: protocol.to_be(),
        sll_ifindex: index,
        sll_hatype: 0,
        sll_pkttype: 0,
        // The frame has its own Ethernet header, so the kernel needs no destination.
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let length = size_of_val(&address) as libc::socklen_t;
    // SAFETY: the pointer is to a whole sockaddr_ll that lives through the call, `length` is its
    // size, and its family says that it is one. The bytes are copied out.
    let copied = unsafe { LinkAddr::from_raw((&raw const address).cast(), Some(length)) };
    copied.ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))
}

fn too_small() -> io::Error {
    io::Error::other("the frame does not fit its buffer")
}
