//! Applier: reads whether keepalived runs on this machine, and which addresses it may add.

use std::net::IpAddr;
use std::path::Path;

pub(crate) const CONF: &str = "/etc/keepalived/keepalived.conf";

/// Returns whether `keepalived.service` is running, by checking the symlink that systemd keeps for
/// each running unit. That check never blocks, and works in the daemon's sandbox, which hides other
/// processes.
pub(crate) fn runs() -> bool {
    Path::new("/run/systemd/units/invocation:keepalived.service").is_symlink()
}

/// Returns every IP address in `keepalived.conf`, or none if the file has no `vrrp_instance` and so
/// only configures load balancing.
pub(crate) fn named_addresses() -> Vec<IpAddr> {
    let bytes = vip_base::file::read(CONF).unwrap_or_default();
    match String::from_utf8_lossy(&bytes) {
        text if text.contains("vrrp_instance") => addresses_in(&text),
        _ => Vec::new(),
    }
}

pub(crate) fn addresses_in(text: &str) -> Vec<IpAddr> {
    let words = text.split(|letter: char| !letter.is_ascii_hexdigit() && !".:".contains(letter));
    words.filter_map(|word| word.parse().ok()).collect()
}
