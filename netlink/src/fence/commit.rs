//! The netlink socket for nf_tables transactions and dumps.
//!
//! The kernel executes a batch during the send call, and queues its responses before the call
//! returns.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Mutex, PoisonError};

use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_DUMP_INTR};
use nix::errno::Errno;
use nix::sys::socket::sockopt::SndBufForce;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, getsockname,
    recv, send, setsockopt, socket,
};

use super::message::{self, Message};

/// The size of the receive buffer in bytes. No datagram of a dump is larger.
const ANSWER: usize = 32 << 10;

/// The longest batch, in bytes.
const BATCH: usize = 8 << 20;

/// The maximum number of datagrams read for one request.
const PARTS: usize = 1000;

/// The maximum number of attempts at a dump that concurrent changes keep interrupting.
const LISTING_TRIES: usize = 5;

/// Opens an nf_tables netlink socket, subscribed to the multicast groups in the bitmask `groups`.
pub(super) fn open(groups: u32) -> io::Result<OwnedFd> {
    let socket = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkNetFilter,
    )?;
    bind(socket.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
    Ok(socket)
}

/// Sends changes to the kernel, one batch at a time.
#[derive(Debug)]
pub(super) struct Commits {
    socket: OwnedFd,
    /// The socket's netlink port ID. Notifications carry it to identify who made a change.
    pub(super) port: u32,
    /// The last sequence number used. The lock is held from a request until its response.
    last: Mutex<u32>,
}

/// The error for a batch that the kernel rejected. No part of the batch took effect.
#[derive(Debug)]
pub(super) struct Refusal {
    /// The index of the first rejected message, or `None` if the error concerns the whole batch.
    pub(super) message: Option<usize>,
    pub(super) source: io::Error,
}

impl Refusal {
    /// Returns the kind of the message that was refused (`NFT_MSG_*`).
    pub(super) fn of(&self, messages: &[Message]) -> Option<i32> {
        let refused = self.message.and_then(|index| messages.get(index));
        refused.map(|message| message.kind)
    }
}

impl From<Errno> for Refusal {
    fn from(errno: Errno) -> Self {
        let source = errno.into();
        Self {
            message: None,
            source,
        }
    }
}

impl Commits {
    pub(super) fn open() -> io::Result<Self> {
        let socket = open(0)?;
        // Try to enlarge the send buffer, because a batch must fit into it. The default size is
        // enough for restoring about 500 VIPs, so a failure is ignored.
        let _ = setsockopt(&socket, SndBufForce, &BATCH);
        let port = getsockname::<NetlinkAddr>(socket.as_raw_fd())?.pid();
        Ok(Self {
            socket,
            port,
            last: Mutex::new(0),
        })
    }

    /// Commits the messages as one atomic transaction.
    pub(super) fn execute(&self, messages: &[Message]) -> Result<(), Refusal> {
        self.send(messages, message::batch)
    }

    /// Does a dry run: the kernel validates the messages, and then rolls them back.
    pub(super) fn try_out(&self, messages: &[Message]) -> Result<(), Refusal> {
        self.send(messages, message::open_batch)
    }

    fn send(
        &self,
        messages: &[Message],
        encode: fn(&[Message], u32) -> Vec<u8>,
    ) -> Result<(), Refusal> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let first = last.wrapping_add(1);
        let count = messages.len() as u32;
        *last = first.wrapping_add(count).wrapping_add(1);
        let batch = encode(messages, first);
        send(self.socket.as_raw_fd(), &batch, MsgFlags::empty())?;
        let mut done = false;
        let mut refused: Option<(u32, i32)> = None;
        self.read(|answer| {
            // Convert the response's sequence number to a position in this batch. For a stale
            // response to an earlier request, the subtraction wraps around to a huge index, which
            // is ignored below.
            let index = answer.number.wrapping_sub(first);
            match answer.error() {
                Some(0) if index == count => done = true,
                Some(errno) if errno != 0 && index <= count => {
                    refused =
                        Some(refused.map_or((index, errno), |first| first.min((index, errno))));
                }
                _ => {}
            }
            true
        })?;
        match refused {
            Some((index, errno)) => Err(Refusal {
                message: (index as usize).checked_sub(1),
                source: io::Error::from_raw_os_error(errno),
            }),
            None if done => Ok(()),
            None => Err(Errno::ENOMSG.into()),
        }
    }

    /// Returns a consistent dump, retrying if a concurrent change interrupts it.
    pub(super) fn list(&self, request: &Message) -> io::Result<Vec<Vec<u8>>> {
        for _ in 0..LISTING_TRIES {
            match self.send_request(request, NLM_F_DUMP) {
                Err(error) if is_passing(&error) => {}
                listed => return listed,
            }
        }
        Err(Errno::EINTR.into())
    }

    /// Requests a single object. Returns `None` if it does not exist.
    pub(super) fn get(&self, request: &Message) -> io::Result<Option<Vec<u8>>> {
        match self.send_request(request, NLM_F_ACK) {
            Ok(answer) => Ok(answer.into_iter().next()),
            Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn send_request(&self, request: &Message, flags: u16) -> io::Result<Vec<Vec<u8>>> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        *last = last.wrapping_add(1);
        let mut bytes = Vec::new();
        request.encode(*last, flags, &mut bytes);
        send(self.socket.as_raw_fd(), &bytes, MsgFlags::empty())?;
        let mut answers = Vec::new();
        let mut end = None;
        self.read(|answer| {
            if answer.number != *last {
                return true;
            }
            if answer.flags & NLM_F_DUMP_INTR != 0 {
                end = end.or(Some(libc::EINTR));
            }
            match answer.error() {
                Some(errno) => end = end.or(Some(errno)),
                None => answers.extend(answer.of_nftables().map(|(.., shown)| shown.to_vec())),
            }
            answer.error().is_none()
        })?;
        match end {
            Some(0) => Ok(answers),
            Some(errno) => Err(io::Error::from_raw_os_error(errno)),
            None => Err(Errno::ENOMSG.into()),
        }
    }

    /// Passes each queued response to `each`, until the socket is empty or `each` returns false.
    fn read(&self, mut each: impl FnMut(&message::Answer<'_>) -> bool) -> Result<(), Errno> {
        let mut bytes = vec![0; ANSWER];
        for _ in 0..PARTS {
            match recv(self.socket.as_raw_fd(), &mut bytes, MsgFlags::empty()) {
                Ok(length) => {
                    let datagram = bytes.get(..length).unwrap_or_default();
                    // Process the whole datagram, so that no message is mistaken for the response
                    // to a later request.
                    let mut more = true;
                    for answer in message::answers(datagram) {
                        more &= each(&answer);
                    }
                    if !more {
                        return Ok(());
                    }
                }
                Err(Errno::EAGAIN) => return Ok(()),
                // ENOBUFS means that the kernel had no memory for a response.
                Err(Errno::EINTR | Errno::ENOBUFS) => {}
                Err(errno) => return Err(errno),
            }
        }
        Ok(())
    }
}

/// Returns whether an nftables dump failed only because a concurrent change interrupted it. It can
/// then be retried at once.
fn is_passing(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EINTR | libc::EBUSY))
}
