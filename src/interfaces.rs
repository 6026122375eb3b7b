//! Applier: reads this host's interfaces without waiting for rtnl, as `getifaddrs` does.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use tokio::net::TcpSocket;
use vip_netlink::{Link, Netlink, Tables};

/// The daemon's copy of the kernel's tables. Commands have none, and may wait.
static NETLINK: OnceLock<Arc<Netlink>> = OnceLock::new();

/// Reads through this connection from now on, or else through a new one.
pub(crate) async fn follow(netlink: Option<Arc<Netlink>>) {
    if let Some(netlink) = netlink.or_else(|| Netlink::open().ok().map(Arc::new)) {
        let _ = netlink.look(|_| ()).await;
        let _ = NETLINK.set(netlink);
    }
}

/// Returns `None` if only a listing can tell.
pub(crate) fn glance<T>(read: impl FnOnce(&Tables) -> T) -> Option<T> {
    NETLINK.get()?.glance(read)
}

/// Opens a socket for a service behind an interface. It is bound to that interface only in a VRF, whose routes would not
/// apply otherwise.
pub(crate) fn tcp_socket(
    service: SocketAddr,
    interface: impl FnOnce(&Tables) -> Option<&Link>,
) -> io::Result<TcpSocket> {
    let socket = match service {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    let link = glance(|tables| interface(tables).cloned()).flatten();
    if let Some(port) = link.filter(|link| link.table.is_some()) {
        socket.bind_device(Some(port.name.as_bytes()))?;
    }
    Ok(socket)
}

/// Returns the flags of an interface, or of the one that has this label.
pub(crate) fn flags(name: &str) -> nix::Result<Option<InterfaceFlags>> {
    // The ioctl would look for a module with the name of an interface that is missing.
    Ok(
        match glance(|tables| Some(tables.link(name)?.name.clone())) {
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

/// Returns whether the kernel says that this host does not have an address.
pub(crate) fn lacks_address(address: IpAddr) -> bool {
    finds(address) == Some(false)
}

/// Returns whether this host has an address, if the kernel tells.
pub(crate) fn finds(address: IpAddr) -> Option<bool> {
    glance(|tables| tables.count(address) > 0)
        .or_else(|| Some(getifaddrs().ok()?.any(|one| ip(&one) == Some(address))))
}

/// Returns whether this host has `address` on an interface other than `lo` or a dummy interface.
/// Load balancers need a copy there on every host. Returns `false` if the kernel does not tell.
pub(crate) fn exposes_address(address: IpAddr) -> bool {
    let in_tables = glance(|tables| {
        let mut links = tables.links().filter(|link| link.has_neighbours());
        links.any(|link| tables.at(link.index, address).next().is_some())
    });
    in_tables.unwrap_or_else(|| {
        let hidden = InterfaceFlags::IFF_LOOPBACK | InterfaceFlags::IFF_NOARP;
        let mut entries = getifaddrs().into_iter().flatten();
        entries.any(|entry| ip(&entry) == Some(address) && !entry.flags.intersects(hidden))
    })
}

pub(crate) fn ip(one: &InterfaceAddress) -> Option<IpAddr> {
    let own = one.address.as_ref()?;
    let v4 = own.as_sockaddr_in().map(|own| own.ip().into());
    v4.or_else(|| own.as_sockaddr_in6().map(|own| own.ip().into()))
}
