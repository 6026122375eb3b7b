//! Renews a VIP's lease in the fence, by sending packets that the fence's nftables rules match.
//!
//! The IP rules process a packet during the send call. The ARP rules process a frame only when `lo`
//! receives it, which a busy kernel may delay. So the IP packet determines the result, and the ARP
//! frame is sent afterwards. A late frame only extends ARP replies by its delay; it lets no client
//! traffic through.
//!
//! The sender cannot distinguish a drop by our rule from a drop by the host's firewall, and does
//! not notice a lost frame. So the [expected state](Renewals::live) is compared with the nftables
//! sets once a second.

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

/// How many times to try setting a VIP's timeout in nftables. If the process is paused between
/// computing the timeout and sending it, the timeout ends after the lease does, and must be set
/// again. If that happens on every attempt, the VIP's packets are blocked.
const TRIES: usize = 3;

/// How much earlier than its timeout a set element may expire, since the kernel counts in ticks.
const TICK: Duration = Duration::from_millis(10);

/// The fallback destination for IPv6 renewals. Every interface with IPv6 has a route to it.
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

#[derive(Debug)]
pub(super) struct Renewals {
    ipv4: OwnedFd,
    /// The IPv6 socket, or the error from opening it on a kernel without IPv6.
    ipv6: Result<OwnedFd, Errno>,
    arp: OwnedFd,
    /// For each VIP of this process, the time until which the kernel is certain to keep it in
    /// `live`, the nftables set of VIPs whose packets may pass.
    ends: Mutex<BTreeMap<IpAddr, Instant>>,
    /// Held from reading the remaining lease time until the renewal is sent, so that one thread
    /// cannot extend a lease that another has just shortened.
    renewal_lock: Mutex<()>,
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
            renewal_lock: Mutex::default(),
        })
    }

    /// Lets the VIP's traffic through nftables for at most `left()`, the rest of the lease. Returns
    /// whether that succeeded.
    ///
    /// The process may be paused between calling `left` and setting the timeout. So it calls `left`
    /// again afterwards, and shortens a timeout that would outlast the lease.
    pub(super) fn give(
        &self,
        address: IpAddr,
        purpose: Purpose,
        left: impl Fn() -> Duration,
    ) -> io::Result<bool> {
        let _guard = self
            .renewal_lock
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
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
        // The VIP's lease could not be renewed, so have nftables block the VIP after the shortest
        // possible timeout, 20 ms. If less than that is left of the current timeout, change
        // nothing, because setting a new one would postpone the blocking.
        if has_given || self.lasts(address, MUTE.1) {
            self.send(address, Purpose::Renew, MUTE)?;
        }
        Ok(false)
    }

    /// Sends one renewal packet with the given timeout. Returns whether the VIP is now certain to
    /// be in `live`, the nftables set of VIPs whose packets may pass.
    pub(super) fn send(
        &self,
        address: IpAddr,
        purpose: Purpose,
        (step, length): (u8, Duration),
    ) -> io::Result<bool> {
        let end = Instant::now() + length.saturating_sub(TICK);
        // Our nftables rule sets the VIP's timeout when it sees this packet, and then drops the
        // packet. So a drop normally means success, although the host's firewall may have dropped
        // it instead.
        //
        // `Purpose::Renew` has no effect once the previous timeout has expired. So trust such a
        // renewal only if the timeout that we last set is still running.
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

    /// Returns the VIPs that should currently be in the nftables set `live`.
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
        // Routing the packet to loopback fails if IPv6 is disabled on `lo`, so fall back to another
        // destination. Which one does not matter, because our rule in the output hook sees the
        // packet on any route.
        Ok(towards(loopback).or_else(|_| towards(other))?)
    }

    fn ends(&self) -> MutexGuard<'_, BTreeMap<IpAddr, Instant>> {
        self.ends.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
