//! The errors of this crate, with messages for the operator.

use std::fmt;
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
    #[error(
        "{operation}: the interface does not exist any more; bring it back, or configure another"
    )]
    NoInterface {
        /// What was being done.
        operation: Operation,
    },
    /// The interface already has the address, whoever added it.
    #[error("{operation}: the address is there already; remove it, or stop what adds it")]
    AlreadyThere {
        /// What was being done.
        operation: Operation,
    },
    /// The address to refresh, or to add a route for, is not there: it has expired, or somebody has
    /// removed it.
    #[error("{operation}: the address is not there any more")]
    NotThere {
        /// What was being done.
        operation: Operation,
    },
    /// The interface accepts no IPv6 addresses.
    #[error(
        "{operation}: IPv6 is disabled there; set net.ipv6.conf.<interface>.disable_ipv6 to 0, \
         or take the IPv6 address out of the configuration"
    )]
    Ipv6Disabled {
        /// What was being done.
        operation: Operation,
    },
    /// The interface is down, so nothing can be sent.
    #[error("{operation}: the interface is down; set it up")]
    InterfaceDown {
        /// What was being done.
        operation: Operation,
    },
    /// The interface has no Ethernet address, or does not use ARP.
    #[error("{operation}: the interface does not use ARP or has no Ethernet address")]
    NotEthernet {
        /// What was being done.
        operation: Operation,
    },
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
    #[error("{operation}: somebody has removed or changed the nftables table vip-elector")]
    NoFence {
        /// What was being done.
        operation: Operation,
    },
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
        "{operation}: no answer from the kernel; see whether this machine is overloaded or out of memory, or is loading a large firewall"
    )]
    NoAnswer {
        /// What was being done.
        operation: Operation,
    },
    /// The netlink socket is closed for good. The step may have been carried out.
    #[error("{operation}: the netlink connection is closed; open a new one")]
    Disconnected {
        /// What was being done.
        operation: Operation,
    },
}

impl Error {
    /// Returns whether a capability is missing, so that a retry is useless.
    pub fn is_permission(&self) -> bool {
        matches!(self, Self::Permission { .. })
    }

    /// Returns whether the connection is gone, so that a new one has to be opened.
    pub fn is_disconnected(&self) -> bool {
        matches!(self, Self::Disconnected { .. })
    }

