//! Reads the kernel's network settings of an interface.
//!
//! `None` means that a setting could not be read, for example because `/proc/sys` is hidden from
//! the service.

use std::fs;

/// Returns whether the interface forwards IPv6, which makes it a router to its neighbours.
pub fn ipv6_forwarding(interface: &str) -> Option<bool> {
    flag("ipv6", interface, "forwarding")
}

/// Returns whether IPv6 is disabled on the interface, so that it accepts no IPv6 address.
pub fn ipv6_disabled(interface: &str) -> Option<bool> {
    flag("ipv6", interface, "disable_ipv6")
}

/// Returns whether `arp_ignore` lets the interface answer for the global IPv4 addresses of other
/// interfaces. The higher value of the interface and of `all` counts (the kernel's `ip-sysctl.rst`).
pub fn answers_arp_for_others(interface: &str) -> Option<bool> {
    let [own, all] = [interface, "all"].map(|of| number("ipv4", of, "arp_ignore"));
    Some(!matches!(own?.max(all?), 1 | 2 | 8))
}

fn flag(family: &str, interface: &str, name: &str) -> Option<bool> {
    number(family, interface, name).map(|value| value != 0)
}

fn number(family: &str, interface: &str, name: &str) -> Option<i32> {
    let path = format!("/proc/sys/net/{family}/conf/{interface}/{name}");
    let text = fs::read_to_string(path).ok()?;
    text.trim().parse().ok()
}
