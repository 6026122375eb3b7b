//! Caches the kernel's links and addresses ([`Tables`]), and updates the cache from netlink
//! notifications. The process thus needs one dump in total, instead of one per read.
//!
//! # Why the cache is correct
//!
//! - A lost notification is always detected. If the socket's buffer overflows, the next read fails
//!   with `ENOBUFS` (netlink(7)), and the tables are dumped again. A message that cannot be parsed
//!   is treated as lost.
//! - A read returns nothing older than its call, because it first processes all queued
//!   notifications.
//! - A dump is never mixed with older notifications. After a loss, the queue is emptied, and is not
//!   read again until the dump has finished. Anything queued by then is newer than the dump, or
//!   repeats it.
//! - A change that the kernel has acknowledged is visible to every later read, because the kernel
//!   queues the notification before the acknowledgement. The one exception is an IPv6 address that
//!   skips duplicate address detection, for which a kernel thread sends the notification later.
//!   Then the acknowledgement stands in for the notification ([`PendingAddress`]); if the outcome
//!   is uncertain, the tables are dumped again.

use std::io::{self, IoSliceMut};
use std::mem;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use netlink_packet_core::{NetlinkMessage, NetlinkPayload};
use netlink_packet_route::RouteNetlinkMessage;
use nix::errno::Errno;
use nix::sys::socket::sockopt::{RcvBuf, RcvBufForce};
use nix::sys::socket::{MsgFlags, NetlinkAddr, bind, recvmsg, setsockopt};
use rtnetlink::MulticastGroup;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::address::Address;
use crate::change_socket::route_socket;
use crate::changes::{Changes, Readers};
use crate::message;
use crate::request::{Failure, Requests};
use crate::stamp;
use crate::tables::{AddressKey, TableChange, Tables};

/// The size of the socket's receive queue in bytes. It holds several thousand notifications, as
/// when a thousand addresses are added at once. The kernel allocates the memory only on demand.
const BUFFER: usize = 4 << 20;

/// The size of the buffer for the longest message, in bytes. Notifications about links have some
/// kilobytes.
const MESSAGE: usize = 32 << 10;

/// The maximum number of messages read in one go. The kernel cannot produce them faster than they
/// are read, so this only guards against an endless loop.
const MESSAGES: usize = 100_000;

pub(crate) struct Mirror {
    socket: AsyncFd<OwnedFd>,
    requests: Requests,
    state: Mutex<State>,
    listing: tokio::sync::Mutex<()>,
}

struct State {
    tables: Tables,
    readers: Readers,
    /// Whether the tables match the kernel's once all queued notifications have been read.
    fresh: bool,
    /// Whether a change may have happened during the current dump, so that another dump is needed.
    missed: bool,
    closed: bool,
    expected: Vec<(AddressKey, PendingStatus)>,
    message: Box<[u8]>,
}

/// Whether a removal was reported for an address while the request to add it was in flight.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PendingStatus {
    Unnotified,
    Removed,
}

