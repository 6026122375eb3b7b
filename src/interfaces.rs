//! Applier: reads this host's interfaces without waiting for rtnl, as `getifaddrs` does.

use std::sync::{Arc, OnceLock};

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

/// Returns whether an interface is known to be up and running.
pub(crate) fn is_running(name: &str) -> bool {
    // The kernel would look for a module with the name of an interface that it lacks.
    glance(|tables| tables.link(name).is_some_and(|link| link.name == name)) == Some(true)
        && vip_netlink::is_running(name)
}
