//! Applier: reads and sets a network interface's flags, such as `IFF_UP`, with ioctl(2).
//!
//! Unlike a netlink request, reading the flags by ioctl does not wait for the kernel's global lock
//! on the network configuration (rtnl).

use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;

/// Returns the flags of an interface (`IFF_*`), if it exists.
pub fn interface_flags(interface: &str) -> Option<i32> {
    flags(interface, None)
}

pub(crate) fn bring_lo_up() -> bool {
    flags("lo", Some(libc::IFF_UP)).is_some()
}

/// Sets the interface's flags to `new`, or reads them if `new` is `None`.
#[expect(
    unsafe_code,
    reason = "nix has no safe way to the flags of one interface"
)]
fn flags(interface: &str, new: Option<i32>) -> Option<i32> {
    let mut request = libc::ifreq {
        ifr_name: [0; libc::IFNAMSIZ],
        ifr_ifru: libc::__c_anonymous_ifr_ifru {
            ifru_flags: new.unwrap_or_default() as _,
        },
    };
    for (slot, byte) in request.ifr_name.iter_mut().zip(interface.bytes()) {
        *slot = byte as _;
    }
    let operation = new.map_or(libc::SIOCGIFFLAGS, |_| libc::SIOCSIFFLAGS);
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    // SAFETY: the socket is open, and the pointer is to a whole `ifreq` that lives through the
    // call. The kernel NUL-terminates the interface name itself. `ifru_flags` is the union member
    // that was initialised above, and that both ioctls use.
    unsafe {
        (libc::ioctl(socket.as_raw_fd(), operation as _, &raw mut request) == 0)
            .then(|| request.ifr_ifru.ifru_flags.into())
    }
}
