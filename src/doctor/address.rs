//! Pure: evaluates one VIP for `doctor`: its interface, its subnet, and whether another program or
//! machine uses it.

use std::net::IpAddr;

use vip_core::election::target::Blocker;
use vip_store::text::shell_word;

use super::report::{Findings, Subject};
use super::{AS_ROOT, DaemonProcess};
use crate::config::Vip;

/// The facts gathered about one VIP, mostly from the kernel.
#[derive(Clone, Debug)]
pub(crate) struct VipFacts {
    /// The configured VIP, with its interface name as the kernel reports it.
    pub vip: Vip,
    /// The condition that would prevent the daemon from adding the VIP, if any.
    pub blocker: Option<Blocker>,
    /// Whether the interface has a MAC address and uses ARP and NDP.
    pub ethernet: bool,
    /// This host's own IP addresses whose subnets contain the VIP.
    pub networks: Vec<OwnAddress>,
    /// Whether the VIP's subnet is reachable through a gateway, or through a route that the daemon
    /// adds.
    pub routed: bool,
    /// One entry for each local interface on which the VIP is currently assigned.
    pub vip_copies: Vec<VipCopy>,
    /// The process ID of the local daemon for the VIP's group, if one is running.
    pub daemon: DaemonProcess,
    /// The local vip-elector process that has reserved this VIP, possibly for a different group, as
    /// text such as `process 7`. `None` if there is none, or if the group's own daemon may be
    /// running.
    pub claimed_by: Option<String>,
    pub leadership: Leadership,
    /// Whether another machine answered a probe for the VIP. `None` if no probe was sent or the
    /// result is unknown.
    pub answers: Option<bool>,
    /// The effective `arp_ignore` sysctl: the higher of the values for the interface and for `all`.
    /// `None` if neither can be read.
    pub arp_ignore: Option<u32>,
    /// The file name and line number of each mention of the VIP in other programs' config files.
    pub mentioned_in: Vec<(String, usize)>,
    /// Other programs' config files that the current user may not read.
    pub unread: Vec<String>,
    /// The network manager that controls the interface: systemd-networkd or NetworkManager.
    pub configured_by: Option<&'static str>,
}

/// The group's current leader, which determines the host that should have the VIP.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leadership {
    /// The leader's host name (its trigger value), if there is a leader.
    pub leader: Option<String>,
    /// Whether the leader is this host.
    pub is_here: bool,
    /// The previous leader, if its session has ended but it has not confirmed that it removed the
    /// VIP.
    pub lost_leader: Option<String>,
    /// Whether the lock could be read. If not, `leader == None` means "unknown" rather than "no
    /// leader".
    pub is_known: bool,
}

/// One of this host's own IP addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OwnAddress {
    pub address: IpAddr,
    /// The prefix length.
    pub prefix: u8,
    /// The name of the interface on which the IP address is assigned.
    pub interface: String,
}

/// An assignment of the VIP to a local interface, by vip-elector or by another program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VipCopy {
    /// The name of the interface on which the VIP is assigned.
    pub interface: String,
    /// The prefix length with which the VIP was added.
    pub prefix: u8,
    /// Whether vip-elector added the VIP; `None` if that cannot be determined.
    pub ours: Option<bool>,
    /// Whether the VIP has a limited lifetime (`valid_lft`), as DHCP addresses do.
    pub leased: bool,
    /// Whether the interface has an older IP address, so that removing the VIP would not leave the
    /// host without one.
    pub is_second: bool,
}

/// Adds the findings about one VIP.
pub(crate) fn evaluate(facts: &VipFacts, findings: &mut Findings) {
    evaluate_link(facts, findings);
    if facts.blocker != Some(Blocker::InterfaceMissing) {
        evaluate_network(facts, findings);
        evaluate_settings(facts, findings);
    }
    evaluate_assignments(facts, findings);
    evaluate_other_programs(facts, findings);
}

