//! The errors of this crate, with messages for the operator.

use std::io;
use std::net::{IpAddr, SocketAddr};

use crate::address::Vip;

/// A failed kernel operation.
///
/// Each well-known error code has its own variant; [`Error::Refused`] covers the rest.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The process lacks a capability.
    #[error("{operation}: {capability} is missing; run as root or grant it")]
    Permission {
        /// The operation that failed.
        operation: Operation,
        /// The missing capability.
        capability: &'static str,
    },
    /// The interface does not exist, or no longer exists.
    #[error("{0}: the interface no longer exists; restore it, or configure another interface")]
    NoInterface(Operation),
    /// The interface already has the address, whoever added it.
    #[error(
        "{0}: the VIP is already on the interface; remove it, or stop the program that adds it"
    )]
    AlreadyThere(Operation),
    /// The address to refresh, or to add a route for, has expired or has been removed.
    #[error("{0}: the VIP is no longer on the interface")]
    NotThere(Operation),
    /// The interface accepts no IPv6 addresses.
    #[error(
        "{0}: IPv6 is disabled on the interface; set net.ipv6.conf.<interface>.disable_ipv6 to 0, \
         or remove the IPv6 VIP from the configuration"
    )]
    Ipv6Disabled(Operation),
    /// The interface is down, so nothing can be sent.
    #[error("{0}: the interface is down; bring it up")]
    InterfaceDown(Operation),
    /// The interface has no Ethernet address, or does not use ARP.
    #[error("{0}: the interface does not use ARP or has no Ethernet address")]
    NotEthernet(Operation),
    /// The kernel lacks an nftables feature that the fence needs to mute an expired VIP.
    #[error(
        "{operation}: the kernel lacks {missing}, so a VIP may respond for up to 1.3 s after its \
         lifetime ends"
    )]
    Unsupported {
        /// The operation that failed.
        operation: Operation,
        /// What the kernel lacks.
        missing: KernelFeature,
    },
    /// Another program has removed or changed the nftables table of [`crate::Fence`].
    #[error("{0}: another program removed or changed the nftables table vip-elector")]
    NoFence(Operation),
    /// The kernel refused for another reason.
    #[error("{operation}")]
    Refused {
        /// The operation that failed.
        operation: Operation,
        /// The error that the kernel returned.
        #[source]
        source: io::Error,
    },
    /// The kernel sent no readable response. The operation may still have taken effect.
    #[error(
        "{0}: no response from the kernel; check whether this machine is overloaded, out of \
         memory, or loading a large firewall ruleset"
    )]
    NoAnswer(Operation),
    /// The netlink socket is permanently closed. The operation may still have taken effect.
    #[error("{0}: the netlink connection is closed")]
    Disconnected(Operation),
}

impl Error {
    /// Returns whether a capability is missing, so that a retry is useless.
    pub fn is_permission(&self) -> bool {
        matches!(self, Self::Permission { .. })
    }

    /// Maps the OS error of a failed `operation` to the matching variant.
    pub(crate) fn refused(operation: Operation, source: io::Error) -> Self {
        match (source.raw_os_error(), operation.capability()) {
            // IPv6 is disabled on the interface (EACCES), or in the whole kernel (EOPNOTSUPP).
            (Some(libc::EACCES | libc::EOPNOTSUPP), _) if operation.adds_ipv6() => {
                Self::Ipv6Disabled(operation)
            }
            // A Linux security module returns EACCES instead of EPERM.
            (Some(libc::EPERM | libc::EACCES), Some(capability)) => Self::Permission {
                operation,
                capability,
            },
            (Some(libc::EINVAL | libc::EOPNOTSUPP), _) if operation.needs_address() => {
                Self::NotThere(operation)
            }
            (Some(libc::ENODEV | libc::ENXIO), _) => Self::NoInterface(operation),
            (Some(libc::EEXIST), _) => Self::AlreadyThere(operation),
            (Some(libc::ENETDOWN), _) => Self::InterfaceDown(operation),
            _ => Self::Refused { operation, source },
        }
    }
}

