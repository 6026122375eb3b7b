//! Pure: messages about configuration mistakes on one host, such as a wrong trigger key, VIP, store
//! or port. The log, `status` and `doctor` all use them.

use std::net::IpAddr;

use vip_core::election::status::{Mismatch, Occupant};

/// The remedy if another machine already uses the VIP of a group that has never had a leader.
pub(crate) const IF_OCCUPIED: &str = "compare trigger-key and ip with the other hosts; if both \
    are correct, remove the VIP from that machine. This host takes over once the VIP has not \
    responded for longer than a failover takes, or after `vip-elector failover --force`";

/// The message for a host that does not take over because another machine still replies for the
/// VIP. `IF_STILL_HELD` is the remedy.
pub(crate) const STILL_HELD: &str = "the VIP is still in use, so this host does not take over";
pub(crate) const IF_STILL_HELD: &str = "the takeover starts once the VIP has not responded for \
    one lock-delay; if this persists, check that all hosts use the same store, and stop \
    vip-elector or remove the VIP on that machine";

/// The message for a host that gets no replies on the VIP's network. `IF_CUT_OFF` is the remedy.
pub(crate) const CUT_OFF: &str = "no machine on the VIP's network responds to this host";
pub(crate) const IF_CUT_OFF: &str = "check the host's cable, switch port and VLAN";

/// The remedy if the leader's VIP does not reply to the standbys' probes.
pub(crate) const IF_UNANSWERED: &str = "check the leader's switch port, VLAN and firewall, and \
    the service on --service-port; or move the VIP with `vip-elector switchover`";

/// The advice to print if the hosts of a group have different VIPs configured. That is either a
/// mistake, or a VIP change that has reached only some hosts.
///
/// During such a change, the leader must be reloaded last, after the standbys have checked that the
/// new VIP is free.
pub(crate) const IF_MISMATCHED: &str = "compare `ip` and `addresses` in the hosts' files; if you \
    are changing the VIP, install the new file on the other hosts and reload them, the leader \
    last and only once no standby reports the VIP as new";

/// The remedy if two hosts have the same name.
pub(crate) const IF_SAME_NAME: &str = "stop vip-elector on one of the two, and give that host its \
    own trigger-value or --hostname; in a copied file also check peer-listen, and on a cloned \
    machine regenerate /etc/machine-id";

/// The remedy if the leader does not add a VIP because another machine uses it.
pub(crate) const IF_WITHHELD: &str = "remove the VIP from that machine (the leader then adds it \
    automatically), or delete it from the hosts' configuration files";

pub(crate) fn withheld(address: IpAddr, occupant: Occupant) -> String {
    format!("{address} is not added, because {occupant}")
}

pub(crate) fn list(vips: &[IpAddr]) -> String {
    Vec::from_iter(vips.iter().map(IpAddr::to_string)).join(", ")
}

pub(super) fn describe(mismatch: &Mismatch) -> String {
    let (ours, theirs) = (list(&mismatch.ours), list(&mismatch.theirs));
    let other = if mismatch.is_with_leader {
        "the previous leader"
    } else {
        "another host"
    };
    format!("this host is configured with the VIP {ours}, but {other} with {theirs}")
}