fn evaluate_link(facts: &VipFacts, findings: &mut Findings) {
    let interface = &facts.vip.interface;
    match &facts.blocker {
        Some(Blocker::InterfaceMissing) => findings.problem(
            Subject::Interface,
            format!("interface {interface} does not exist"),
            "correct `interface` in the config file; `ip link` lists the interfaces",
        ),
        Some(Blocker::InterfaceDown) => findings.problem(
            Subject::Interface,
            format!("{interface} is down or has no carrier, so this host cannot become the leader"),
            format!(
                "run `ip link set {} up`, and check the cable",
                shell_word(interface)
            ),
        ),
        Some(_) | None if !facts.ethernet => findings.warning(
            Subject::Interface,
            format!(
                "{interface} is not an Ethernet interface, so the VIP cannot be announced when it moves"
            ),
            "set `interface` to the interface on the clients' network",
        ),
        Some(_) | None => findings.ok(Subject::Interface, format!("{interface} is up")),
    }
}

fn evaluate_network(facts: &VipFacts, findings: &mut Findings) {
    let (address, prefix, interface) = (facts.vip.address, facts.vip.prefix, &facts.vip.interface);
    let is_here = |own: &&OwnAddress| own.interface == *interface;
    let here = facts.networks.iter().find(is_here);
    let elsewhere = facts.networks.iter().find(|own| !is_here(own));
    match (here, elsewhere.filter(|_| facts.ethernet)) {
        (Some(own), _) if is_network_or_broadcast(address, own.prefix) => findings.problem(
            Subject::Network,
            format!("{address} is the network or broadcast address of {}/{}", own.address, own.prefix),
            "choose another VIP",
        ),
        (Some(own), _) => findings.ok(
            Subject::Network,
            format!("{address}/{prefix} is in the subnet of {}/{}", own.address, own.prefix),
        ),
        (None, Some(own)) => findings.problem(
            Subject::Network,
            format!(
                "{address} is in the subnet of {}/{} on {}, but is configured for {interface}",
                own.address, own.prefix, own.interface
            ),
            format!("set `interface: {}` in the config file, or choose another VIP", own.interface),
        ),
        (None, None) if !facts.ethernet => findings.ok(
            Subject::Network,
            format!("{address} has no subnet on {interface}; clients need a route to this host"),
        ),
        (None, None) if facts.routed => findings.ok(
            Subject::Network,
            format!("this host has a route to the subnet of {address}/{prefix} while it holds the VIP"),
        ),
        (None, None) => findings.warning(
            Subject::Network,
            format!("{interface} has no IP address in the subnet of {address}/{prefix}"),
            format!("check `ip`, `netmask` and `interface` in the config file; {interface} needs a route to the clients"),
        ),
    }
    if here.is_none() && address.is_ipv4() && facts.arp_ignore == Some(2) {
        findings.problem(
            Subject::Kernel,
            format!("{interface} responds to ARP only from subnets in which it has an IP address (arp_ignore=2)"),
            format!("give {interface} an IP address in the subnet of {address}, or run `sysctl -w net.ipv4.conf.{}.arp_ignore=1`", shell_word(interface)),
        );
    }
}

fn evaluate_assignments(facts: &VipFacts, findings: &mut Findings) {
    let (address, interface) = (facts.vip.address, &facts.vip.interface);
    let is_copy =
        |assigned: &&VipCopy| assigned.interface != *interface && assigned.ours == Some(false);
    for copy in facts.vip_copies.iter().filter(is_copy) {
        evaluate_copy(facts, copy, findings);
    }
    if let (Ok(None), Some(who)) = (&facts.daemon, &facts.claimed_by) {
        return findings.problem(
            Subject::Address,
            format!("{address} is already managed by another vip-elector on this host ({who}), with a different configuration"),
            "stop the other daemon, or remove the VIP from one of the two configurations",
        );
    }
    let Some(assigned) = facts.vip_copies.iter().find(|assigned| !is_copy(assigned)) else {
        return evaluate_absent(facts, findings);
    };
    let leadership = &facts.leadership;
    let may_lead = leadership.is_here || leadership.leader.is_none() && !leadership.is_known;
    let interface_name = &assigned.interface;
    match (assigned.ours, &facts.daemon) {
        (Some(false), _) => evaluate_foreign(facts, assigned, findings),
        (None, _) => findings.unknown(
            Subject::Address,
            format!("{address} is on {interface_name}; cannot determine which program added it"),
            AS_ROOT,
        ),
        (Some(true), Ok(Some(pid))) if interface_name == interface && may_lead => {
            findings.ok(
                Subject::Address,
                format!("{address} is on {interface}, held by process {pid}"),
            );
        }
        (Some(true), Ok(Some(_))) => findings.warning(
            Subject::Address,
            format!("{address} is on {interface_name}, but this host is not the leader"),
            "rerun doctor; the daemon should remove the VIP shortly",
        ),
        (Some(true), Ok(None)) => findings.warning(
            Subject::Address,
            format!("{address} is on {interface_name}, left over from a vip-elector that no longer runs"),
            "wait a few seconds for the kernel to remove the VIP; with --kernel-lease=off, remove it manually",
        ),
        (Some(true), Err(why)) => findings.unknown(
            Subject::Address,
            format!("{address} is on {interface_name}; cannot check whether its daemon is running: {why}"),
            AS_ROOT,
        ),
    }
}

