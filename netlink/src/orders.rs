//! The socket for changes to addresses and routes. Each change is carried out and answered when the
//! call returns.
//!
//! The kernel counts a lifetime from when it reads the request, and a process can be stopped at any
//! instruction. A request that waited in this process for its turn would be sent when the process
//! continues, long after the check of the clock on which it is based: an address that has expired
//! would come back. So nothing waits here. The calling thread sends the message within the call;
//! the kernel carries it out within the send, and queues its answer before the send returns
//! (netlink(7)). The send itself waits for as long as something holds rtnl: only the fence covers that.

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

/// How many messages are read for one answer. There is only one, unless the answer to an earlier
/// request was left unread.
const MESSAGES: usize = 64;

/// The size of the buffer for an answer, in bytes. An answer repeats the request that was refused.
const ANSWER: usize = 4 << 10;

/// Sends changes to the kernel.
pub(crate) struct ChangeSocket {
    socket: OwnedFd,
    /// The sequence number of the last request, which its answer repeats. The lock is held from a
    /// request until its answer.
    last: Mutex<u32>,
}

/// Opens a non-blocking socket to the kernel's links, addresses and routes.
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
        // Messages from any other process than the kernel do not reach a connected socket.
        connect(socket.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
        Ok(Self {
            socket,
            last: Mutex::new(0),
        })
    }

    /// Sends one change, and returns the kernel's answer.
    pub(crate) fn carry_out(
        &self,
        message: RouteNetlinkMessage,
        flags: u16,
    ) -> Result<(), Failure> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        *last = last.wrapping_add(1);
        let mut order = NetlinkMessage::from(message);
        order.header.flags = NLM_F_REQUEST | NLM_F_ACK | flags;
        order.header.sequence_number = *last;
        order.finalize();
        let mut bytes = vec![0; order.buffer_len()];
        order.serialize(&mut bytes);
        send(self.socket.as_raw_fd(), &bytes, MsgFlags::empty())
            .map_err(|errno| Failure::Refused(errno.into()))?;
        self.answer(*last)
    }

    fn answer(&self, number: u32) -> Result<(), Failure> {
        let mut bytes = [0; ANSWER];
        for _ in 0..MESSAGES {
            let length = match recv(self.socket.as_raw_fd(), &mut bytes, MsgFlags::empty()) {
                Ok(length) => length,
                // ENOBUFS: the kernel had no memory for an answer.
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
