//! The connection to the kernel: reads and changes links and addresses, and reports when they
//! change.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use netlink_packet_core::{NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::address::AddressMessage;
use tokio::task::JoinSet;

use crate::address::{Address, Lifetime, PROTOCOL_ID, Vip};
use crate::change_socket::ChangeSocket;
use crate::changes::Changes;
use crate::error::{Error, Operation};
use crate::link::Link;
use crate::message;
use crate::mirror::Mirror;
use crate::request::{Failure, Requests};
use crate::route::{self, Route};
use crate::tables::{AddressKey, Tables};

/// An rtnetlink connection, in the network namespace of the thread that opened it. It uses separate
/// sockets for changes, dumps and notifications.
///
/// All methods take `&self` and may be called concurrently. Changes are synchronous, so they cannot
/// be cancelled, and none sits in a queue while the process is paused.
pub struct Netlink {
    mirror: Arc<Mirror>,
    change_socket: ChangeSocket,
    // Dropping this aborts the tasks that serve the dump and notification sockets.
    _tasks: JoinSet<()>,
}

impl Netlink {
    /// Opens the sockets, and spawns their tasks on the current tokio runtime. The runtime may be
    /// of either flavour, and must have I/O and time enabled.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] with the kernel's answer.
    pub fn open() -> Result<Self, Error> {
        let refused = |source| Error::refused(Operation::Open, source);
        let change_socket = ChangeSocket::open().map_err(refused)?;
        let mut tasks = JoinSet::new();
        let requests = Requests::open(&mut tasks).map_err(refused)?;
        let mirror = Arc::new(Mirror::open(requests).map_err(refused)?);
        let followed = Arc::clone(&mirror);
        tasks.spawn(async move { followed.follow().await });
        Ok(Self {
            mirror,
            change_socket,
            _tasks: tasks,
        })
    }

    /// Subscribes to changes of an IP address and of its interface.
    ///
    /// Only later changes are reported, so subscribe first, and then read the current state.
    pub fn changes(&self, interface: &str, address: IpAddr) -> Changes {
        self.mirror.changes(interface, address)
    }

    /// Calls `read` with the kernel's current interfaces and addresses, as `ip address show` lists
    /// them.
    ///
    /// Nothing in the tables is older than the call, and they include every change that the kernel
    /// has acknowledged. Most calls only process queued notifications. The first call makes a full
    /// dump, and so does any call after notifications were lost.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoAnswer`], [`Error::Disconnected`] or [`Error::Refused`].
    pub async fn read_fresh<T>(&self, read: impl FnOnce(&Tables) -> T) -> Result<T, Error> {
        self.mirror
            .read_fresh(read)
            .await
            .map_err(|failure| failure.during(Operation::List))
    }

    /// Like [`Netlink::read_fresh`], but never waits. Returns `None` if the cached tables are stale.
    pub fn read_cached<T>(&self, read: impl FnOnce(&Tables) -> T) -> Option<T> {
        self.mirror.read_cached(read)
    }

    /// Marks an address that another program added as ours from now on. Only our cache changes; the
    /// address in the kernel gets no tag (`IFA_PROTO`).
    pub fn claim(&self, link: &Link, vip: Vip) {
        self.mirror.claim(AddressKey::exact(link.index, vip));
    }

    /// Looks up an interface by its name or by an alternative name; returns `None` if there is
    /// none.
    ///
    /// # Errors
    ///
    /// The same as for [`Netlink::read_fresh`].
    pub async fn link(&self, name: &str) -> Result<Option<Link>, Error> {
        self.read_fresh(|tables| tables.link(name).cloned()).await
    }

    /// Lists the IPv4 and IPv6 addresses of an interface. An interface that no longer exists has
    /// none.
    ///
    /// # Errors
    ///
    /// The same as for [`Netlink::read_fresh`].
    pub async fn addresses(&self, link: &Link) -> Result<Vec<Address>, Error> {
        let index = link.index;
        self.read_fresh(|tables| tables.addresses(index).cloned().collect())
            .await
    }

