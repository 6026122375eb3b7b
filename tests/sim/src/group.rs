//! Pure: the identities and network addresses of the simulated hosts.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use vip_core::election::candidate::{Contact, Secret};
use vip_core::election::voters::MachineId;

/// The UDP port that every host starts with.
pub const PORT: u16 = 8547;

/// Identifies one group on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seat {
    /// The number of the host.
    pub host: usize,
    /// The number of the group.
    pub group: usize,
}

impl Seat {
    /// Returns the first group on `host`. Most schedules have only one group.
    pub const fn first(host: usize) -> Self {
        Self { host, group: 0 }
    }

    /// Returns the same group on another host.
    #[must_use]
    pub const fn on(self, host: usize) -> Self {
        Self { host, ..self }
    }
}

/// The trigger value and machine id of a host. A cloned host has the same identity as its original.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The number from which the host's trigger value is built.
    pub name: usize,
    /// The host's machine id.
    pub machine: MachineId,
}

impl Identity {
    /// Returns the identity that a host is installed with.
    pub const fn of(host: usize) -> Self {
        Self {
            name: host,
            machine: machine(host),
        }
    }

    /// Returns the trigger value.
    pub fn value(&self) -> String {
        crate::request::value(self.name)
    }
}

/// Returns the address that a host listens on.
pub fn address(host: usize) -> SocketAddr {
    let host = u8::try_from(host).unwrap_or(u8::MAX);
    SocketAddr::from((Ipv4Addr::new(10, 0, 0, host), PORT))
}

/// Returns the number of the host whose own IP address is `address`.
pub fn host_at(address: IpAddr) -> Option<usize> {
    match address {
        IpAddr::V4(address) => Some(address.octets()[3].into()),
        IpAddr::V6(_) => None,
    }
}

/// Returns the host number and the secret's number that are encoded in `contact`.
pub fn addressee(contact: &Contact) -> (usize, u64) {
    let host = host_at(contact.address.ip()).unwrap_or(usize::MAX);
    let Secret(secret) = contact.secret;
    let mut number = [0; 8];
    number.copy_from_slice(&secret[..8]);
    (host, u64::from_le_bytes(number))
}

/// Returns the initial machine id of a host.
pub const fn machine(host: usize) -> MachineId {
    MachineId(host as u64)
}

/// Returns the contact of a process on `host`: the host's UDP address, and a secret derived from
/// `number`.
pub fn contact(host: usize, number: u64) -> Contact {
    let mut secret = [0; 32];
    secret[..8].copy_from_slice(&number.to_le_bytes());
    Contact {
        address: address(host),
        secret: Secret(secret),
    }
}

/// Returns the VIP with this last octet.
pub const fn virtual_ip(last: u8) -> std::net::IpAddr {
    std::net::IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, last))
}
