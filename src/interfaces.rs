//! Applier: reads this host's interfaces and addresses from a cache where possible, because
//! `getifaddrs` blocks on the kernel's rtnl lock.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use tokio::net::TcpSocket;
use vip_netlink::{Link, Netlink, Tables};

/// The netlink connection that caches the kernel's tables. Only the daemon sets it. One-off CLI
/// commands call `getifaddrs` instead, since blocking does them no harm.
static NETLINK: OnceLock<Arc<Netlink>> = OnceLock::new();

/// The flags of `lo` and of dummy interfaces.
const WITHOUT_NEIGHBOURS: InterfaceFlags =
    InterfaceFlags::IFF_LOOPBACK.union(InterfaceFlags::IFF_NOARP);

/// Makes this module use the cache of `netlink` from now on, or that of a new connection if it is
/// `None`.
pub(crate) async fn follow(netlink: Option<Arc<Netlink>>) {
    if let Some(netlink) = netlink.or_else(|| Netlink::open().ok().map(Arc::new)) {
        let _ = netlink.read_fresh(|_| ()).await;
        let _ = NETLINK.set(netlink);
    }
}

/// Applies `read` to the cached kernel tables. Returns `None` if there is no cache, or if it would
/// first need a netlink dump.
pub(crate) fn read_cached<T>(read: impl FnOnce(&Tables) -> T) -> Option<T> {
    NETLINK.get()?.read_cached(read)
}

/// Creates a TCP socket for connecting to `service` through the interface that `interface` selects.
/// The socket is bound to that interface only if it is in a VRF, whose routes would otherwise not
/// apply.
pub(crate) fn tcp_socket(
    service: SocketAddr,
    interface: impl FnOnce(&Tables) -> Option<&Link>,
) -> io::Result<TcpSocket> {
    let socket = match service {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    let link = read_cached(|tables| interface(tables).cloned()).flatten();
    if let Some(port) = link.filter(|link| link.table.is_some()) {
        socket.bind_device(Some(port.name.as_bytes()))?;
    }
    Ok(socket)
}

/// Returns the flags of the interface with this name or address label, or `None` if there is no
/// such interface.
pub(crate) fn flags(name: &str) -> nix::Result<Option<InterfaceFlags>> {
    // Check the cache first, because the ioctl would try to load a kernel module if the interface
    // does not exist.
    Ok(
        match read_cached(|tables| Some(tables.link(name)?.name.clone())) {
            Some(Some(name)) => {
                vip_netlink::interface_flags(&name).map(InterfaceFlags::from_bits_truncate)
            }
            Some(None) if !name.contains(':') => None,
            Some(None) | None => getifaddrs()?
                .find(|one| one.interface_name == name)
                .map(|one| one.flags),
        },
    )
}

/// Returns whether `address` is definitely not on this host. Returns `false` if the addresses
/// cannot be read.
pub(crate) fn lacks_address(address: IpAddr) -> bool {
    finds(address) == Some(false)
}

/// Returns whether this host has `address`, or `None` if the addresses cannot be read.
pub(crate) fn finds(address: IpAddr) -> Option<bool> {
    read_cached(|tables| tables.count(address) > 0)
        .or_else(|| Some(getifaddrs().ok()?.any(|one| ip(&one) == Some(address))))
}

/// Returns whether this host has `address` on an interface other than `lo` or a dummy interface,
/// where load balancers keep a copy on every host. Returns `false` if the addresses cannot be read.
pub(crate) fn exposes_address(address: IpAddr) -> bool {
    let in_tables = read_cached(|tables| {
        let mut links = tables.links().filter(|link| link.has_neighbours());
        links.any(|link| tables.at(link.index, address).next().is_some())
    });
    in_tables.unwrap_or_else(|| {
        let mut entries = getifaddrs().into_iter().flatten();
        entries
            .any(|entry| ip(&entry) == Some(address) && !entry.flags.intersects(WITHOUT_NEIGHBOURS))
    })
}

/// Returns whether this host has `address` on `lo` or a dummy interface, where load balancers keep
/// a copy on every host. A copy on `moves_on`, the interface on which the leader adds the VIP, does
/// not count.
pub(crate) fn has_permanent_copy(address: IpAddr, moves_on: Option<&str>) -> bool {
    let in_tables = read_cached(|tables| {
        let mut links = tables.links().filter(|link| !link.has_neighbours());
        links.any(|link| {
            Some(link.name.as_str()) != moves_on && tables.at(link.index, address).next().is_some()
        })
    });
    in_tables.unwrap_or_else(|| {
        let mut entries = getifaddrs().into_iter().flatten();
        entries.any(|entry| {
            // The name of an IPv4 address with a label is that label, such as `lo:1`.
            let interface = entry.interface_name.split(':').next();
            ip(&entry) == Some(address)
                && entry.flags.intersects(WITHOUT_NEIGHBOURS)
                && interface != moves_on
        })
    })
}

/// Returns the name of a network interface if none of this host's interfaces has a carrier, apart
/// from `lo` and dummy interfaces. Prefers an interface that has an IP address.
pub(crate) fn only_dead_link() -> Option<String> {
    read_cached(|tables| {
        let links = || tables.links().filter(|link| link.has_neighbours());
        let ethernet = links().filter(|link| link.mac.is_some());
        let dead = ethernet.min_by_key(|link| tables.networks(link.index).next().is_none())?;
        links().all(|link| !link.carrier).then(|| dead.name.clone())
    })?
}

/// Returns whether `address` is in the network of an interface that has a carrier. Returns `false`
/// if the interfaces cannot be read.
pub(crate) fn has_link_to(address: IpAddr) -> bool {
    read_cached(|tables| tables.has_link_to(address)).unwrap_or_default()
}

pub(crate) fn ip(one: &InterfaceAddress) -> Option<IpAddr> {
    let own = one.address.as_ref()?;
    let v4 = own.as_sockaddr_in().map(|own| own.ip().into());
    v4.or_else(|| own.as_sockaddr_in6().map(|own| own.ip().into()))
}
