//! Pure: what the log, `status` and `doctor` say about a wrong key, address, store or port on one host.

use std::net::IpAddr;

use vip_core::election::status::{Mismatch, Occupant};

/// What to do if the address of a key without a leader is in use.
pub(crate) const IF_OCCUPIED: &str = "compare trigger-key and ip with the other hosts; if both are right, take the address off \
    that machine: this host leads once it has been silent for longer than a failover takes, or after `vip-elector failover --force`";

/// Why a host does not take over, and what to do about it.
pub(crate) const STILL_HELD: &str = "the address is still in use, so this host does not take over";
pub(crate) const IF_STILL_HELD: &str = "it does once the address has been silent for a lock-delay; if this lasts, see that all hosts \
    use the same store, and stop vip-elector on that machine or take the address off there";

/// The same for a host that is cut off.
pub(crate) const CUT_OFF: &str = "nobody answers this host on the network of the address";
pub(crate) const IF_CUT_OFF: &str = "see its cable, its switch port and its VLAN";

/// What to do if standbys get no answer from their leader's address.
pub(crate) const IF_UNANSWERED: &str = "see the leader's switch port, VLAN and firewall, and the service at --service-port; \
    `vip-elector switchover` moves the address";

/// What to do if hosts have different addresses.
pub(crate) const IF_MISMATCHED: &str = "if you are changing the address, give the other machines the new file and reload, the leader last, and only once no standby says that the address is new; otherwise compare `ip` and `addresses` in the files of the hosts";

/// What to do if two hosts have one name.
pub(crate) const IF_SAME_NAME: &str = "stop vip-elector on one of them, and give that host a trigger-value, or --hostname, of its own; \
    a copied file may also have the other host's address in peer-listen, and a clone also needs a new /etc/machine-id";

/// What to do if a leader leaves out an address.
pub(crate) const IF_WITHHELD: &str = "take the address off that machine, and the leader adds it by itself; or take it out of the \
    files of the hosts";

pub(crate) fn withheld(address: IpAddr, occupant: Occupant) -> String {
    format!("{address} is not added, because {occupant}")
}

pub(crate) fn list(vips: &[IpAddr]) -> String {
    Vec::from_iter(vips.iter().map(IpAddr::to_string)).join(", ")
}

pub(super) fn describe(mismatch: &Mismatch) -> String {
    let (ours, theirs) = (list(&mismatch.ours), list(&mismatch.theirs));
    let other = if mismatch.is_with_leader {
        "the last leader"
    } else {
        "another host"
    };
    format!("this host has the virtual IP {ours}, and {other} {theirs}")
}