/// A kernel feature that the fence needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KernelFeature {
    /// nf_tables itself. Unlike its optional features, it can be loaded as a module.
    #[error("nf_tables (CONFIG_NF_TABLES)")]
    NfTables,
    /// The kernel's nftables support for IPv4, IPv6 and ARP. vip-elector creates a table for each.
    #[error("nf_tables for IPv4, IPv6 or ARP (CONFIG_NF_TABLES_IPV4, _IPV6, _ARP)")]
    Families,
    /// Set elements whose timeout a rule can renew.
    #[error("nf_tables sets whose timeouts a rule can renew (Linux 4.18, CONFIG_NF_TABLES_SET)")]
    SetTimeouts,
}

/// The operation during which an error occurred. `String` fields are interface names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Operation {
    /// Opening the sockets of [`crate::Netlink`].
    #[error("opening a netlink socket")]
    Open,
    /// Waiting for changes.
    #[error("watching links and addresses")]
    Watch,
    /// Listing links and addresses.
    #[error("listing links and addresses")]
    List,
    /// Adding an address to an interface.
    #[error("adding {0} to {1}")]
    Add(Vip, String),
    /// Refreshing an address on an interface.
    #[error("refreshing {0} on {1}")]
    Refresh(Vip, String),
    /// Removing an address from an interface.
    #[error("removing {0} from {1}")]
    Remove(Vip, String),
    /// Adding a route to the network of an address, through an interface.
    #[error("adding a route to the network of {0} through {1}")]
    AddRoute(Vip, String),
    /// Removing the route to an address's subnet from an interface.
    #[error("removing the route to the network of {0} through {1}")]
    RemoveRoute(Vip, String),
    /// Opening the socket of [`crate::Announcer`].
    #[error("opening a packet socket for announcements")]
    OpenAnnouncer,
    /// Announcing an address on an interface.
    #[error("announcing {0} on {1}")]
    Announce(IpAddr, String),
    /// Probing on an interface whether another machine has an address.
    #[error("probing for {0} on {1}")]
    Probe(IpAddr, String),
    /// Opening or reading the socket of [`crate::Listener`].
    #[error("listening for other machines' ARP and NDP packets")]
    OpenListener,
    /// Opening the socket of [`crate::Connections`], and listing the connections.
    #[error("listing the TCP connections of this host")]
    Connections,
    /// Ending the connection to this remote address.
    #[error("closing the connection of {0}")]
    EndConnection(SocketAddr),
    /// Opening the socket of [`crate::Resets`].
    #[error("opening a raw socket to reset clients")]
    OpenResets,
    /// Resetting the TCP connection between a server (first field) and a client (second field).
    #[error("resetting the connection from {1} to {0}")]
    Reset(SocketAddr, SocketAddr),
    /// Opening [`crate::Fence`].
    #[error("creating the nftables table vip-elector")]
    OpenFence,
    /// Opening the packet sockets that send renewal packets through `lo`. Each such packet restarts
    /// the nftables timeout that lets a VIP's traffic pass.
    #[error("opening a packet socket for lease renewals")]
    OpenRenewals,
    /// Adding a VIP to the fence's nftables sets, before it is added to the named interface.
    #[error("adding {0} on {1} to the nftables fence")]
    Fence(IpAddr, String),
    /// Telling nftables to let this VIP's traffic pass for longer. The daemon does that by sending
    /// a packet on the loopback interface, which triggers one of its own rules.
    #[error("renewing the lease of {0} through lo")]
    Renew(IpAddr),
    /// Removing a VIP from the fence's nftables sets.
    #[error("removing {0} from the nftables fence")]
    Unfence(IpAddr),
    /// Checking that the fence's nftables tables are unmodified.
    #[error("checking the nftables table vip-elector and lease renewals through lo")]
    CheckFence,
    /// Restoring the fence's nftables tables.
    #[error("restoring the nftables table vip-elector")]
    RestoreFence,
}