    /// Converts the kernel's answer to `operation` into an error.
    pub(crate) fn refused(operation: Operation, source: io::Error) -> Self {
        match (source.raw_os_error(), operation.capability()) {
            // IPv6 is disabled on the interface (EACCES), or in the whole kernel (EOPNOTSUPP).
            (Some(libc::EACCES | libc::EOPNOTSUPP), _) if operation.adds_ipv6() => {
                Self::Ipv6Disabled { operation }
            }
            // A security module answers EACCES instead of EPERM.
            (Some(libc::EPERM | libc::EACCES), Some(capability)) => Self::Permission {
                operation,
                capability,
            },
            (Some(libc::EINVAL | libc::EOPNOTSUPP), _) if operation.needs_address() => {
                Self::NotThere { operation }
            }
            (Some(libc::ENODEV | libc::ENXIO), _) => Self::NoInterface { operation },
            (Some(libc::EEXIST), _) => Self::AlreadyThere { operation },
            (Some(libc::ENETDOWN), _) => Self::InterfaceDown { operation },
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Opening the sockets of [`crate::Netlink`].
    Open,
    /// Waiting for changes.
    Watch,
    /// Listing links and addresses.
    Look,
    /// Adding an address to an interface.
    Add(Vip, String),
    /// Refreshing an address on an interface.
    Refresh(Vip, String),
    /// Removing an address from an interface.
    Remove(Vip, String),
    /// Adding a route to the network of an address, through an interface.
    AddRoute(Vip, String),
    /// Removing such a route.
    RemoveRoute(Vip, String),
    /// Opening the socket of [`crate::Announcer`].
    OpenAnnouncer,
    /// Announcing an address on an interface.
    Announce(IpAddr, String),
    /// Asking on an interface whether another machine has an address.
    Probe(IpAddr, String),
    /// Opening or reading the socket of [`crate::Listener`].
    OpenListener,
    /// Opening the socket of [`crate::Connections`], and listing the connections.
    Connections,
    /// Ending the connection to this remote address.
    EndConnection(SocketAddr),
    /// Opening the socket of [`crate::Resets`].
    OpenResets,
    /// Making a client (the second address) give up its connection to a server (the first).
    Reset(SocketAddr, SocketAddr),
    /// Opening [`crate::Fence`].
    OpenFence,
    /// Opening its socket for renewals.
    OpenRenewals,
    /// Fencing an address on an interface.
    Fence(IpAddr, String),
    /// Renewing the lease of a fenced address.
    Renew(IpAddr),
    /// Taking an address out of the fence.
    Unfence(IpAddr),
    /// Checking whether the fence is as it was made.
    CheckFence,
    /// Putting the fence back.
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
        match self {
            Self::Add(vip, _) | Self::Refresh(vip, _) => vip.address().is_ipv6(),
            Self::Open
            | Self::Watch
            | Self::Look
            | Self::Remove(..)
            | Self::AddRoute(..)
            | Self::RemoveRoute(..)
            | Self::OpenAnnouncer
            | Self::OpenListener
            | Self::Connections
            | Self::EndConnection(_)
            | Self::OpenResets
            | Self::Reset(..)
            | Self::Probe(..)
            | Self::Announce(..)
            | Self::OpenFence
            | Self::OpenRenewals
            | Self::Fence(..)
            | Self::Renew(_)
            | Self::Unfence(_)
            | Self::CheckFence
            | Self::RestoreFence => false,
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open => write!(f, "opening a netlink socket"),
            Self::Watch => write!(f, "watching links and addresses"),
            Self::Look => write!(f, "listing links and addresses"),
            Self::Add(vip, interface) => write!(f, "adding {vip} to {interface}"),
            Self::Refresh(vip, interface) => write!(f, "refreshing {vip} on {interface}"),
            Self::Remove(vip, interface) => write!(f, "removing {vip} from {interface}"),
            Self::AddRoute(vip, interface) => {
                write!(
                    f,
                    "adding a route to the network of {vip} through {interface}"
                )
            }
            Self::RemoveRoute(vip, interface) => {
                write!(
                    f,
                    "removing the route to the network of {vip} through {interface}"
                )
            }
            Self::OpenAnnouncer => write!(f, "opening a packet socket for announcements"),
            Self::OpenListener => write!(f, "hearing what others say of their addresses"),
            Self::Probe(address, interface) => {
                write!(f, "asking on {interface} whether somebody has {address}")
            }
            Self::Announce(address, interface) => write!(f, "announcing {address} on {interface}"),
            Self::Connections => write!(f, "listing the TCP connections of this host"),
            Self::EndConnection(client) => write!(f, "ending the connection of {client}"),
            Self::OpenResets => write!(f, "opening a raw socket to reset clients"),
            Self::Reset(server, client) => {
                write!(f, "having {client} give up its connection to {server}")
            }
            Self::OpenFence => write!(f, "making the nftables table vip-elector"),
            Self::OpenRenewals => write!(f, "opening a packet socket that renews leases"),
            Self::Fence(address, interface) => write!(f, "fencing {address} on {interface}"),
            Self::Renew(address) => write!(f, "renewing the lease of {address} through lo"),
            Self::Unfence(address) => write!(f, "taking {address} out of the fence"),
            Self::CheckFence => write!(
                f,
                "checking the nftables table vip-elector, and renewals through lo"
            ),
            Self::RestoreFence => write!(f, "putting the nftables table vip-elector back"),
        }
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
