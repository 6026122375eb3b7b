//! Driver: each host's UDP service, which replies to probes with the host's name.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{Ipv6Addr, UdpSocket};
use std::os::fd::AsRawFd;

use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn6, recvmsg, sendmsg, setsockopt,
    sockopt,
};

use super::Error;
use crate::netns::Namespace;
use crate::worker::{Stop, Wake, Worker, raise_priority};

/// The port on which hosts answer, at all of their addresses.
pub(super) const PORT: u16 = 7700;

/// Replies to each datagram with its content and the host's name. The reply's source is the address
/// that the datagram was sent to.
#[derive(Debug)]
pub struct Responder {
    _worker: Worker,
}

impl Responder {
    /// Starts answering for a host.
    pub fn start(host: &Namespace) -> Result<Self, Error> {
        // This socket receives IPv4 as well, with mapped addresses (RFC 4291, section 2.5.5.2).
        let socket = host
            .enter(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, PORT)))?
            .and_then(|socket| {
                socket.set_nonblocking(true)?;
                setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
                Ok(socket)
            })
            .map_err(|cause| Error::Socket("open", cause))?;
        let name = host.name().to_owned();
        let worker = Worker::start("responder", move |stop| answer_until(&stop, &socket, &name))
            .map_err(|cause| Error::Socket("start a thread for", cause))?;
        Ok(Self { _worker: worker })
    }
}

fn answer_until(stop: &Stop, socket: &UdpSocket, name: &str) {
    raise_priority();
    while stop.wait(socket, None) == Wake::Readable {
        // The reply fails if the client is unreachable, or if the probed address has been removed.
        let _ = answer(socket, name);
    }
}

fn answer(socket: &UdpSocket, name: &str) -> io::Result<()> {
    let mut question = [0; 64];
    let mut control = nix::cmsg_space!(libc::in6_pktinfo);
    let mut parts = [IoSliceMut::new(&mut question)];
    let socket = socket.as_raw_fd();
    let received =
        recvmsg::<SockaddrIn6>(socket, &mut parts, Some(&mut control), MsgFlags::empty())?;
    let (length, client) = (received.bytes, received.address);
    let Some(ControlMessageOwned::Ipv6PacketInfo(asked)) = received.cmsgs()?.next() else {
        return Ok(());
    };
    // Reply from the probed address, and let routing choose the interface.
    let source = libc::in6_pktinfo {
        ipi6_addr: asked.ipi6_addr,
        ipi6_ifindex: 0,
    };
    let parts = [
        IoSlice::new(&question[..length]),
        IoSlice::new(name.as_bytes()),
    ];
    let control = [ControlMessage::Ipv6PacketInfo(&source)];
    sendmsg(
        socket,
        &parts,
        &control,
        MsgFlags::MSG_DONTWAIT,
        client.as_ref(),
    )?;
    Ok(())
}