impl Mirror {
    /// Opens the socket and subscribes to link and address notifications. The initial dump is
    /// deferred until the first read.
    pub(crate) fn open(requests: Requests) -> io::Result<Self> {
        let groups = [
            MulticastGroup::Link,
            MulticastGroup::Ipv4Ifaddr,
            MulticastGroup::Ipv6Ifaddr,
        ];
        let mask = groups
            .iter()
            .fold(0, |mask, group| mask | 1 << (*group as u32 - 1));
        let socket = route_socket()?;
        // Exceeding the system's buffer limit needs `CAP_NET_ADMIN` in the initial user namespace.
        // Without it, use the largest buffer allowed.
        setsockopt(&socket, RcvBufForce, &BUFFER)
            .or_else(|_| setsockopt(&socket, RcvBuf, &BUFFER))?;
        bind(socket.as_raw_fd(), &NetlinkAddr::new(0, mask))?;
        #[expect(
            deprecated,
            reason = "the replacement is unsafe because a type may lie about its descriptor; \
                      `OwnedFd` does not"
        )]
        let socket = AsyncFd::with_interest(socket, Interest::READABLE)?;
        Ok(Self {
            socket,
            requests,
            state: Mutex::new(State {
                tables: Tables::default(),
                readers: Readers::default(),
                fresh: false,
                missed: false,
                closed: false,
                expected: Vec::new(),
                message: vec![0; MESSAGE].into(),
            }),
            listing: tokio::sync::Mutex::new(()),
        })
    }

    /// Subscribes to changes of an interface and of an IP address.
    pub(crate) fn changes(&self, interface: &str, address: std::net::IpAddr) -> Changes {
        self.lock().readers.add(interface, address)
    }

    /// Calls `read` with up-to-date tables, dumping them from the kernel first if the cache is
    /// stale.
    pub(crate) async fn read_fresh<T>(
        &self,
        read: impl FnOnce(&Tables) -> T,
    ) -> Result<T, Failure> {
        if let Some(state) = self.caught_up()? {
            return Ok(read(&state.tables));
        }
        let _one_at_a_time = self.listing.lock().await;
        // Another caller may have refreshed the cache while we waited for the lock.
        if let Some(state) = self.caught_up()? {
            return Ok(read(&state.tables));
        }
        self.lock().missed = false;
        let links = self.requests.dump(&message::all_links()).await?;
        let addresses = self.requests.dump(&message::all_addresses()).await?;
        let mut state = self.lock();
        let table_changes = links
            .iter()
            .chain(&addresses)
            .filter_map(message::table_change);
        state.replace(table_changes);
        let (stamp, now) = (stamp::now(), SystemTime::now());
        let leases = addresses.iter().filter_map(|address| {
            let (key, age) = message::lease_age(address, stamp?)?;
            Some((key, now.checked_sub(age)?))
        });
        state.tables.set_leases(leases.collect());
        // Apply the notifications that arrived during the dump. Losing some does not matter to this
        // caller: the dump alone covers every change made before the call.
        state.catch_up(&self.socket)?;
        Ok(read(&state.tables))
    }

    /// Returns the socket for querying data that is not cached, such as routes and neighbours.
    pub(crate) const fn requests(&self) -> &Requests {
        &self.requests
    }

    /// Calls `read` with the cached tables. Returns `None` if the cache is stale.
    pub(crate) fn read_cached<T>(&self, read: impl FnOnce(&Tables) -> T) -> Option<T> {
        let state = self.caught_up().ok()??;
        Some(read(&state.tables))
    }

    /// Records that an address is about to be added or refreshed.
    pub(crate) fn anticipate(&self, key: AddressKey) -> PendingAddress<'_> {
        let mut state = self.lock();
        // Queued notifications predate this change, so process them first.
        let _ = state.catch_up(&self.socket);
        state.expected.push((key, PendingStatus::Unnotified));
        PendingAddress {
            mirror: self,
            key,
            outcome: Outcome::Unknown,
        }
    }

    /// Brings the cache up to date after this process has removed an address. If the cache still
    /// lists the address afterwards, it is marked as stale, so that the next read makes a new dump.
    pub(crate) fn removed(&self, key: &AddressKey) {
        let mut state = self.lock();
        let caught_up = state.catch_up(&self.socket);
        if !matches!(caught_up, Ok(true)) || state.tables.has(key) {
            state.mark_stale();
        }
    }

    /// Records in the cache that this process owns an address.
    pub(crate) fn claim(&self, key: AddressKey) {
        self.lock().tables.claim(key);
    }

    /// Updates the cache in the background, and wakes the subscribers that each change affects.
    ///
    /// Runs until the socket fails. Aborting it loses no notifications.
    pub(crate) async fn follow(&self) {
        loop {
            let Ok(mut ready) = self.socket.readable().await else {
                break;
            };
            // The readiness is cleared first, so that a notification that arrives during the read
            // wakes this task again.
            ready.clear_ready();
            match self.read_fresh(|_| ()).await {
                Ok(()) => {}
                Err(Failure::Disconnected) => break,
                // The subscribers will retry the read themselves, and report the error.
                Err(Failure::NoAnswer | Failure::Refused(_)) => self.lock().readers.wake_all(),
            }
        }
        tracing::error!(
            "cannot watch interfaces and addresses, so changes by other programs will be noticed \
             late; restart this service"
        );
        let mut state = self.lock();
        state.closed = true;
        state.readers = Readers::default();
    }

    /// Processes all queued notifications. Returns `None` if the cache is stale and needs a dump.
    fn caught_up(&self) -> Result<Option<MutexGuard<'_, State>>, Failure> {
        let mut state = self.lock();
        let fresh = state.catch_up(&self.socket)?;
        Ok(fresh.then_some(state))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Reads all queued notifications, and returns whether the tables then match the kernel's.
    fn catch_up(&mut self, socket: &AsyncFd<OwnedFd>) -> Result<bool, Failure> {
        if self.closed {
            return Err(Failure::Disconnected);
        }
        if !self.fresh {
            return Ok(false);
        }
        for _ in 0..MESSAGES {
            match receive(socket, &mut self.message) {
                Ok(Some(length)) => self.read_messages(length),
                Ok(None) => {}
                Err(Errno::EAGAIN) => return Ok(self.fresh),
                // The socket has overflowed, so notifications were lost. Keep reading anyway,
                // because the kernel drops all new notifications until the queue has been emptied.
                Err(Errno::ENOBUFS) => self.mark_stale(),
                Err(Errno::EINTR) => {}
                Err(_) => {
                    self.closed = true;
                    return Err(Failure::Disconnected);
                }
            }
        }
        self.mark_stale();
        Ok(false)
    }

    /// Marks the cache as stale, so that the next read dumps the kernel's tables again.
    fn mark_stale(&mut self) {
        self.fresh = false;
        self.missed = true;
    }

    fn read_messages(&mut self, length: usize) {
        let mut rest = self.message.get(..length).unwrap_or_default();
        let mut table_changes = Vec::new();
        let mut unreadable = false;
        while !rest.is_empty() {
            let Ok(message) = NetlinkMessage::<RouteNetlinkMessage>::deserialize(rest) else {
                unreadable = true;
                break;
            };
            let length = usize::try_from(message.header.length).unwrap_or(rest.len());
            // Messages begin at multiples of four bytes.
            let length = length.next_multiple_of(4);
            rest = rest.get(length.max(4)..).unwrap_or_default();
            if let NetlinkPayload::InnerMessage(message) = message.payload {
                table_changes.extend(message::table_change(&message));
            }
        }
        if unreadable {
            self.mark_stale();
        }
        for table_change in table_changes {
            self.apply_change(table_change);
        }
    }

    fn apply_change(&mut self, table_change: TableChange) {
        let gone = |key: &AddressKey| match &table_change {
            TableChange::AddressGone { key: gone, .. } => gone == key,
            TableChange::LinkGone(index) => *index == key.index,
            TableChange::Link { .. } | TableChange::Address(..) => false,
        };
        for (key, fate) in &mut self.expected {
            if gone(key) {
                *fate = PendingStatus::Removed;
            }
        }
        if let Some(touched) = self.tables.apply(table_change) {
            self.readers.wake(&touched);
        }
    }

    /// Replaces the cached tables with the contents of a new dump.
    fn replace(&mut self, table_changes: impl Iterator<Item = TableChange>) {
        let mut tables = self.tables.emptied();
        for table_change in table_changes {
            tables.apply(table_change);
        }
        self.tables = tables;
        self.fresh = !mem::take(&mut self.missed);
        self.readers.wake_all();
    }
}

