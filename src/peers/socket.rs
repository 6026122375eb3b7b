//! Driver: the process's single UDP socket for peers, with an inbox for each group.
//!
//! The daemon spawns [`PeerSocket::deliver`] as a single task. It reads datagrams, drops those
//! without a valid signature, and puts the rest into the inboxes of the groups that have the
//! secret. The task ends when it is dropped, and is cancel safe: unread datagrams are lost, as any
//! datagram may be.
//!
//! A flood of datagrams costs only the time to read them. They are read in small batches, so that
//! other tasks can run. None is logged above trace level, and none is stored before its signature
//! is verified. An [`Inquiry`] is unsigned, and is answered immediately or not at all.
//!
//! # Many groups
//!
//! A heartbeat shows that the process behind a session is alive, and groups share sessions. So
//! groups that share a secret also share each leader's heartbeats. An idle group lets the socket
//! vouch for it (reply with a promise not to take the lock), and is not woken. In a process with
//! many groups, only some heartbeats get a reply. The newest heartbeat is kept, so that a group can
//! check it before declaring the leader dead.
//!
//! A `LeaderQuery`, which asks a peer whether it still receives a leader's heartbeats, is sent once
//! for all groups, and the reply goes to all of them. Otherwise, losing one datagram among those of
//! a thousand groups would end the session that they all share. An incoming `LeaderQuery` is
//! answered once, by the first group that knows its sender, since the sender need not belong to
//! every group.
//!
//! On a leader, the socket repeats the heartbeat once for all groups. When the groups stop sending,
//! the repeats continue for less than the other hosts' heartbeat timeout.

mod audiences;
mod confirms;
mod counts;
mod delegation;
mod inbox;
mod inboxes;
mod listeners;
mod repeats;
mod vouching;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use nix::sys::socket::sockopt::{RcvBuf, RcvBufForce};
use nix::sys::socket::{SockaddrStorage, sendto, setsockopt};
use thiserror::Error;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::Notify;
use tokio::time::sleep;
use tracing::{info, trace};
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::candidate::{Contact, Secret};
use vip_core::election::machine::LONGEST_SPARSE_BEAT;
use vip_core::election::peer::{Datagram, GroupId, Message};
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;

use self::confirms::Confirms;
pub use self::counts::Counts;
use self::counts::count;
pub use self::inbox::Inbox;
use self::inboxes::{InboxState, SharedInboxes};
pub(crate) use self::listeners::Listeners;
use self::repeats::Repeat;
use self::vouching::Vouching;
use crate::peers::Received;
use crate::peers::wire::inquiry::Inquiry;
use crate::peers::wire::list::{self, Part};
use crate::peers::wire::{Key, SecretId, Unverified, vouch};

/// The size of the socket's receive buffer in bytes. The default holds about 250 datagrams, but a
/// leader sends a list of client connections for each VIP, and these must not crowd out heartbeats.
const BUFFER: usize = 1 << 20;

/// The maximum number of datagrams read before yielding to other tasks.
const READ_BATCH: usize = 32;

/// A group whose heartbeat interval is at most this long is not woken by heartbeat replies. It
/// processes them when it sends its next heartbeat.
const NO_WAKE_INTERVAL: Duration = Duration::from_millis(50);

/// How long a query to a peer ("do you still hear the leader?") is remembered, so that its reply
/// can be matched to it.
const REMEMBERED: Duration = Duration::from_secs(5);

/// The longest time for which the socket's task sleeps while it monitors heartbeats. The task also
/// sleeps this long after a failed read from the socket.
const PAUSE: Duration = Duration::from_millis(100);

/// The interval between attempts to bind the UDP port.
const BIND_PAUSE: Duration = Duration::from_secs(1);

/// The socket could not be opened.
#[derive(Debug, Error)]
#[error("cannot listen for other hosts on UDP {listen}")]
pub struct BindError {
    /// The address that it should have listened on.
    pub listen: SocketAddr,
    /// The kernel's error.
    #[source]
    pub source: io::Error,
}

