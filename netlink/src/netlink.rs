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

use crate::address::{Address, Lifetime, PROTOCOL_MARK, Vip};
use crate::changes::Changes;
use crate::error::{Error, Operation};
use crate::link::Link;
use crate::message;
use crate::mirror::Mirror;
use crate::orders::ChangeSocket;
use crate::request::{Failure, Requests};
use crate::route::{self, Route};
use crate::tables::{AddressKey, Tables};

/// One netlink socket for changes, one for listings and one for notifications, in the network
/// namespace of the thread that opened them.
///
/// All methods take `&self` and may be called concurrently. Changes are made within the call: there
/// is no future that could be dropped, and nothing waits for its turn while the process is stopped.
pub struct Netlink {
    mirror: Arc<Mirror>,
    orders: ChangeSocket,
    // Dropping this ends the tasks of the other two sockets.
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
        let orders = ChangeSocket::open().map_err(refused)?;
        let mut tasks = JoinSet::new();
        let requests = Requests::open(&mut tasks).map_err(refused)?;
        let mirror = Arc::new(Mirror::open(requests).map_err(refused)?);
        let followed = Arc::clone(&mirror);
        tasks.spawn(async move { followed.follow().await });
        Ok(Self {
            mirror,
            orders,
            _tasks: tasks,
        })
    }

    /// Returns a wake-up for changes to an address and to its interface.
    ///
    /// It reports every change from now on, so create it first, and then look.
    pub fn changes(&self, interface: &str, address: IpAddr) -> Changes {
        self.mirror.changes(interface, address)
    }

    /// Reads what the kernel has: interfaces as in `ip link show`, addresses as in
    /// `ip address show`.
    ///
    /// Nothing in the result is older than the call, and it includes everything that the kernel has
    /// acknowledged before. Most calls only read the kernel's latest notifications. The first call
    /// lists everything, and so does one after notifications were lost.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoAnswer`], [`Error::Disconnected`] or [`Error::Refused`].
    pub async fn look<T>(&self, read: impl FnOnce(&Tables) -> T) -> Result<T, Error> {
        self.mirror
            .look(read)
            .await
            .map_err(|failure| failure.during(Operation::Look))
    }

    /// Reads the same as [`Netlink::look`], or returns `None` if that would need a listing.
    pub fn glance<T>(&self, read: impl FnOnce(&Tables) -> T) -> Option<T> {
        self.mirror.glance(read)
    }

    /// Regards an address that has no mark as ours from now on, and changes nothing in the kernel.
    pub fn claim(&self, link: &Link, vip: Vip) {
        self.mirror.claim(AddressKey::exact(link.index, vip));
    }

    /// Looks up an interface by its name or by an alternative name; returns `None` if there is
    /// none.
    ///
    /// # Errors
    ///
    /// The same as for [`Netlink::look`].
    pub async fn link(&self, name: &str) -> Result<Option<Link>, Error> {
        self.look(|tables| tables.link(name).cloned()).await
    }

    /// Lists the IPv4 and IPv6 addresses of an interface. An interface that no longer exists has
    /// none.
    ///
    /// # Errors
    ///
    /// The same as for [`Netlink::look`].
    pub async fn addresses(&self, link: &Link) -> Result<Vec<Address>, Error> {
        let index = link.index;
        self.look(|tables| tables.addresses(index).cloned().collect())
            .await
    }

    pub(crate) fn requests(&self) -> &Requests {
        self.mirror.requests()
    }

    /// Adds an address that the interface does not have, for `lifetime`
    /// (`ip address add VIP dev LINK valid_lft N`, with [`crate::PROTOCOL_MARK`]).
    ///
    /// The add is exclusive: an address that is already there stays as it is, whoever added it.
    /// IPv4 allows the same address twice with different prefix lengths. So an exclusive add does
    /// not reveal an address that somebody else has added with another prefix length: list the
    /// addresses before adding.
    ///
    /// By default, an IPv6 address can be used at once (no duplicate address detection), and is
    /// never chosen as the source of this host's own connections. [`crate::Ipv6Options`] changes that.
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

    /// Restarts the lifetime of an address in place (`ip address change VIP dev LINK valid_lft N`):
    /// nothing is removed meanwhile, and no packet is lost.
    ///
    /// An address that has expired or was removed does not come back. The kernel has no request
    /// that means "only if it is there", but this one is made so that the kernel cannot carry it
    /// out for an address that it would have to add first. The caller must still make sure that its
    /// lease lasts, before this call *and after it*, and must remove the address if it does not.
    ///
    /// The call takes over whatever address is there, marked or not, so refresh only an address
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

    /// Adds a route to the network of an address that this host has as a single host, /32 or /128
    /// (`ip route append NETWORK dev LINK src ADDRESS`). `network` is the address with the prefix
    /// length of its network.
    ///
    /// The route does what the prefix length of an address does, but no address of others ever
    /// depends on it, and any other route to that network takes precedence. It goes with the
    /// address, whatever has happened to this process; an IPv6 route goes within a minute, unless
    /// it is added again.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NotThere`] if an IPv4 address is not there, or [`Error::Permission`],
    /// [`Error::NoInterface`], [`Error::InterfaceDown`], [`Error::Refused`] or [`Error::NoAnswer`].
    pub fn add_route(&self, link: &Link, network: Vip) -> Result<(), Error> {
        let request = RouteNetlinkMessage::NewRoute(route::to_network(link, network));
        // There may be another route to the same network, from an address that others have added.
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

    /// Adds a route through `link` unless it is there, before others that are as good (`ip route prepend`). An IPv6 route goes
    /// within a minute, unless it is added again.
    ///
    /// # Errors
    ///
    /// Returns the kernel's answer.
    pub fn prepend_route(&self, route: &Route, link: Option<&Link>) -> io::Result<()> {
        let request = RouteNetlinkMessage::NewRoute(route.message(link));
        Ok(self.change_route(request, NLM_F_CREATE)?)
    }

    /// Removes a route of [`Netlink::prepend_route`], if it is there.
    ///
    /// # Errors
    ///
    /// Returns the kernel's answer.
    pub fn delete_route(&self, route: &Route, link: Option<&Link>) -> io::Result<()> {
        let request = RouteNetlinkMessage::DelRoute(route.message(link));
        Ok(self.change_route(request, 0)?)
    }

    /// Adds or deletes a route. It is no failure if the route is already there, or already gone with
    /// its interface.
    fn change_route(&self, request: RouteNetlinkMessage, flags: u16) -> Result<(), Failure> {
        let adds = matches!(request, RouteNetlinkMessage::NewRoute(_));
        let result = self.orders.carry_out(request, flags);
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
        match self.orders.carry_out(request, flags) {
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

    /// Removes exactly this address, identified by interface, address and prefix length
    /// (`ip address delete VIP dev LINK`). When the call returns, this host no longer accepts
    /// packets to the address.
    ///
    /// The caller must know whose address it is ([`Address::is_ours`]).
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`], [`Error::Refused`] or [`Error::NoAnswer`].
    pub fn remove(&self, link: &Link, vip: Vip) -> Result<Removed, Error> {
        let request = RouteNetlinkMessage::DelAddress(message::exact(link.index, vip));
        let answer = self.orders.carry_out(request, 0);
        self.mirror.removed(&AddressKey::exact(link.index, vip));
        match answer {
            Ok(()) => Ok(Removed::Yes),
            Err(failure) if failure.errno().is_some_and(means_absent) => Ok(Removed::WasAbsent),
            Err(failure) => Err(failure.during(Operation::Remove(vip, link.name.clone()))),
        }
    }
}

/// Returns the entry of an address that was added, for the case that the kernel has not reported
/// it.
fn added(vip: Vip, lifetime: Lifetime) -> Address {
    Address {
        address: vip.address(),
        prefix: vip.prefix(),
        valid: lifetime
            .as_secs()
            .map(|seconds| Duration::from_secs(seconds.into())),
        created: None,
        protocol: Some(PROTOCOL_MARK),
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

/// Returns whether there is no such address, no such interface, or no address of the family on it.
fn means_absent(errno: i32) -> bool {
    matches!(errno, libc::EADDRNOTAVAIL | libc::ENODEV | libc::ENXIO)
}
