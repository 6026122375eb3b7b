//! Notices when somebody else changes the fence's table.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::sockopt::{RcvBuf, RcvBufForce};
use nix::sys::socket::{MsgFlags, recv, setsockopt};
use tokio::io::unix::AsyncFd;

use super::message::{Answer, TABLE, answers, is_text};
use super::{attribute, commit};

/// How many datagrams are read before other tasks get their turn: all that the kernel keeps, so that
/// one change is not reported twice.
const NOTIFICATIONS: usize = 4096;

/// How many bytes of notifications the kernel keeps until they are read. Another program may load
/// thousands of rules at once.
const BUFFER: usize = 4 << 20;

/// The size of the receive buffer in bytes, in which the longest notification fits.
const NOTIFICATION: usize = 32 << 10;

/// The notifications of all changes to nf_tables in this network namespace.
#[derive(Debug)]
pub(super) struct Watch(AsyncFd<OwnedFd>);

impl Watch {
    /// Opens the socket on the current tokio runtime.
    pub(super) fn open() -> io::Result<Self> {
        let socket = commit::open(1 << (libc::NFNLGRP_NFTABLES - 1))?;
        // In a user namespace, the kernel gives less, but more than without being asked: enough for what
        // it tells when the fence is put back. Lost notifications are noticed.
        if setsockopt(&socket, RcvBufForce, &BUFFER).is_err() {
            let _ = setsockopt(&socket, RcvBuf, &BUFFER);
        }
        #[expect(
            deprecated,
            reason = "the replacement is unsafe because a type may lie about its descriptor; \
                      `OwnedFd` does not"
        )]
        AsyncFd::new(socket).map(Self)
    }

    /// Waits until somebody may have changed the table, its chains or its rules, by another socket
    /// than the one with this port. Elements of its sets do not count.
    ///
    /// Cancel safe.
    pub(super) async fn next(&self, port: u32) -> io::Result<Change> {
        let mut bytes = vec![0; NOTIFICATION];
        loop {
            let mut ready = self.0.readable().await?;
            let mut change = None;
            for _ in 0..NOTIFICATIONS {
                match recv(self.0.get_ref().as_raw_fd(), &mut bytes, MsgFlags::empty()) {
                    Ok(length) => {
                        let datagram = bytes.get(..length).unwrap_or_default();
                        change =
                            change.max(answers(datagram).filter_map(|it| read(&it, port)).max());
                    }
                    // Notifications were lost.
                    Err(Errno::ENOBUFS) => change = Some(Change::Removed),
                    Err(Errno::EINTR) => {}
                    Err(Errno::EAGAIN) => {
                        ready.clear_ready();
                        break;
                    }
                    Err(errno) => return Err(errno.into()),
                }
            }
            if let Some(change) = change {
                return Ok(change);
            }
            tokio::task::yield_now().await;
        }
    }
}

/// What somebody else has done to the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    /// Changed its structure, perhaps only as another process that joins does it.
    Touched,
    /// Removed it with all addresses, or perhaps so.
    Removed,
}

fn read(notification: &Answer<'_>, port: u32) -> Option<Change> {
    let (family, kind, about) = notification.of_nftables()?;
    let change = match kind {
        // Loading a ruleset that was saved under a version before 0.4 may put our VIPs back into
        // the `netdev` table, which would mute them.
        libc::NFT_MSG_NEWRULE if family == libc::NFPROTO_NETDEV => Change::Removed,
        _ if family == libc::NFPROTO_NETDEV => return None,
        libc::NFT_MSG_DELTABLE => Change::Removed,
        libc::NFT_MSG_NEWTABLE
        | libc::NFT_MSG_NEWCHAIN
        | libc::NFT_MSG_DELCHAIN
        | libc::NFT_MSG_NEWRULE
        | libc::NFT_MSG_DELRULE => Change::Touched,
        _ => return None,
    };
    // In all of these, the table's name has the same number.
    let concerns_us = notification.port != port && is_text(about, attribute::TABLE_NAME, TABLE);
    concerns_us.then_some(change)
}