/// Reports a VIP that another program has added to the interface that the daemon is configured to
/// use.
fn evaluate_foreign(facts: &VipFacts, assigned: &VipCopy, findings: &mut Findings) {
    let address = facts.vip.address;
    let VipCopy {
        interface, prefix, ..
    } = assigned;
    let result = match facts.leadership.is_here {
        true => "it will stay on this host after a failover",
        false => "this host cannot become the leader",
    };
    match own_address_reason(facts, assigned) {
        Some(why) => findings.problem(
            Subject::Address,
            format!("{address} is this host's own IP address ({why}) and cannot be a VIP; {result}"),
            "set `ip` in the config file to an unused IP address",
        ),
        None => findings.problem(
            Subject::Address,
            format!(
                "{address} is already on {interface}, but vip-elector did not add it; {result}"
            ),
            format!("stop the program that adds the VIP, then run `ip address del {address}/{prefix} dev {}`", shell_word(interface)),
        ),
    }
}

/// Reports a VIP that another program has added to an interface other than the configured one. This
/// does not prevent the host from leading.
fn evaluate_copy(facts: &VipFacts, copy: &VipCopy, findings: &mut Findings) {
    let address = facts.vip.address;
    let interface = &copy.interface;
    match own_address_reason(facts, copy) {
        Some(why) => findings.problem(
            Subject::Address,
            format!(
                "{address} is this host's own address on {interface} ({why}), so it will not move to another leader"
            ),
            "set `ip` in the config file to an unused IP address",
        ),
        None => findings.warning(
            Subject::Address,
            format!(
                "{address} was also added to {interface} manually or by another program, and will stay there after a failover"
            ),
            "remove the duplicate, unless IPVS needs it; in that case, set arp_ignore=1 and arp_announce=2",
        ),
    }
}

/// Returns the evidence, if any, that the configured VIP is really this host's own IP address.
///
/// In that case `doctor` must not advise removing it, because the host could become unreachable.
fn own_address_reason(facts: &VipFacts, assigned: &VipCopy) -> Option<String> {
    let interface = &assigned.interface;
    // keepalived's config files list virtual IPs, so a mention there does not show that the IP
    // address belongs to this host.
    let is_of_host = |(file, _): &&(String, usize)| !file.contains("keepalived");
    if assigned.leased {
        Some("it has a limited lifetime, as with DHCP".to_owned())
    } else if let Some((file, line)) = facts.mentioned_in.iter().find(is_of_host) {
        Some(format!("configured in {file} line {line}"))
    } else if !assigned.is_second {
        Some(format!("the first IP address on {interface}"))
    } else {
        None
    }
}

fn evaluate_absent(facts: &VipFacts, findings: &mut Findings) {
    let (address, interface) = (facts.vip.address, &facts.vip.interface);
    match (&facts.leadership.leader, facts.answers) {
        (None, Some(true)) => evaluate_probe_reply(facts, findings),
        (None, Some(false)) => findings.ok(Subject::Address, format!("no machine uses {address}")),
        (Some(leader), _) if facts.leadership.is_here => findings.problem(
            Subject::Address,
            format!("this host ({leader}) is the leader, but does not have the VIP {address}"),
            "run `vip-elector status` to see if another machine has the VIP; if not, check the daemon's log, or reload the daemon",
        ),
        (Some(leader), _) => findings.ok(
            Subject::Address,
            format!("{address} is not on {interface}, because {leader} is the leader"),
        ),
        (None, None) => findings.ok(Subject::Address, format!("{address} is not on {interface}")),
    }
}