    pub(crate) fn requests(&self) -> &Requests {
        self.mirror.requests()
    }

    /// Adds a VIP to an interface for `lifetime` (`ip address add VIP dev LINK valid_lft N`),
    /// tagged with [`crate::PROTOCOL_ID`].
    ///
    /// The add is exclusive: it fails and changes nothing if the address already exists. However,
    /// IPv4 allows the same address twice with different prefix lengths, so list the addresses
    /// first to detect such a duplicate.
    ///
    /// By default, an IPv6 address can be used at once (no duplicate address detection), and is
    /// never chosen as the source of this host's own connections. [`crate::Ipv6Options`] changes
    /// that.
    ///
    /// # Errors
    ///
    /// Returns [`Error::AlreadyThere`], [`Error::Permission`], [`Error::NoInterface`],
    /// [`Error::Ipv6Disabled`], [`Error::Refused`] or [`Error::NoAnswer`].
    pub fn add(&self, link: &Link, vip: Vip, lifetime: Lifetime) -> Result<(), Error> {
        let operation = Operation::Add(vip, link.name.clone());
        let message = message::add_message(link.index, vip, lifetime);
        self.put(message, vip, lifetime, NLM_F_CREATE | NLM_F_EXCL, operation)
    }

    /// Restarts a VIP's lifetime in place (`ip address change VIP dev LINK valid_lft N`), without
    /// losing packets.
    ///
    /// A VIP that has expired or was removed is not added again. The kernel has no update-only
    /// request, so this one is built to fail if the address is missing. The caller must still check
    /// that its lease is valid before this call *and after it*, and remove the VIP if it is not.
    ///
    /// The call takes over any matching address, whatever its protocol ID, so only refresh a VIP
    /// that is known to be ours.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotThere`], [`Error::Permission`], [`Error::NoInterface`],
    /// [`Error::Ipv6Disabled`], [`Error::Refused`] or [`Error::NoAnswer`].
    pub fn refresh(&self, link: &Link, vip: Vip, lifetime: Lifetime) -> Result<(), Error> {
        let operation = Operation::Refresh(vip, link.name.clone());
        let message = message::refresh_message(link.index, vip, lifetime);
        self.put(message, vip, lifetime, NLM_F_REPLACE, operation)
    }

    /// Adds the subnet route for a VIP that was added as /32 or /128
    /// (`ip route append NETWORK dev LINK src ADDRESS`). `network` is the VIP with its subnet's
    /// prefix length.
    ///
    /// Unlike adding the VIP with that prefix length, this makes no other address depend on the
    /// VIP. Any other route to the subnet takes precedence. The kernel removes an IPv4 route
    /// together with the VIP, even if this process has died. An IPv6 route expires within a minute
    /// unless it is added again.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotThere`] if an IPv4 VIP is not on the interface, or
    /// [`Error::Permission`], [`Error::NoInterface`], [`Error::InterfaceDown`], [`Error::Refused`]
    /// or [`Error::NoAnswer`].
    pub fn add_route(&self, link: &Link, network: Vip) -> Result<(), Error> {
        let request = RouteNetlinkMessage::NewRoute(route::to_network(link, network));
        // For IPv4, append the route, because another address on this host may already have a route
        // to the same subnet.
        let flags = match network.address() {
            IpAddr::V4(_) => NLM_F_CREATE | NLM_F_APPEND,
            IpAddr::V6(_) => NLM_F_CREATE,
        };
        self.change_route(request, flags)
            .map_err(|failure| failure.during(Operation::AddRoute(network, link.name.clone())))
    }

    /// Removes the route of [`Netlink::add_route`], if it is there.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`], [`Error::Refused`] or [`Error::NoAnswer`].
    pub fn remove_route(&self, link: &Link, network: Vip) -> Result<(), Error> {
        let request = RouteNetlinkMessage::DelRoute(route::to_network(link, network));
        self.change_route(request, 0)
            .map_err(|failure| failure.during(Operation::RemoveRoute(network, link.name.clone())))
    }