impl Operation {
    /// Returns the capability whose absence explains an `EPERM` from this operation, if any. Reads
    /// need no capability.
    fn capability(&self) -> Option<&'static str> {
        match self {
            Self::OpenAnnouncer
            | Self::OpenListener
            | Self::OpenResets
            | Self::OpenRenewals
            | Self::Announce(..)
            | Self::Probe(..) => Some("CAP_NET_RAW"),
            Self::Add(..)
            | Self::Refresh(..)
            | Self::Remove(..)
            | Self::AddRoute(..)
            | Self::RemoveRoute(..)
            | Self::EndConnection(_)
            | Self::OpenFence
            | Self::Fence(..)
            | Self::Unfence(_)
            | Self::CheckFence
            | Self::RestoreFence => Some("CAP_NET_ADMIN"),
            // These operations are not blamed on a capability. Reads need none, and when sending a
            // TCP reset or a lease renewal, `EPERM` may mean that a firewall dropped the packet.
            Self::Open
            | Self::Watch
            | Self::List
            | Self::Connections
            | Self::Reset(..)
            | Self::Renew(_) => None,
        }
    }

    fn needs_address(&self) -> bool {
        matches!(self, Self::Refresh(..) | Self::AddRoute(..))
    }

    fn adds_ipv6(&self) -> bool {
        matches!(self, Self::Add(vip, _) | Self::Refresh(vip, _) if vip.address().is_ipv6())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(operation: Operation, errno: i32) -> String {
        Error::refused(operation, io::Error::from_raw_os_error(errno)).to_string()
    }

    #[test]
    fn known_errnos_produce_explanatory_messages() {
        let v4 = Vip::host("192.0.2.9".parse().unwrap());
        let v6 = Vip::host("2001:db8::9".parse().unwrap());
        let eth0 = || "eth0".to_owned();
        let cases = [
            (
                Operation::Add(v4, eth0()),
                libc::EPERM,
                "adding 192.0.2.9/32 to eth0: CAP_NET_ADMIN is missing; run as root or grant it",
            ),
            (
                Operation::OpenAnnouncer,
                libc::EPERM,
                "opening a packet socket for announcements: CAP_NET_RAW is missing; run as root or grant it",
            ),
            (
                Operation::Add(v4, eth0()),
                libc::EACCES,
                "adding 192.0.2.9/32 to eth0: CAP_NET_ADMIN is missing; run as root or grant it",
            ),
            (
                Operation::Add(v6, eth0()),
                libc::EACCES,
                "adding 2001:db8::9/128 to eth0: IPv6 is disabled on the interface; set \
                 net.ipv6.conf.<interface>.disable_ipv6 to 0, or remove the IPv6 VIP from the \
                 configuration",
            ),
            (
                Operation::Add(v4, eth0()),
                libc::EEXIST,
                "adding 192.0.2.9/32 to eth0: the VIP is already on the interface; remove it, or \
                 stop the program that adds it",
            ),
            (
                Operation::Refresh(v4, eth0()),
                libc::ENODEV,
                "refreshing 192.0.2.9/32 on eth0: the interface no longer exists; restore it, or \
                 configure another interface",
            ),
            (
                Operation::Announce(v4.address(), eth0()),
                libc::ENETDOWN,
                "announcing 192.0.2.9 on eth0: the interface is down; bring it up",
            ),
            (
                Operation::OpenFence,
                libc::EPERM,
                "creating the nftables table vip-elector: CAP_NET_ADMIN is missing; run as root \
                 or grant it",
            ),
            // This `EPERM` comes from a seccomp filter, not from a missing capability.
            (Operation::Open, libc::EPERM, "opening a netlink socket"),
            // For other error codes, the message omits the cause, which is in `source()`.
            (
                Operation::Remove(v4, eth0()),
                libc::EINVAL,
                "removing 192.0.2.9/32 from eth0",
            ),
        ];
        for (operation, errno, expected) in cases {
            assert_eq!(message(operation, errno), expected);
        }
    }
}