/// A callback that returns whether the interface that leads to an IP address has a carrier.
#[derive(Clone)]
struct Carriers(Arc<dyn Fn(IpAddr) -> bool + Send + Sync>);

impl fmt::Debug for Carriers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Carriers")
    }
}

/// A callback that receives the lists of client connections that other hosts send.
#[derive(Clone)]
struct Lists(Arc<dyn Fn(Part) + Send + Sync>);

impl fmt::Debug for Lists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Lists")
    }
}

/// The socket, and the inboxes that it fills. Clones share both.
#[derive(Clone, Debug)]
pub struct PeerSocket {
    /// The socket and its address, once it is open.
    bound: Arc<OnceLock<(AsyncFd<UdpSocket>, SocketAddr)>>,
    wanted: SocketAddr,
    inboxes: Arc<Mutex<BTreeMap<SecretId, SharedInboxes>>>,
    /// Notified when an inbox is opened.
    opened: Arc<Notify>,
    repeats: Arc<Mutex<BTreeMap<Route, Repeat>>>,
    /// The queries recently sent to peers, each asking whether that peer still hears a leader.
    queries: Arc<Mutex<VecDeque<SentQuery>>>,
    /// The peers' queries ("do you still hear the leader?") that were answered recently, by sender,
    /// leader and sequence number. This keeps several groups from answering the same one.
    answered: Arc<Mutex<VecDeque<(Route, u64)>>>,
    /// The groups for which this process has ever sent a heartbeat.
    led: Arc<Mutex<BTreeSet<GroupId>>>,
    confirms: Arc<Confirms>,
    counts: Arc<Counts>,
    vouching: Arc<Vouching>,
    reading: Arc<Mutex<Reading>>,
    carriers: Option<Carriers>,
    lists: Option<Lists>,
}

/// Tracks when the socket's task last ran, in order to detect pauses of this process.
#[derive(Debug, Default)]
struct Reading {
    last: Timestamp,
    /// When the task last resumed after a pause of this process.
    resumed: Timestamp,
}

/// A peer's address and secret, and the leader session that a datagram concerns.
type Route = (SocketAddr, Secret, SessionId);

/// A sent query about whether a peer still receives a leader's heartbeats.
#[derive(Debug)]
struct SentQuery {
    /// The peer that was queried, and the leader that the query concerns.
    route: Route,
    sequence: u64,
    at: Timestamp,
    /// The answer, if one has arrived.
    answer: Option<Received>,
}