/// Reports that a machine on the network answers for the VIP although no host holds the lock.
fn evaluate_probe_reply(facts: &VipFacts, findings: &mut Findings) {
    let address = facts.vip.address;
    match &facts.leadership.lost_leader {
        Some(lost) => findings.warning(
            Subject::Address,
            format!("{address} is in use; {lost} has lost its session, but may still hold the VIP"),
            format!(
                "rerun doctor once there is a leader; if {lost} is powered off, find the machine that has the VIP: ping -c1 {address}; ip neighbour show {address}"
            ),
        ),
        None => findings.problem(
            Subject::Address,
            format!("there is no leader, but another machine uses {address}"),
            format!(
                "find the machine with `ping -c1 {address}; ip neighbour show {address}`. If it belongs to this group, \
                 compare trigger-key on both hosts. If {address} is its own IP address, choose another VIP; otherwise stop \
                 the program that adds the VIP there"
            ),
        ),
    }
}

fn evaluate_other_programs(facts: &VipFacts, findings: &mut Findings) {
    let (address, interface) = (facts.vip.address, &facts.vip.interface);
    // Report other programs' config files that mention the VIP. Skip this if the configured VIP
    // turns out to be this host's own IP address: that mistake is reported separately, and those
    // files are then correct.
    let foreign = |assigned: &&VipCopy| assigned.ours == Some(false);
    let mut assigned = facts.vip_copies.iter().filter(foreign);
    if !assigned.any(|assigned| own_address_reason(facts, assigned).is_some()) {
        for (file, line) in &facts.mentioned_in {
            findings.problem(
                Subject::Rivals,
                format!("{file} line {line} contains {address}, so another program may add the VIP too"),
                "if this is the host's own IP address, choose another VIP; otherwise remove the line, because only \
                 the leader may have the VIP",
            );
        }
    }
    if !facts.unread.is_empty() {
        findings.unknown(
            Subject::Rivals,
            format!(
                "cannot read {} to check for {address}",
                facts.unread.join(", ")
            ),
            AS_ROOT,
        );
    }
    match facts.configured_by {
        Some(program @ "systemd-networkd") => findings.ok(
            Subject::Rivals,
            format!("{program} manages {interface}; `networkctl reconfigure` removes the VIP, and the daemon restores it"),
        ),
        Some(program) => findings.ok(
            Subject::Rivals,
            format!(
                "{program} manages {interface}; `nmcli device reapply` removes the VIP, and the daemon restores it. \
                 Drain this host before taking the connection down, which causes a failover"
            ),
        ),
        None => {}
    }
}

fn evaluate_settings(facts: &VipFacts, findings: &mut Findings) {
    let (address, interface) = (facts.vip.address, &facts.vip.interface);
    match facts.arp_ignore.filter(|_| address.is_ipv4()) {
        Some(8..) => findings.problem(
            Subject::Kernel,
            format!("{interface} does not respond to ARP (arp_ignore=8), so clients cannot reach {address}"),
            format!(
                "run `sysctl -w net.ipv4.conf.{}.arp_ignore=1 net.ipv4.conf.all.arp_ignore=1`",
                shell_word(interface)
            ),
        ),
        None if address.is_ipv4() => findings.unknown(
            Subject::Kernel,
            format!("cannot check whether {interface} responds to ARP"),
            format!(
                "check that `sysctl net.ipv4.conf.{}.arp_ignore` is not 8",
                shell_word(interface)
            ),
        ),
        Some(_) | None => {}
    }
    if facts.blocker == Some(Blocker::Ipv6Disabled) {
        findings.problem(
            Subject::Kernel,
            format!("IPv6 is disabled on {interface} (disable_ipv6=1)"),
            format!(
                "run `sysctl -w net.ipv6.conf.{}.disable_ipv6=0`",
                shell_word(interface)
            ),
        );
    }
}

/// Returns whether `address` is the network or broadcast address of its IPv4 subnet. A /31 subnet
/// has neither (RFC 3021).
fn is_network_or_broadcast(address: IpAddr, prefix: u8) -> bool {
    let IpAddr::V4(address) = address else {
        return false;
    };
    let host_bits = 32_u32.saturating_sub(prefix.into());
    let host_part = u32::MAX.checked_shr(32 - host_bits).unwrap_or(0);
    host_bits >= 2 && [0, host_part].contains(&(address.to_bits() & host_part))
}

#[cfg(test)]
mod tests;
