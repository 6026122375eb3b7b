//! Reads the kernel's network settings of an interface.
//!
//! `None` means that a setting could not be read, for example because `/proc/sys` is hidden from
//! the service.

use std::fs;

/// Returns whether the interface forwards IPv6, which makes it a router to its neighbours.
pub fn ipv6_forwarding(interface: &str) -> Option<bool> {
    flag(interface, "forwarding")
}

/// Returns whether IPv6 is disabled on the interface, so that it accepts no IPv6 address.
pub fn ipv6_disabled(interface: &str) -> Option<bool> {
    flag(interface, "disable_ipv6")
}

fn flag(interface: &str, name: &str) -> Option<bool> {
    let path = format!("/proc/sys/net/ipv6/conf/{interface}/{name}");
    let text = fs::read_to_string(path).ok()?;
    text.trim().parse().ok().map(|value: i32| value != 0)
}
