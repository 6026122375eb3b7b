//! Pure: the state of a network interface.

use std::fmt;
use std::iter;

/// An Ethernet address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Mac(pub [u8; 6]);

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

/// An interface, as the kernel reports it.
///
/// This is a snapshot: an interface that is removed and created again under the same name gets
/// another index, and the Ethernet address of a bond may change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The kernel's index of the interface.
    pub index: u32,
    /// The interface's name: the real one, even if it was looked up by an alternative name.
    pub name: String,
    /// The interface's alternative names.
    pub other_names: Vec<String>,
    /// The interface's Ethernet address; `None` if it is no Ethernet interface (loopback, tunnels).
    pub mac: Option<Mac>,
    /// Whether the interface is set up (`IFF_UP`).
    pub up: bool,
    /// Whether the interface has a carrier (`IFF_LOWER_UP`). A VLAN or bond has none if its
    /// underlying interfaces have none.
    pub carrier: bool,
    /// Whether the interface finds its neighbours by ARP and NDP (no `IFF_NOARP`).
    pub arp: bool,
    /// The routing table of the VRF that the interface belongs to; `None` for the main table.
    pub table: Option<u32>,
    /// Whether the interface is a port of a bridge or bond, which then receives all its traffic.
    pub is_port: bool,
    /// The number of `NETDEV_NOTIFY_PEERS` events since the netlink connection was opened. The
    /// kernel sends one when addresses need to be announced again, after a bond failover or a VM
    /// migration.
    pub notify_peers_count: u32,
}

/// The kernel's index of the loopback interface, in every network namespace (`LOOPBACK_IFINDEX`).
pub(crate) const LOOPBACK: u32 = 1;

impl Link {
    /// Returns whether other machines can be reached through the interface. Loopback reaches none,
    /// nor does a dummy interface, which is an Ethernet interface that does not use ARP.
    pub fn has_neighbours(&self) -> bool {
        let is_dummy = self.mac.is_some() && !self.arp;
        self.index != LOOPBACK && !is_dummy
    }

    /// Returns the interface's name, followed by its alternative names.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        iter::once(&self.name)
            .chain(&self.other_names)
            .map(String::as_str)
    }
}
