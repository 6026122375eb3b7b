//! Helpers that record which of the peer's datagrams reach a VIP, and which frames the VIP sends.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, socket};

use crate::world::{Anything, Outcome, World};

/// How long before its lease expires a VIP may be muted. Timeouts are rounded down, and this thread
/// may be descheduled.
const EARLY: Duration = Duration::from_millis(60);

pub(super) const fn millis(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// How long after the lease expires a datagram may still arrive. The kernel's clock for timeouts
/// may lag by a few ticks on a busy machine.
const LATE: Duration = Duration::from_millis(20);

/// A test lease, represented by its expiry time.
#[derive(Clone, Copy)]
pub(super) struct Lease(Instant);

impl Lease {
    pub(super) fn of(milliseconds: u64) -> Self {
        Self(Instant::now() + millis(milliseconds))
    }

    pub(super) fn left(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// Returns how long after the lease's end `at` is. The result is negative for an earlier time.
    pub(super) fn milliseconds_past_end(self, at: Instant) -> f64 {
        (at.duration_since(self.0).as_secs_f64() - self.0.duration_since(at).as_secs_f64()) * 1e3
    }
}

/// Datagrams from the peer to an address of this host.
pub(super) struct Traffic {
    pub(super) peer: UdpSocket,
    host: UdpSocket,
}

/// When datagrams were sent, and whether they arrived.
pub(super) type Sent = Vec<(Instant, bool)>;

impl Traffic {
    pub(super) fn new(world: &World, address: IpAddr) -> Result<Self, Anything> {
        let any = if address.is_ipv4() {
            "0.0.0.0:0"
        } else {
            "[::]:0"
        };
        let host = UdpSocket::bind(any)?;
        host.set_nonblocking(true)?;
        let peer = world.peer.enter(|| UdpSocket::bind(any))??;
        peer.connect(SocketAddr::new(address, host.local_addr()?.port()))?;
        // Use a static neighbour entry, because an unanswered ARP or NDP request is only retried
        // after a second.
        let known = [
            "lladdr",
            "02:00:5e:10:00:07",
            "dev",
            "eth0",
            "nud",
            "permanent",
        ];
        let address = address.to_string();
        world
            .peer
            .ip(&[&["neighbour", "replace", &address], &known[..]].concat())?;
        Ok(Self { peer, host })
    }

    /// Sends numbered datagrams for `duration`, and calls `each` after every one.
    pub(super) fn run(
        &self,
        duration: Duration,
        mut each: impl FnMut() -> Outcome,
    ) -> Result<Sent, Anything> {
        let mut sent = Sent::new();
        let end = Instant::now() + duration;
        while Instant::now() < end {
            let number = sent.len() as u32;
            let now = Instant::now();
            // Ignore errors, which may stem from an earlier datagram that was undeliverable.
            let _ = self.peer.send(&number.to_ne_bytes());
            sent.push((now, false));
            self.collect(&mut sent);
            each()?;
            std::thread::sleep(Duration::from_micros(200));
        }
        std::thread::sleep(millis(5));
        self.collect(&mut sent);
        Ok(sent)
    }

    fn collect(&self, sent: &mut Sent) {
        let mut number = [0; 4];
        while matches!(self.host.recv(&mut number), Ok(4)) {
            if let Some((_, arrived)) = sent.get_mut(u32::from_ne_bytes(number) as usize) {
                *arrived = true;
            }
        }
    }
}

/// Asserts that datagrams arrived up to shortly before the end of the lease, and none after it.
pub(super) fn assert_ends(sent: &Sent, lease: Lease) {
    let count = |is_meant: &dyn Fn(Instant) -> bool| {
        let meant = sent.iter().copied().filter(|(at, _)| is_meant(*at));
        let (heard, lost): (Vec<_>, Vec<_>) = meant.partition(|&(_, arrived)| arrived);
        (heard.len(), lost.len())
    };
    let (heard, lost) = count(&|at| at < lease.0 - EARLY);
    assert!(
        heard > 2 && heard > 3 * lost,
        "{heard} arrived, {lost} did not"
    );
    let (late, mute) = count(&|at| at > lease.0 + LATE);
    assert!(
        late == 0 && mute > 2,
        "{late} arrived too late, {mute} did not"
    );
}

/// All frames that arrive at the peer.
pub(super) struct Frames(OwnedFd);

impl Frames {
    pub(super) fn open(world: &World) -> Result<Self, Anything> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let all = SockProtocol::EthAll;
        let listening = world
            .peer
            .enter(|| socket(AddressFamily::Packet, SockType::Raw, flags, all))??;
        Ok(Self(listening))
    }

    /// Counts the frames since the last call that name this address as their source.
    pub(super) fn from(&self, address: IpAddr) -> Result<usize, Anything> {
        let mut count = 0;
        let mut frame = [0; 2048];
        while let Ok(length) = recv(self.0.as_raw_fd(), &mut frame, MsgFlags::empty()) {
            let frame = frame.get(..length).ok_or("too long")?;
            let is_there = |at: usize, bytes: &[u8]| {
                frame.get(at..).is_some_and(|rest| rest.starts_with(bytes))
            };
            count += usize::from(match address {
                IpAddr::V4(address) => {
                    let address = address.octets();
                    is_there(12, &[8, 0]) && is_there(26, &address)
                        || is_there(12, &[8, 6]) && is_there(28, &address)
                }
                IpAddr::V6(address) => {
                    is_there(12, &[0x86, 0xdd]) && is_there(22, &address.octets())
                }
            });
        }
        Ok(count)
    }
}
