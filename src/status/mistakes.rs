//! Pure: the messages that the log, `status` and `doctor` share for a misconfigured trigger key,
//! VIP, store or port on one host.

use std::net::IpAddr;

use vip_core::election::status::{Mismatch, Occupant};

/// The remedy if another machine already uses the VIP of a group that has never had a leader.
pub(crate) const IF_OCCUPIED: &str = "compare trigger-key and ip with the other hosts; if both are right, take the address off \
    that machine: this host leads once it has been silent for longer than a failover takes, or after `vip-elector failover --force`";

/// The message for a host that does not take over because another machine still replies for the
/// VIP. `IF_STILL_HELD` is the remedy.
pub(crate) const STILL_HELD: &str = "the address is still in use, so this host does not take over";
pub(crate) const IF_STILL_HELD: &str = "it does once the address has been silent for a lock-delay; if this lasts, see that all hosts \
    use the same store, and stop vip-elector on that machine or take the address off there";

/// The message for a host that gets no replies on the VIP's network. `IF_CUT_OFF` is the remedy.
pub(crate) const CUT_OFF: &str = "nobody answers this host on the network of the address";
pub(crate) const IF_CUT_OFF: &str = "see its cable, its switch port and its VLAN";

/// The remedy if the leader's VIP does not reply to the standbys' probes.
pub(crate) const IF_UNANSWERED: &str = "see the leader's switch port, VLAN and firewall, and the service at --service-port; \
    `vip-elector switchover` moves the address";

/// The remedy if the hosts of a group have different VIPs configured.
pub(crate) const IF_MISMATCHED: &str = "if you are changing the address, give the other machines the new file and reload, the leader last, and only once no standby says that the address is new; otherwise compare `ip` and `addresses` in the files of the hosts";

/// The remedy if two hosts have the same name.
pub(crate) const IF_SAME_NAME: &str = "stop vip-elector on one of them, and give that host a trigger-value, or --hostname, of its own; \
    a copied file may also have the other host's address in peer-listen, and a clone also needs a new /etc/machine-id";

/// The remedy if the leader does not add a VIP because another machine uses it.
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
