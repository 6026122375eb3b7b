//! The sockets that give addresses their time.
//!
//! The rules for IP see a packet within the call that sends it. Those for ARP see a frame when `lo` has received it, which a
//! busy kernel puts off. So IP decides, and ARP is told after it: a late frame prolongs answers to ARP by its delay, and
//! serves nobody.
//!
//! A renewal cannot tell our rule's drop from that of the host's firewall, and does not see a lost frame. So what it
//! [believes](Renewals::live) is compared with the sets once a second.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, sendto, socket,
};

use super::steps::{self, MUTE, Purpose};
use crate::announce::{self, sending_socket};
use crate::link::LOOPBACK;

/// How often a step is chosen before the address is muted.
const TRIES: usize = 3;

/// How much earlier than its step an element may end: the kernel counts in ticks.
const TICK: Duration = Duration::from_millis(10);

/// Every interface with IPv6 has a route to it.
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

#[derive(Debug)]
pub(super) struct Renewals {
    ipv4: OwnedFd,
    /// A kernel may run without IPv6.
    ipv6: Result<OwnedFd, Errno>,
    arp: OwnedFd,
    /// Until when each address of this process is live for sure.
    ends: Mutex<BTreeMap<IpAddr, Instant>>,
    /// Held from a look at the lease until its step is sent, so that no thread undoes what another has shortened.
    turn: Mutex<()>,
}

impl Renewals {
    pub(super) fn open() -> io::Result<Self> {
        let raw = |family| {
            socket(
                family,
                SockType::Raw,
                SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK,
                SockProtocol::Raw,
            )
        };
        Ok(Self {
            arp: sending_socket()?,
            ipv4: raw(AddressFamily::Inet)?,
            ipv6: raw(AddressFamily::Inet6),
            ends: Mutex::default(),
            turn: Mutex::default(),
        })
    }

    /// Lets an address be live until at most `left` is over, and returns whether it is.
    ///
    /// The process may be stopped between its look at the clock and the send. So it looks again afterwards, and shortens a
    /// lease that would last too long.
    pub(super) fn give(
        &self,
        address: IpAddr,
        purpose: Purpose,
        left: impl Fn() -> Duration,
    ) -> io::Result<bool> {
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        let mut has_given = false;
        for _ in 0..TRIES {
            let Some(step @ (_, length)) = steps::within(left()) else {
                break;
            };
            let is_live = self.send(address, purpose, step)?;
            if length <= left() {
                return Ok(is_live);
            }
            has_given = true;
        }
        // This step must not prolong what is about to end.
        if has_given || self.lasts(address, MUTE.1) {
            self.send(address, Purpose::Renew, MUTE)?;
        }
        Ok(false)
    }

    /// Sends one step, and returns whether the address is live for sure.
    pub(super) fn send(
        &self,
        address: IpAddr,
        purpose: Purpose,
        (step, length): (u8, Duration),
    ) -> io::Result<bool> {
        let end = Instant::now() + length.saturating_sub(TICK);
        // The host's own firewall may have dropped a packet that our rules let pass, so the clock has to agree.
        let is_live = self.is_dropped(address, &steps::packet(address, purpose, step))?
            && (purpose == Purpose::Hold || self.lasts(address, Duration::ZERO));
        if is_live {
            self.ends().insert(address, end);
        }
        if let (IpAddr::V4(address), true) = (address, is_live || step == MUTE.0) {
            let frame = steps::arp_frame(address, purpose, step);
            announce::send(&self.arp, LOOPBACK, &frame)?;
        }
        Ok(is_live)
    }

    pub(super) fn forget(&self, address: IpAddr) {
        self.ends().remove(&address);
    }

    /// Returns the addresses that should be live.
    pub(super) fn live(&self) -> Vec<IpAddr> {
        let now = Instant::now();
        self.ends()
            .iter()
            .filter(|(_, end)| now < **end)
            .map(|(address, _)| *address)
            .collect()
    }

    pub(super) fn lasts(&self, address: IpAddr, time: Duration) -> bool {
        self.ends()
            .get(&address)
            .is_some_and(|end| Instant::now() + time < *end)
    }

    fn is_dropped(&self, address: IpAddr, packet: &[u8]) -> io::Result<bool> {
        let (socket, loopback, other) = match address {
            IpAddr::V4(_) => (&self.ipv4, Ipv4Addr::LOCALHOST.into(), address),
            IpAddr::V6(_) => (
                self.ipv6.as_ref().map_err(|error| *error)?,
                Ipv6Addr::LOCALHOST.into(),
                ALL_NODES.into(),
            ),
        };
        let towards = |to: IpAddr| match sendto(
            socket.as_raw_fd(),
            packet,
            &SockaddrStorage::from(SocketAddr::new(to, 0)),
            MsgFlags::empty(),
        ) {
            Err(Errno::EPERM) => Ok(true),
            sent => sent.map(|_| false),
        };
        // Any route leads to the rules, and IPv6 may be off on `lo` alone.
        Ok(towards(loopback).or_else(|_| towards(other))?)
    }

    fn ends(&self) -> MutexGuard<'_, BTreeMap<IpAddr, Instant>> {
        self.ends.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
