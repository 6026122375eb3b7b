//! Detects changes that other programs make to the fence's nftables tables.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::sockopt::{RcvBuf, RcvBufForce};
use nix::sys::socket::{MsgFlags, recv, setsockopt};
use tokio::io::unix::AsyncFd;

use super::message::{Answer, TABLE, answers, is_text};
use super::{attribute, commit};

/// The maximum number of datagrams read before yielding to other tasks. It is enough to empty the
/// socket, so that one change is not reported twice.
const NOTIFICATIONS: usize = 4096;

/// The size of the socket's receive queue in bytes. It is large because another program may load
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
        // `SO_RCVBUFFORCE` fails in a user namespace, so fall back to `SO_RCVBUF`, which the kernel
        // caps. The smaller queue still holds the notifications from restoring the fence, and an
        // overflow is detected.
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

    /// Waits until the fence's tables, chains or rules may have been changed through a netlink
    /// socket other than `port`. Changes to set elements are ignored.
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
                        change = change.max(
                            answers(datagram)
                                .filter_map(|message| read(&message, port))
                                .max(),
                        );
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

/// A change that another process has made to the fence's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    /// A table, chain or rule was added or changed, possibly just by another daemon starting up.
    Touched,
    /// One of our nftables tables may have been deleted. Its sets are then gone too, so the VIPs
    /// must be added to them again.
    Removed,
}

fn read(notification: &Answer<'_>, port: u32) -> Option<Change> {
    let (family, kind, about) = notification.of_nftables()?;
    let change = match kind {
        // Versions before 0.4 used a table of the `netdev` family. It comes back if a firewall
        // ruleset that was saved back then is loaded, and its rules may block our VIPs. Report
        // `Removed`, so that the daemon restores its rules. That also deletes the VIPs from the old
        // table.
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
    // All these message types use the same attribute number for the table name.
    let concerns_us = notification.port != port && is_text(about, attribute::TABLE_NAME, TABLE);
    concerns_us.then_some(change)
}
