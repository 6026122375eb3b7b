//! Driver: asks the kernel for random secrets, and for the addresses that this host sends from.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use ring::digest;
use ring::rand::{SecureRandom, SystemRandom};
use thiserror::Error;
use vip_core::election::candidate::Secret;
use vip_core::election::voters::MachineId;

use crate::interfaces::{finds, ip, read_cached};

/// The kernel provided no random numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("cannot get random numbers from the kernel to generate a secret")]
pub struct NoRandomness;

/// Returns a new random secret.
///
/// # Errors
///
/// When the kernel provides no random numbers, as in a sandbox that forbids asking for them.
pub fn fresh_secret() -> Result<Secret, NoRandomness> {
    let mut secret = Secret([0; 32]);
    SystemRandom::new()
        .fill(&mut secret.0)
        .map_err(|_| NoRandomness)?;
    Ok(secret)
}

/// Returns an ID that is unique to this machine, regardless of its hostname; `None` if it has no
/// machine-id(5). The ID is a hash, because the machine ID itself should not leave the host.
pub(crate) fn machine() -> Option<MachineId> {
    let id = vip_base::file::read_text("/etc/machine-id").ok()?;
    let id = id.trim();
    if id.len() != 32 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let digest = digest::digest(&digest::SHA256, format!("vip-elector {id}").as_bytes());
    let first = digest.as_ref().first_chunk()?;
    Some(MachineId(u64::from_be_bytes(*first)))
}

/// Returns the source IPs that the kernel would use for each of `towards`, followed by those of the
/// default routes.
pub(crate) fn sources(towards: &[IpAddr]) -> Vec<IpAddr> {
    let destinations = towards.iter().copied().chain(ANYWHERE);
    destinations.filter_map(source_towards).collect()
}

/// Returns whether packets from this host to another machine at `address` leave through this
/// interface.
pub(crate) fn goes_through(interface: &str, address: IpAddr) -> bool {
    let Some(source) = source_towards(address).filter(|source| *source != address) else {
        return false;
    };
    let has = |one: &InterfaceAddress| one.interface_name == interface && ip(one) == Some(source);
    read_cached(|tables| {
        tables
            .link(interface)
            .is_some_and(|link| tables.at(link.index, source).next().is_some())
    })
    .unwrap_or_else(|| getifaddrs().is_ok_and(|mut all| all.any(|one| has(&one))))
}

/// Returns whether this host has an address.
pub(crate) fn has_address(address: IpAddr) -> bool {
    finds(address) == Some(true)
}

/// Destinations outside this host, for asking the kernel which route it would take. They are
/// addresses for documentation (RFC 5737, RFC 3849).
const ANYWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Returns the address that the kernel would send from, or `None` if it has no route. Sends
/// nothing.
fn source_towards(destination: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = match destination {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // Connecting a UDP socket looks up its route. The port does not matter.
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((destination, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fresh_secrets_differ() {
        assert_ne!(fresh_secret().unwrap(), fresh_secret().unwrap());
    }

    #[test]
    fn source_address_for_reaching_localhost_is_localhost() {
        let here = IpAddr::V4(Ipv4Addr::LOCALHOST);
        assert_eq!(sources(&[here]).first(), Some(&here));
        assert!(!goes_through("lo", here), "it is no other machine");
    }
}
