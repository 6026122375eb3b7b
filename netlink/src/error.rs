//! The errors of this crate, with messages for the operator.

use std::io;
use std::net::{IpAddr, SocketAddr};

use crate::address::Vip;

/// A step that the kernel did not carry out.
///
/// Each well-known answer of the kernel has its own variant; [`Error::Refused`] covers the rest.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The process lacks a capability.
    #[error("{operation}: {capability} is missing; run as root or grant it")]
    Permission {
        /// What was being done.
        operation: Operation,
        /// The missing capability.
        capability: &'static str,
    },
    /// The interface does not exist, or no longer exists.
    #[error("{0}: the interface does not exist any more; bring it back, or configure another")]
    NoInterface(Operation),
    /// The interface already has the address, whoever added it.
    #[error("{0}: the address is there already; remove it, or stop what adds it")]
    AlreadyThere(Operation),
    /// The address to refresh, or to add a route for, is not there: it has expired, or somebody has
    /// removed it.
    #[error("{0}: the address is not there any more")]
    NotThere(Operation),
    /// The interface accepts no IPv6 addresses.
    #[error(
        "{0}: IPv6 is disabled there; set net.ipv6.conf.<interface>.disable_ipv6 to 0, \
         or take the IPv6 address out of the configuration"
    )]
    Ipv6Disabled(Operation),
    /// The interface is down, so nothing can be sent.
    #[error("{0}: the interface is down; set it up")]
    InterfaceDown(Operation),
    /// The interface has no Ethernet address, or does not use ARP.
    #[error("{0}: the interface does not use ARP or has no Ethernet address")]
    NotEthernet(Operation),
    /// The kernel was built without something that the fence needs, or is too old.
    #[error(
        "{operation}: the kernel has no {missing}; without it, an address may answer for up to 1.3 s \
         after its lifetime"
    )]
    Unsupported {
        /// What was being done.
        operation: Operation,
        /// What the kernel lacks.
        missing: KernelFeature,
    },
    /// Somebody has removed the nftables table of [`crate::Fence`], or changed it.
    #[error("{0}: somebody has removed or changed the nftables table vip-elector")]
    NoFence(Operation),
    /// The kernel refused for another reason.
    #[error("{operation}")]
    Refused {
        /// What was being done.
        operation: Operation,
        /// The kernel's answer.
        #[source]
        source: io::Error,
    },
    /// The kernel gave no readable answer. The step may have been carried out.
    #[error(
        "{0}: no answer from the kernel; see whether this machine is overloaded or out of memory, or is loading a large firewall"
    )]
    NoAnswer(Operation),
    /// The netlink socket is closed for good. The step may have been carried out.
    #[error("{0}: the netlink connection is closed; open a new one")]
    Disconnected(Operation),
}

impl Error {
    /// Returns whether a capability is missing, so that a retry is useless.
    pub fn is_permission(&self) -> bool {
        matches!(self, Self::Permission { .. })
    }

    /// Converts the kernel's answer to `operation` into an error.
    pub(crate) fn refused(operation: Operation, source: io::Error) -> Self {
        match (source.raw_os_error(), operation.capability()) {
            // IPv6 is disabled on the interface (EACCES), or in the whole kernel (EOPNOTSUPP).
            (Some(libc::EACCES | libc::EOPNOTSUPP), _) if operation.adds_ipv6() => {
                Self::Ipv6Disabled(operation)
            }
            // A security module answers EACCES instead of EPERM.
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
    /// nf_tables itself. Unlike its parts, it is a module that can be loaded.
    #[error("nf_tables (CONFIG_NF_TABLES)")]
    NfTables,
    /// The address families of the fence's tables.
    #[error("nf_tables for IPv4, IPv6 or ARP (CONFIG_NF_TABLES_IPV4, _IPV6, _ARP)")]
    Families,
    /// Set elements whose timeout a rule can renew.
    #[error("sets of nf_tables whose timeouts a rule can renew (Linux 4.18, CONFIG_NF_TABLES_SET)")]
    SetTimeouts,
}

/// The step that was being done. Interfaces are given by name.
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
    Look,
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
    /// Removing such a route.
    #[error("removing the route to the network of {0} through {1}")]
    RemoveRoute(Vip, String),
    /// Opening the socket of [`crate::Announcer`].
    #[error("opening a packet socket for announcements")]
    OpenAnnouncer,
    /// Announcing an address on an interface.
    #[error("announcing {0} on {1}")]
    Announce(IpAddr, String),
    /// Asking on an interface whether another machine has an address.
    #[error("asking on {1} whether somebody has {0}")]
    Probe(IpAddr, String),
    /// Opening or reading the socket of [`crate::Listener`].
    #[error("hearing what others say of their addresses")]
    OpenListener,
    /// Opening the socket of [`crate::Connections`], and listing the connections.
    #[error("listing the TCP connections of this host")]
    Connections,
    /// Ending the connection to this remote address.
    #[error("ending the connection of {0}")]
    EndConnection(SocketAddr),
    /// Opening the socket of [`crate::Resets`].
    #[error("opening a raw socket to reset clients")]
    OpenResets,
    /// Making a client (the second address) give up its connection to a server (the first).
    #[error("having {1} give up its connection to {0}")]
    Reset(SocketAddr, SocketAddr),
    /// Opening [`crate::Fence`].
    #[error("making the nftables table vip-elector")]
    OpenFence,
    /// Opening its socket for renewals.
    #[error("opening a packet socket that renews leases")]
    OpenRenewals,
    /// Fencing an address on an interface.
    #[error("fencing {0} on {1}")]
    Fence(IpAddr, String),
    /// Renewing the lease of a fenced address.
    #[error("renewing the lease of {0} through lo")]
    Renew(IpAddr),
    /// Taking an address out of the fence.
    #[error("taking {0} out of the fence")]
    Unfence(IpAddr),
    /// Checking whether the fence is as it was made.
    #[error("checking the nftables table vip-elector, and renewals through lo")]
    CheckFence,
    /// Putting the fence back.
    #[error("putting the nftables table vip-elector back")]
    RestoreFence,
}

impl Operation {
    /// Returns the capability that the operation needs. Looking needs none.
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
            // A firewall that refuses a packet causes the same error as a missing capability.
            Self::Open
            | Self::Watch
            | Self::Look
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
    fn known_answers_of_the_kernel_are_sentences() {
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
                "adding 2001:db8::9/128 to eth0: IPv6 is disabled there; set \
                 net.ipv6.conf.<interface>.disable_ipv6 to 0, or take the IPv6 address out of the \
                 configuration",
            ),
            (
                Operation::Add(v4, eth0()),
                libc::EEXIST,
                "adding 192.0.2.9/32 to eth0: the address is there already; remove it, or stop what adds it",
            ),
            (
                Operation::Refresh(v4, eth0()),
                libc::ENODEV,
                "refreshing 192.0.2.9/32 on eth0: the interface does not exist any more; bring it back, or \
                 configure another",
            ),
            (
                Operation::Announce(v4.address(), eth0()),
                libc::ENETDOWN,
                "announcing 192.0.2.9 on eth0: the interface is down; set it up",
            ),
            (
                Operation::OpenFence,
                libc::EPERM,
                "making the nftables table vip-elector: CAP_NET_ADMIN is missing; run as root or grant it",
            ),
            // The error comes from a filter of system calls, not from a missing capability.
            (Operation::Open, libc::EPERM, "opening a netlink socket"),
            // The message leaves the cause to the error's source.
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
