//! Sends gratuitous ARP, Neighbor Advertisements and probes through a packet socket.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockType, SockaddrLike, sendto, socket,
};
use pnet::packet::ethernet::EthernetPacket;

use crate::error::{Error, Operation};
use crate::link::{Link, Mac};
use crate::ping;
use crate::wire::{self, Audience, NodeKind};

/// Sends gratuitous ARP, Neighbor Advertisements and probes on any interface.
///
/// The caller decides when and how often to send.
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
        let advertise = |mac, vip, audience| wire::unsolicited_na(mac, vip, kind, audience);
        self.send(link, Operation::Announce, address, |mac| match address {
            IpAddr::V4(vip) => Some(wire::gratuitous_arp(mac, vip)?.map(Vec::from).into()),
            IpAddr::V6(vip) => Some(vec![
                advertise(mac, vip, Audience::Nodes)?.into(),
                advertise(mac, vip, Audience::Routers)?.into(),
            ]),
        })
    }

    /// Sends an ARP probe or Neighbor Solicitation, without a source IP, to find out whether any
    /// machine has `address`. [`crate::Listener`] receives the reply.
    ///
    /// # Errors
    ///
    /// The same as for [`Announcer::announce`].
    pub fn probe(&self, link: &Link, address: IpAddr) -> Result<(), Error> {
        match address {
            IpAddr::V4(_) => self.solicit(link, Ipv4Addr::UNSPECIFIED.into(), address),
            IpAddr::V6(_) => self.solicit(link, Ipv6Addr::UNSPECIFIED.into(), address),
        }
    }

    /// Sends an ARP request or Neighbor Solicitation for `address` from this host's IP `source`.
    /// [`crate::Listener`] receives the reply.
    ///
    /// Unlike [`Announcer::probe`], this does not make a machine that is running duplicate address
    /// detection drop the address, and it gets a reply from machines that ignore senders outside
    /// their subnet (`arp_ignore`). If `source` is the unspecified address, this is the same as
    /// [`Announcer::probe`].
    ///
    /// # Errors
    ///
    /// The same as for [`Announcer::announce`], and [`Error::Refused`] if the families differ.
    pub fn solicit(&self, link: &Link, source: IpAddr, address: IpAddr) -> Result<(), Error> {
        self.send(link, Operation::Probe, address, |mac| {
            Some(vec![match (source, address) {
                (IpAddr::V4(source), IpAddr::V4(vip)) => {
                    wire::arp_request(mac, source, vip)?.into()
                }
                (IpAddr::V6(source), IpAddr::V6(vip)) => wire::solicitation(mac, source, vip)?,
                (_, _) => return None,
            }])
        })
    }

    /// Pings `address` from this host's IP `source`, in a broadcast frame. Only a machine that
    /// really has the address replies. [`crate::Listener`] receives the reply.
    ///
    /// # Errors
    ///
    /// The same as for [`Announcer::solicit`].
    pub fn ping(&self, link: &Link, source: IpAddr, address: IpAddr) -> Result<(), Error> {
        self.send(link, Operation::Probe, address, |mac| {
            Some(vec![ping::request(mac, source, address)?])
        })
    }

    /// Sends the frames that `encode` builds from the link's MAC address, and continues after a
    /// failed send. `encode` returns `None` if its arguments cannot be encoded.
    fn send(
        &self,
        link: &Link,
        operation: fn(IpAddr, String) -> Operation,
        address: IpAddr,
        encode: impl FnOnce(Mac) -> Option<Vec<Vec<u8>>>,
    ) -> Result<(), Error> {
        let operation = || operation(address, link.name.clone());
        let refused = |source| Error::refused(operation(), source);
        let mac = link.mac.filter(|_| link.arp);
        let mac = mac.ok_or_else(|| Error::NotEthernet(operation()))?;
        let frames = encode(mac).ok_or_else(|| refused(io::ErrorKind::InvalidInput.into()))?;
        let results = frames.iter().map(|frame| send(&self.0, link.index, frame));
        results.fold(Ok(()), Result::and).map_err(refused)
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
pub(crate) fn send(socket: &OwnedFd, index: u32, frame: &[u8]) -> io::Result<()> {
    let ethernet = EthernetPacket::new(frame).ok_or(io::ErrorKind::InvalidInput)?;
    let to = link_address(index, ethernet.get_ethertype().0.into())?;
    // A datagram is sent whole or not at all.
    sendto(socket.as_raw_fd(), frame, &to, MsgFlags::MSG_DONTWAIT)?;
    Ok(())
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
