//! Pure: who the hosts of a group are, and how they reach each other.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use vip_core::election::candidate::{Contact, Secret};
use vip_core::election::voters::MachineId;

/// The UDP port that every host starts with.
pub const PORT: u16 = 8547;

/// One group on one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seat {
    /// The number of the host.
    pub host: usize,
    /// The number of the group.
    pub group: usize,
}

impl Seat {
    /// Returns the first group on a host. Most schedules have no other.
    pub const fn first(host: usize) -> Self {
        Self { host, group: 0 }
    }

    /// Returns the same group on another host.
    #[must_use]
    pub const fn on(self, host: usize) -> Self {
        Self { host, ..self }
    }
}

/// What a host calls itself. A clone has the identity of another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The number in its trigger value.
    pub name: usize,
    /// Its machine id.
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

/// Returns the host that has an address.
pub fn host_at(address: IpAddr) -> Option<usize> {
    match address {
        IpAddr::V4(address) => Some(address.octets()[3].into()),
        IpAddr::V6(_) => None,
    }
}

/// Returns the host that a contact belongs to, and the number of its secret.
pub fn addressee(contact: &Contact) -> (usize, u64) {
    let host = host_at(contact.address.ip()).unwrap_or(usize::MAX);
    let Secret(secret) = contact.secret;
    let mut number = [0; 8];
    number.copy_from_slice(&secret[..8]);
    (host, u64::from_le_bytes(number))
}

/// Returns the machine that a host runs on.
pub const fn machine(host: usize) -> MachineId {
    MachineId(host as u64)
}

/// Returns the contact of a process: the address of its host, and its secret, which contains this
/// number.
pub fn contact(host: usize, number: u64) -> Contact {
    let mut secret = [0; 32];
    secret[..8].copy_from_slice(&number.to_le_bytes());
    Contact {
        address: address(host),
        secret: Secret(secret),
    }
}

/// Returns the virtual IP with this last number.
pub const fn virtual_ip(last: u8) -> std::net::IpAddr {
    std::net::IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, last))
}