    /// Adds a route through `link` ahead of others with the same metric (`ip route prepend`),
    /// unless it exists. An IPv6 route expires within a minute unless it is added again.
    ///
    /// # Errors
    ///
    /// Returns the kernel's error.
    pub fn prepend_route(&self, route: &Route, link: Option<&Link>) -> io::Result<()> {
        let request = RouteNetlinkMessage::NewRoute(route.message(link));
        Ok(self.change_route(request, NLM_F_CREATE)?)
    }

    /// Removes a route added by [`Netlink::prepend_route`], if it exists.
    ///
    /// # Errors
    ///
    /// Returns the kernel's error.
    pub fn delete_route(&self, route: &Route, link: Option<&Link>) -> io::Result<()> {
        let request = RouteNetlinkMessage::DelRoute(route.message(link));
        Ok(self.change_route(request, 0)?)
    }

    /// Adds or deletes a route. It is no failure if the route is already there, or already gone with
    /// its interface.
    fn change_route(&self, request: RouteNetlinkMessage, flags: u16) -> Result<(), Failure> {
        let adds = matches!(request, RouteNetlinkMessage::NewRoute(_));
        let result = self.change_socket.execute(request, flags);
        match result.as_ref().err().and_then(Failure::errno) {
            Some(libc::EEXIST) if adds => Ok(()),
            Some(libc::ESRCH | libc::ENODEV) if !adds => Ok(()),
            _ => result,
        }
    }

    fn put(
        &self,
        message: AddressMessage,
        vip: Vip,
        lifetime: Lifetime,
        flags: u16,
        operation: Operation,
    ) -> Result<(), Error> {
        let expected = self
            .mirror
            .anticipate(AddressKey::exact(message.header.index, vip));
        let request = RouteNetlinkMessage::NewAddress(message);
        match self.change_socket.execute(request, flags) {
            Ok(()) => {
                expected.acknowledged(added(vip, lifetime));
                Ok(())
            }
            Err(failure) => {
                if failure.errno().is_some() {
                    expected.refused();
                }
                Err(failure.during(operation))
            }
        }
    }

    /// Removes the address that matches this interface, IP and prefix length
    /// (`ip address delete VIP dev LINK`). When the call returns, this host no longer accepts
    /// packets for it.
    ///
    /// The caller must first check that it owns the address ([`Address::is_ours`]).
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`], [`Error::Refused`] or [`Error::NoAnswer`].
    pub fn remove(&self, link: &Link, vip: Vip) -> Result<Removed, Error> {
        let request = RouteNetlinkMessage::DelAddress(message::exact(link.index, vip));
        let answer = self.change_socket.execute(request, 0);
        self.mirror.removed(&AddressKey::exact(link.index, vip));
        match answer {
            Ok(()) => Ok(Removed::Yes),
            Err(failure) if failure.errno().is_some_and(means_absent) => Ok(Removed::WasAbsent),
            Err(failure) => Err(failure.during(Operation::Remove(vip, link.name.clone()))),
        }
    }
}

/// Builds the cache entry for a newly added VIP, in case the kernel's notification has not arrived.
fn added(vip: Vip, lifetime: Lifetime) -> Address {
    Address {
        address: vip.address(),
        prefix: vip.prefix(),
        valid: lifetime
            .as_secs()
            .map(|seconds| Duration::from_secs(seconds.into())),
        created: None,
        protocol: Some(PROTOCOL_ID),
        tentative: false,
        dad_failed: false,
        is_transient: vip.address().is_ipv6() && !vip.ipv6_options().is_source,
    }
}

/// The result of [`Netlink::remove`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removed {
    /// The address was there, and has been removed.
    Yes,
    /// The address, or its interface, was not there.
    WasAbsent,
}

/// Returns whether `errno` from a removal means that the address or its interface does not exist.
fn means_absent(errno: i32) -> bool {
    matches!(errno, libc::EADDRNOTAVAIL | libc::ENODEV | libc::ENXIO)
}
