//! The netlink socket for synchronous changes to addresses and routes.
//!
//! The kernel starts an address's lifetime when it reads the request, and a process can be paused
//! at any instruction. A queued request could be sent long after the lease was checked, and would
//! bring back an expired VIP. So there is no queue: the calling thread sends the message, and the
//! kernel executes it and queues its response before the send returns (netlink(7)). The send can
//! still block on the rtnl lock; only the nftables fence protects against that delay.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Mutex, PoisonError};

use netlink_packet_core::{NLM_F_ACK, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_route::RouteNetlinkMessage;
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, connect, recv, send,
    socket,
};

use crate::request::Failure;

/// The maximum number of messages read to find a response. Normally the first one matches, unless
/// an earlier response was left unread.
const MESSAGES: usize = 64;

/// The size of the receive buffer in bytes. An error response includes a copy of the request.
const ANSWER: usize = 4 << 10;

/// Sends changes to the kernel.
pub(crate) struct ChangeSocket {
    socket: OwnedFd,
    /// The sequence number of the last request. The lock is held from a request until its response.
    last: Mutex<u32>,
}

/// Opens a non-blocking rtnetlink socket.
pub(crate) fn route_socket() -> nix::Result<OwnedFd> {
    socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkRoute,
    )
}

impl ChangeSocket {
    pub(crate) fn open() -> io::Result<Self> {
        let socket = route_socket()?;
        // Connect to the kernel, so that no other process can send messages to this socket.
        connect(socket.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
        Ok(Self {
            socket,
            last: Mutex::new(0),
        })
    }

    /// Sends one change request, and returns its result.
    pub(crate) fn execute(&self, message: RouteNetlinkMessage, flags: u16) -> Result<(), Failure> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        *last = last.wrapping_add(1);
        let mut request = NetlinkMessage::from(message);
        request.header.flags = NLM_F_REQUEST | NLM_F_ACK | flags;
        request.header.sequence_number = *last;
        request.finalize();
        let mut bytes = vec![0; request.buffer_len()];
        request.serialize(&mut bytes);
        send(self.socket.as_raw_fd(), &bytes, MsgFlags::empty())
            .map_err(|errno| Failure::Refused(errno.into()))?;
        self.answer(*last)
    }

    fn answer(&self, number: u32) -> Result<(), Failure> {
        let mut bytes = [0; ANSWER];
        for _ in 0..MESSAGES {
            let length = match recv(self.socket.as_raw_fd(), &mut bytes, MsgFlags::empty()) {
                Ok(length) => length,
                // ENOBUFS means that the kernel had no memory for a response.
                Err(Errno::EINTR | Errno::ENOBUFS) => continue,
                Err(_) => return Err(Failure::NoAnswer),
            };
            let read = bytes.get(..length).unwrap_or_default();
            let Ok(answer) = NetlinkMessage::<RouteNetlinkMessage>::deserialize(read) else {
                continue;
            };
            if answer.header.sequence_number != number {
                continue;
            }
            if let NetlinkPayload::Error(error) = answer.payload {
                return match error.code {
                    None => Ok(()),
                    Some(_) => Err(Failure::Refused(error.to_io())),
                };
            }
        }
        Err(Failure::NoAnswer)
    }
}