/// A guard for an in-flight request to add or refresh an address.
///
/// Dropping it without recording an outcome marks the cache as stale.
pub(crate) struct PendingAddress<'a> {
    mirror: &'a Mirror,
    key: AddressKey,
    outcome: Outcome,
}

enum Outcome {
    Unknown,
    Added(Address),
    Refused,
}

impl PendingAddress<'_> {
    /// Records that the kernel has acknowledged the change.
    pub(crate) fn acknowledged(mut self, address: Address) {
        self.outcome = Outcome::Added(address);
    }

    /// Records that the kernel has refused the change.
    pub(crate) fn refused(mut self) {
        self.outcome = Outcome::Refused;
    }
}

impl Drop for PendingAddress<'_> {
    fn drop(&mut self) {
        let mut state = self.mirror.lock();
        let caught_up = matches!(state.catch_up(&self.mirror.socket), Ok(true));
        let position = state.expected.iter().position(|(key, _)| *key == self.key);
        let fate = position.map(|position| state.expected.swap_remove(position).1);
        match mem::replace(&mut self.outcome, Outcome::Refused) {
            Outcome::Refused => {}
            Outcome::Added(_) if caught_up && state.tables.has(&self.key) => {
                state.tables.claim(self.key);
            }
            // The kernel has acknowledged the new address, but its notification has not arrived
            // yet. Nothing says that the address has been removed since, so put it into the cache
            // directly.
            Outcome::Added(address) if caught_up && fate == Some(PendingStatus::Unnotified) => {
                state.apply_change(TableChange::Address(self.key, address));
            }
            Outcome::Added(_) | Outcome::Unknown => state.mark_stale(),
        }
    }
}

/// Reads one message from the kernel; `None` for a message from another process.
fn receive(socket: &AsyncFd<OwnedFd>, message: &mut [u8]) -> Result<Option<usize>, Errno> {
    let mut parts = [IoSliceMut::new(message)];
    let received = recvmsg::<NetlinkAddr>(
        socket.get_ref().as_raw_fd(),
        &mut parts,
        None,
        MsgFlags::MSG_DONTWAIT,
    )?;
    if received.flags.contains(MsgFlags::MSG_TRUNC) {
        return Err(Errno::ENOBUFS);
    }
    let of_kernel = received.address.is_some_and(|from| from.pid() == 0);
    Ok(of_kernel.then_some(received.bytes))
}
