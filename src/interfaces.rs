//! Applier: reads this host's interfaces without waiting for rtnl, as `getifaddrs` does.

use std::sync::{Arc, OnceLock};

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use vip_netlink::{Netlink, Tables};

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