impl PeerSocket {
    /// Opens the socket. `[::]` receives both families if `net.ipv6.bindv6only` is 0, which is the
    /// default. On a kernel without IPv6, it receives only IPv4.
    ///
    /// # Errors
    ///
    /// When the address does not belong to this host, or the port is taken.
    #[expect(
        clippy::unused_async,
        reason = "it needs a runtime, and callers await it"
    )]
    pub async fn bind(listen: SocketAddr) -> Result<Self, BindError> {
        let socket = Self::unbound(listen);
        socket.try_to_bind()?;
        Ok(socket)
    }

    /// Binds the UDP port if that has not happened yet, and returns the bound socket. A
    /// `PeerSocket` created by [`unbound`](Self::unbound) has no port until this succeeds.
    pub(crate) fn try_to_bind(&self) -> Result<&AsyncFd<UdpSocket>, BindError> {
        if let Some((socket, _)) = self.bound.get() {
            return Ok(socket);
        }
        let listen = self.wanted;
        let bound = match UdpSocket::bind(listen) {
            Err(error) if has_no_ipv6(&error) && listen.ip().is_unspecified() => {
                UdpSocket::bind((Ipv4Addr::UNSPECIFIED, listen.port()))
            }
            bound => bound,
        };
        let failed = |source| BindError { listen, source };
        let socket = bound.map_err(failed)?;
        // Without `CAP_NET_ADMIN`, use the largest buffer that the system allows. A small one works
        // too.
        let _ = setsockopt(&socket, RcvBufForce, &BUFFER)
            .or_else(|_| setsockopt(&socket, RcvBuf, &BUFFER));
        socket.set_nonblocking(true).map_err(failed)?;
        let address = socket.local_addr().map_err(failed)?;
        // Register only for reads, since sends never wait. Tokio's `UdpSocket` would wake the
        // thread after every sent datagram.
        #[expect(
            deprecated,
            reason = "the replacement is unsafe because a type may lie about its descriptor; \
                      `UdpSocket` does not"
        )]
        let socket = AsyncFd::with_interest(socket, Interest::READABLE).map_err(failed)?;
        Ok(&self.bound.get_or_init(|| (socket, address)).0)
    }

    /// Returns a socket that loses all datagrams until it is open. [`deliver`](Self::deliver) keeps trying to open it.
    pub(crate) fn unbound(listen: SocketAddr) -> Self {
        Self {
            wanted: listen,
            bound: Arc::default(),
            inboxes: Arc::default(),
            opened: Arc::default(),
            repeats: Arc::default(),
            queries: Arc::default(),
            answered: Arc::default(),
            led: Arc::default(),
            confirms: Arc::default(),
            counts: Arc::default(),
            vouching: Arc::default(),
            reading: Arc::default(),
            carriers: None,
            lists: None,
        }
    }

    /// Drops outgoing datagrams while the link to their destination is down. The callback `there`
    /// returns whether the link to an IP has a carrier.
    ///
    /// Sending on a dead link makes the kernel retry ARP or NDP once a second. That could delay
    /// traffic for a second after the link returns, long enough for the peer to declare this host
    /// dead.
    #[must_use]
    pub(crate) fn with_carriers(
        self,
        there: impl Fn(IpAddr) -> bool + Send + Sync + 'static,
    ) -> Self {
        let carriers = Some(Carriers(Arc::new(there)));
        Self { carriers, ..self }
    }

    /// Sets the callback for each received part of a list of client connections. `take` must return
    /// quickly.
    #[must_use]
    pub(crate) fn with_lists(self, take: impl Fn(Part) + Send + Sync + 'static) -> Self {
        let lists = Some(Lists(Arc::new(take)));
        Self { lists, ..self }
    }

    /// Returns the socket's local address, with the port that the kernel chose if 0 was requested.
    /// Until the socket is bound, returns the configured address.
    pub fn listen(&self) -> SocketAddr {
        self.bound_to().unwrap_or(self.wanted)
    }

    /// Returns the socket's local address, or `None` if it is not bound yet.
    pub(crate) fn bound_to(&self) -> Option<SocketAddr> {
        self.bound.get().map(|(_, address)| *address)
    }

    /// Returns the counters, which continue to be updated.
    pub fn counts(&self) -> Arc<Counts> {
        Arc::clone(&self.counts)
    }

    /// Opens the inbox of a group that shares its secret with no other group.
    pub fn open(&self, secret: &Secret, group: GroupId) -> Inbox {
        self.open_inbox(secret, None, InboxState::of(group, true, true))
    }

    /// Opens a group's inbox in a process that runs a small number of groups, all with the same
    /// `secret`. The groups share their heartbeats: one datagram per peer every `interval` serves
    /// all of them.
    pub fn open_shared(&self, secret: &Secret, interval: Duration, group: GroupId) -> Inbox {
        let is_slow = interval > NO_WAKE_INTERVAL;
        self.open_inbox(secret, Some(interval), InboxState::of(group, true, is_slow))
    }

    /// Opens a group's handle for sending and receiving datagrams, in a process that runs many
    /// groups with the same `secret`.
    ///
    /// As with `open_shared`, one heartbeat per peer every `interval` serves all groups. But to
    /// save CPU time, only some of the leader's heartbeats wake the group's task.
    pub fn open_sparse(&self, secret: &Secret, interval: Duration, group: GroupId) -> Inbox {
        self.open_inbox(secret, Some(interval), InboxState::of(group, false, false))
    }

    fn open_inbox(&self, secret: &Secret, interval: Option<Duration>, state: InboxState) -> Inbox {
        let key = Key::new(secret);
        let own = key.clone();
        let inside = Arc::new(state);
        let mut slots = lock(&self.inboxes);
        slots.retain(|_, slot| slot.open().next().is_some());
        let slot = slots
            .entry(key.id())
            .or_insert_with(|| SharedInboxes::new(key, interval));
        self.opened.notify_one();
        Inbox {
            number: slot.add(&inside),
            audiences: Arc::clone(&slot.audiences),
            listens_to: None,
            is_leaving: false,
            has_led: false,
            heartbeats: Arc::clone(&slot.heartbeats),
            socket: self.clone(),
            inside,
            interval,
            key: own,
            listeners: Listeners::of(self.clone()),
            last: None,
        }
    }

    /// Runs the socket's I/O loop, until the future is dropped. It delivers received datagrams to
    /// each group's inbox, and periodically resends this host's heartbeats.
    pub async fn deliver(self) {
        let was_open = self.bound_to().is_some();
        let socket = loop {
            match self.try_to_bind() {
                Ok(socket) => break socket,
                Err(_) => sleep(BIND_PAUSE).await,
            }
        };
        if !was_open {
            info!(listen = %self.listen(), "the UDP port is free now; listening for other hosts");
        }
        // One byte more than the longest datagram, so that a longer one is recognised.
        let mut bytes = [0; list::LONGEST + 1];
        loop {
            let wait = self.keep_time();
            let due = async {
                match wait {
                    Some(wait) => sleep(wait).await,
                    None => self.opened.notified().await,
                }
            };
            let readable = tokio::select! {
                biased;
                readable = socket.readable() => readable,
                () = due => continue,
            };
            let read = |socket: &UdpSocket| self.read_batch(socket, &mut bytes);
            match readable.and_then(|_| socket.try_io(Interest::READABLE, read)) {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                    trace!(%error, "cannot receive datagrams from other hosts");
                    sleep(PAUSE).await;
                }
                // The socket is drained, so the next wait yields to other tasks.
                Err(_) => {}
                Ok(()) => tokio::task::yield_now().await,
            }
        }
    }

    /// Sends the shared heartbeats that are due, and notifies groups whose leader's heartbeats are
    /// overdue. Returns the delay until the next call, or `None` if no groups share heartbeats.
    fn keep_time(&self) -> Option<Duration> {
        let slots = lock(&self.inboxes);
        slots.values().find(|slot| slot.interval.is_some())?;
        let now = clock::now();
        lock(&self.reading).record(now);
        let silence = slots
            .values()
            .filter_map(|slot| slot.check_heartbeat_timeouts(now));
        let silence = silence.min();
        drop(slots);
        let wait = self.repeat(now);
        Some(silence.map_or(wait, |at| wait.min(at.since(now))))
    }

    /// Reads some of the datagrams that have arrived.
    fn read_batch(&self, socket: &UdpSocket, bytes: &mut [u8]) -> io::Result<()> {
        for _ in 0..READ_BATCH {
            let (length, from) = socket.recv_from(bytes)?;
            self.dispatch(&bytes[..length], from);
        }
        Ok(())
    }

    fn dispatch(&self, bytes: &[u8], from: SocketAddr) {
        if let Some(inquiry) = Inquiry::parse(bytes) {
            if lock(&self.led).contains(&inquiry.group) {
                self.send(from, &inquiry.answer());
            }
            return;
        }
        let mut slots = lock(&self.inboxes);
        if let Some(sealed) = vouch::Unverified::parse(bytes) {
            return match self.vouching.open(&sealed) {
                Some((by, said)) => {
                    self.confirms.answered(from.ip());
                    count(&self.counts.received, 1);
                    for slot in slots.values() {
                        vouching::deliver(slot, by, &said);
                    }
                }
                None => count(&self.counts.refused, 1),
            };
        }
        if let Some(sealed) = list::Unverified::parse(bytes) {
            let slot = slots.get(&sealed.to());
            let part = slot.and_then(|slot| Some((slot, sealed.open(&slot.key)?)));
            let part = part.filter(|(slot, part)| slot.has(part.head.group));
            return match (part, &self.lists) {
                (Some((_, part)), Some(Lists(take))) => take(part),
                (Some(_), None) => {}
                (None, _) => count(&self.counts.refused, 1),
            };
        }
        let read = Unverified::parse(bytes).and_then(|sealed| {
            let slot = slots.get_mut(&sealed.to())?;
            let datagram = sealed.open(&slot.key)?;
            Some((slot, datagram))
        });
        let Some((slot, datagram)) = read else {
            return count(&self.counts.refused, 1);
        };
        count(&self.counts.received, 1);
        let received = Received {
            at: clock::now(),
            from: (from.ip().to_canonical(), from.port()).into(),
            datagram,
        };
        match (slot.interval, received.datagram.message) {
            (Some(_), Message::Heartbeat { vouch_request, .. }) => {
                let to = received.from;
                let asleep = slot.put_heartbeat(received);
                return self.vouch_by_proxy(&slot.key, to, vouch_request, &asleep);
            }
            (Some(_), Message::LeaderHeard { query: queried, .. }) => {
                let mut queries = lock(&self.queries);
                // Queries to several hosts can have the same sequence number.
                let alike = queries.iter_mut().filter(|one| one.sequence == queried);
                let Some(query) = alike.max_by_key(|one| one.route.0 == received.from) else {
                    return;
                };
                query.answer = Some(received.clone());
            }
            _ => {}
        }
        let lost = slot.put(&received);
        count(&self.counts.overrun, lost);
    }

    /// Signs and sends a datagram. It is dropped if the send buffer is full, there is no route, or
    /// the socket does not support the address family.
    fn send_datagram(&self, contact: &Contact, datagram: &Datagram) {
        let key = self.vouching.key_of(&contact.secret);
        let request = self
            .vouching
            .prepare_request(contact.secret, &key, datagram);
        let Some(bytes) = key.sign(request.as_ref().unwrap_or(datagram)) else {
            count(&self.counts.unsent, 1);
            trace!(
                ?datagram,
                "cannot send a session ID to other hosts, because Consul returned an ID that is \
                 not a UUID"
            );
            return;
        };
        self.send(contact.address, &bytes);
    }

    pub(crate) fn send(&self, to: SocketAddr, bytes: &[u8]) {
        let there = self.carriers.as_ref();
        let has_carrier = there.is_none_or(|Carriers(there)| there(to.ip()));
        let Some((socket, listen)) = self.bound.get().filter(|_| has_carrier) else {
            return count(&self.counts.unsent, 1);
        };
        let address = as_seen_from(listen.is_ipv6(), to);
        let flags = self.confirms.take_flags(to.ip());
        match sendto(
            socket.as_raw_fd(),
            bytes,
            &SockaddrStorage::from(address),
            flags,
        ) {
            Ok(_) => count(&self.counts.sent, 1),
            Err(error) => {
                count(&self.counts.unsent, 1);
                trace!(%address, %error, "a datagram could not be sent");
            }
        }
    }
}

impl Reading {
    fn record(&mut self, now: Timestamp) {
        if self.is_late(now) {
            self.resumed = now;
        }
        self.last = now;
    }

    /// Returns whether the socket's task has missed a run. While groups share heartbeats, it runs
    /// at least once every [`PAUSE`].
    fn is_late(&self, now: Timestamp) -> bool {
        now.since(self.last) > 2 * PAUSE
    }

    fn has_gone_on_since(&self, then: Timestamp, now: Timestamp) -> bool {
        self.resumed < then && !self.is_late(now)
    }
}

/// Converts an address for sending: a socket for both families needs IPv4 addresses in their mapped
/// form (RFC 4291, section 2.5.5.2).
fn as_seen_from(is_ipv6: bool, address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(v4) if is_ipv6 => (v4.to_ipv6_mapped(), address.port()).into(),
        IpAddr::V4(_) | IpAddr::V6(_) => address,
    }
}

fn has_no_ipv6(error: &io::Error) -> bool {
    error.raw_os_error() == Some(nix::libc::EAFNOSUPPORT)
}
