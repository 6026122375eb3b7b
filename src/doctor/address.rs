//! Pure: judges one virtual IP: its interface, its network, and who else has the address.

use std::net::IpAddr;

use vip_core::election::target::Blocker;
use vip_store::text::shell_word;

use super::report::{Findings, Subject};
use super::{AS_ROOT, DaemonProcess};
use crate::config::Vip;

/// What is known about one virtual IP, mostly from the kernel.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// The configured virtual IP, with the real name of its interface.
    pub vip: Vip,
    /// What would keep the daemon from adding the address.
    pub blocker: Option<Blocker>,
    /// Whether neighbours find the interface's addresses by ARP and NDP.
    pub ethernet: bool,
    /// The addresses of this host whose network contains the virtual IP.
    pub networks: Vec<OwnAddress>,
    /// Whether the network is reached in another way: by a route that the daemon adds, or by a
    /// gateway.
    pub routed: bool,
    /// Every interface of this host that has the virtual IP.
    pub vip_copies: Vec<VipCopy>,
    /// The daemon that runs for the group on this host.
    pub daemon: DaemonProcess,
    /// The vip-elector on this host that uses the virtual IP, whatever its trigger key, for example
    /// `process 7`.
    pub claimed_by: Option<String>,
    pub leadership: Leadership,
    /// Whether a machine on the network has the virtual IP; `None` where that is not known.
    pub answers: Option<bool>,
    /// The higher value of `arp_ignore` of the interface and of `all`; `None` where it cannot be
    /// read.
    pub arp_ignore: Option<u32>,
    /// Lines in configuration files of other programs that name the virtual IP: file and line
    /// number.
    pub named_in: Vec<(String, usize)>,
    /// Configuration files of other programs that this user may not read.
    pub unread: Vec<String>,
    /// The program that has configured the interface.
    pub configured_by: Option<&'static str>,
}

/// Who should have the VIP.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leadership {
    /// The trigger value of the leader, if there is one.
    pub leader: Option<String>,
    /// Whether the leader is this host.
    pub is_here: bool,
    /// The last leader, if its session has ended and it has not said that its VIP is off.
    pub lost_leader: Option<String>,
    /// Whether a missing `leader` means that there is none.
    pub is_known: bool,
}

/// An address of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OwnAddress {
    /// The address.
    pub address: IpAddr,
    /// The prefix length.
    pub prefix: u8,
    /// The interface that has the address.
    pub interface: String,
}

/// The virtual IP on one interface of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VipCopy {
    /// The interface that has the address.
    pub interface: String,
    /// The prefix length with which it was added.
    pub prefix: u8,
    /// Whether vip-elector added it; `None` where that is not known.
    pub ours: Option<bool>,
    /// Whether it was added with a limited lifetime, as DHCP does.
    pub leased: bool,
    /// Whether the host had another address there before this one, and so would keep an address
    /// without it.
    pub is_second: bool,
}

/// Adds the findings that follow from the facts.
pub(crate) fn judge(facts: &Facts, findings: &mut Findings) {
    judge_link(facts, findings);
    if facts.blocker != Some(Blocker::InterfaceMissing) {
        judge_network(facts, findings);
        judge_settings(facts, findings);
    }
    judge_carried(facts, findings);
    judge_rivals(facts, findings);
}

fn judge_link(facts: &Facts, findings: &mut Findings) {
    let interface = &facts.vip.interface;
    match &facts.blocker {
        Some(Blocker::InterfaceMissing) => findings.problem(
            Subject::Interface,
            format!("there is no interface {interface}"),
            "ip link lists them; name the right one in the file",
        ),
        Some(Blocker::InterfaceDown) => findings.problem(
            Subject::Interface,
            format!("{interface} is down, or has no carrier: this host cannot lead"),
            format!(
                "ip link set {} up, and look at the cable",
                shell_word(interface)
            ),
        ),
        Some(_) | None if !facts.ethernet => findings.warning(
            Subject::Interface,
            format!(
                "{interface} is no Ethernet interface: nobody can be told where the address is"
            ),
            "name the one that the clients are on",
        ),
        Some(_) | None => findings.ok(Subject::Interface, format!("{interface} is up")),
    }
}

fn judge_network(facts: &Facts, findings: &mut Findings) {
    let (address, prefix, interface) = (facts.vip.address, facts.vip.prefix, &facts.vip.interface);
    let is_here = |own: &&OwnAddress| own.interface == *interface;
    let here = facts.networks.iter().find(is_here);
    let elsewhere = facts.networks.iter().find(|own| !is_here(own));
    match (here, elsewhere.filter(|_| facts.ethernet)) {
        (Some(own), _) if is_edge(address, own.prefix) => findings.problem(
            Subject::Network,
            format!("{address} is the network's own or broadcast address in {}/{}", own.address, own.prefix),
            "choose another virtual IP",
        ),
        (Some(own), _) => findings.ok(
            Subject::Network,
            format!("{address}/{prefix} is in the network of {}/{}", own.address, own.prefix),
        ),
        (None, Some(own)) => findings.problem(
            Subject::Network,
            format!(
                "{address} is in the network of {}/{} on {}, and not on {interface}",
                own.address, own.prefix, own.interface
            ),
            format!("write interface: {}, or another ip", own.interface),
        ),
        (None, None) if !facts.ethernet => findings.ok(
            Subject::Network,
            format!("{address} stands alone on {interface}: its clients come by routes of others"),
        ),
        (None, None) if facts.routed => findings.ok(
            Subject::Network,
            format!("this host reaches the network of {address}/{prefix} while it has that"),
        ),
        (None, None) => findings.warning(
            Subject::Network,
            format!("no address of {interface} is in the network of {address}/{prefix}"),
            format!("see that ip, netmask and interface are meant like that; {interface} needs a route to its clients"),
        ),
    }
    if here.is_none() && address.is_ipv4() && facts.arp_ignore == Some(2) {
        findings.problem(
            Subject::Kernel,
            format!("{interface} answers ARP only for networks that it has an address in (arp_ignore=2)"),
            format!("give {interface} an address in the network of {address}, or sysctl -w net.ipv4.conf.{}.arp_ignore=1", shell_word(interface)),
        );
    }
}

fn judge_carried(facts: &Facts, findings: &mut Findings) {
    let (address, interface) = (facts.vip.address, &facts.vip.interface);
    let is_copy =
        |carried: &&VipCopy| carried.interface != *interface && carried.ours == Some(false);
    for copy in facts.vip_copies.iter().filter(is_copy) {
        judge_copy(facts, copy, findings);
    }
    if let (Ok(None), Some(who)) = (&facts.daemon, &facts.claimed_by) {
        return findings.problem(
            Subject::Address,
            format!("{address} is another vip-elector's on this host ({who}), which runs with another configuration"),
            "stop that one, or take the address out of one of the two configurations",
        );
    }
    let Some(carried) = facts.vip_copies.iter().find(|carried| !is_copy(carried)) else {
        return judge_absent(facts, findings);
    };
    let leadership = &facts.leadership;
    let may_lead = leadership.is_here || leadership.leader.is_none() && !leadership.is_known;
    let place = &carried.interface;
    match (carried.ours, &facts.daemon) {
        (Some(false), _) => judge_foreign(facts, carried, findings),
        (None, _) => findings.unknown(
            Subject::Address,
            format!("{address} is on {place}, and it is not known who put it there"),
            AS_ROOT,
        ),
        (Some(true), Ok(Some(pid))) if place == interface && may_lead => {
            findings.ok(
                Subject::Address,
                format!("{address} is on {interface}, held by process {pid}"),
            );
        }
        (Some(true), Ok(Some(_))) => findings.warning(
            Subject::Address,
            format!("{address} is on {place}, and this host does not lead"),
            "look again: the daemon takes it off",
        ),
        (Some(true), Ok(None)) => findings.warning(
            Subject::Address,
            format!("{address} is on {place}, left by a vip-elector that no longer runs"),
            "the kernel takes it off within seconds, unless --kernel-lease=off",
        ),
        (Some(true), Err(why)) => findings.unknown(
            Subject::Address,
            format!("{address} is on {place}, and whether its daemon runs is not known: {why}"),
            AS_ROOT,
        ),
    }
}

/// Judges an address that another program has added where the daemon would add it.
fn judge_foreign(facts: &Facts, carried: &VipCopy, findings: &mut Findings) {
    let address = facts.vip.address;
    let VipCopy {
        interface, prefix, ..
    } = carried;
    let result = match facts.leadership.is_here {
        true => "it stays there when another host leads",
        false => "this host cannot lead",
    };
    match own_address_reason(facts, carried) {
        Some(why) => findings.problem(
            Subject::Address,
            format!("{address} is this host's own address ({why}), and can be no virtual IP: {result}"),
            "choose another virtual IP, and write it into the file as ip",
        ),
        None => findings.problem(
            Subject::Address,
            format!(
                "{address} is on {interface} already, and vip-elector did not put it there: {result}"
            ),
            format!("stop what adds it, then ip address del {address}/{prefix} dev {}", shell_word(interface)),
        ),
    }
}

/// Judges a copy of the address on another interface. Such a copy does not keep the daemon from
/// doing its work.
fn judge_copy(facts: &Facts, copy: &VipCopy, findings: &mut Findings) {
    let address = facts.vip.address;
    let interface = &copy.interface;
    match own_address_reason(facts, copy) {
        Some(why) => findings.problem(
            Subject::Address,
            format!(
                "{address} is this host's own address on {interface} ({why}): it stays there when another host leads"
            ),
            "choose another virtual IP, and write it into the file as ip",
        ),
        None => findings.warning(
            Subject::Address,
            format!(
                "{address} is on {interface}, too, where somebody else has put it: it stays there when another host leads"
            ),
            "for IPVS, that is right with arp_ignore=1 and arp_announce=2; else take it off there",
        ),
    }
}

/// Returns why this host may need the address for itself; `None` if it does not. The remedy must
/// not be to remove such an address: the host might then be unreachable.
fn own_address_reason(facts: &Facts, carried: &VipCopy) -> Option<String> {
    let interface = &carried.interface;
    // Keepalived moves addresses between hosts, so its files do not make an address this host's
    // own.
    let is_of_host = |(file, _): &&(String, usize)| !file.contains("keepalived");
    if carried.leased {
        Some("given to it for a time, as DHCP does".to_owned())
    } else if let Some((file, line)) = facts.named_in.iter().find(is_of_host) {
        Some(format!("{file} line {line} names it"))
    } else if !carried.is_second {
        Some(format!("{interface} had no other before it"))
    } else {
        None
    }
}

fn judge_absent(facts: &Facts, findings: &mut Findings) {
    let (address, interface) = (facts.vip.address, &facts.vip.interface);
    match (&facts.leadership.leader, facts.answers) {
        (None, Some(true)) => judge_answer(facts, findings),
        (None, Some(false)) => findings.ok(Subject::Address, format!("nobody has {address}")),
        (Some(leader), _) if facts.leadership.is_here => findings.problem(
            Subject::Address,
            format!("this host leads as {leader}, and does not have the address {address}"),
            "`vip-elector status` says if another machine has it; else reload the daemon, or look at its log",
        ),
        (Some(leader), _) => findings.ok(
            Subject::Address,
            format!("{address} is {leader}'s, and not on {interface}"),
        ),
        (None, None) => findings.ok(Subject::Address, format!("{address} is not on {interface}")),
    }
}

/// Judges an address that a machine on the network has although nobody holds the lock.
fn judge_answer(facts: &Facts, findings: &mut Findings) {
    let address = facts.vip.address;
    match &facts.leadership.lost_leader {
        Some(lost) => findings.warning(
            Subject::Address,
            format!("{address} answers: {lost}, whose session has ended, may still lead"),
            format!(
                "look again when the lock has a holder; if {lost} is off, see who has the address: ping -c1 {address}; ip neighbour show {address}"
            ),
        ),
        None => findings.problem(
            Subject::Address,
            format!("nobody leads, and somebody on the network has {address}"),
            format!(
                "see who: ping -c1 {address}; ip neighbour show {address}; if it is a host of this group, compare trigger-key; where it is that \
                 machine's own, choose another virtual IP, else stop what adds it there"
            ),
        ),
    }
}

fn judge_rivals(facts: &Facts, findings: &mut Findings) {
    let (address, interface) = (facts.vip.address, &facts.vip.interface);
    // When the address is this host's own, another finding says so already, and that is enough.
    let foreign = |carried: &&VipCopy| carried.ours == Some(false);
    let mut carried = facts.vip_copies.iter().filter(foreign);
    if !carried.any(|carried| own_address_reason(facts, carried).is_some()) {
        for (file, line) in &facts.named_in {
            findings.problem(
                Subject::Rivals,
                format!("{file} line {line} names {address}: another program would add it, too"),
                "where it is this host's own address, choose another virtual IP; else take the line out: no host may have \
                 the address but the leader",
            );
        }
    }
    if !facts.unread.is_empty() {
        findings.unknown(
            Subject::Rivals,
            format!(
                "{} cannot be read, and may name {address}",
                facts.unread.join(", ")
            ),
            AS_ROOT,
        );
    }
    match facts.configured_by {
        Some(program @ "systemd-networkd") => findings.ok(
            Subject::Rivals,
            format!("{program} manages {interface}; its networkctl reconfigure takes the address off, and the daemon puts it back"),
        ),
        Some(program) => findings.ok(
            Subject::Rivals,
            format!(
                "{program} manages {interface}; its nmcli device reapply takes the address off, and the daemon puts it back; \
                 taking the connection down moves the address, so drain this host first"
            ),
        ),
        None => {}
    }
}

fn judge_settings(facts: &Facts, findings: &mut Findings) {
    let (address, interface) = (facts.vip.address, &facts.vip.interface);
    match facts.arp_ignore.filter(|_| address.is_ipv4()) {
        Some(8..) => findings.problem(
            Subject::Kernel,
            format!("{interface} answers no ARP (arp_ignore=8): nobody would find {address}"),
            format!(
                "sysctl -w net.ipv4.conf.{}.arp_ignore=1, and that of all",
                shell_word(interface)
            ),
        ),
        None if address.is_ipv4() => findings.unknown(
            Subject::Kernel,
            format!("whether {interface} answers ARP cannot be read"),
            format!(
                "see that it does: sysctl net.ipv4.conf.{}.arp_ignore",
                shell_word(interface)
            ),
        ),
        Some(_) | None => {}
    }
    if facts.blocker == Some(Blocker::Ipv6Disabled) {
        findings.problem(
            Subject::Kernel,
            format!("{interface} has no IPv6 (disable_ipv6=1)"),
            format!(
                "sysctl -w net.ipv6.conf.{}.disable_ipv6=0",
                shell_word(interface)
            ),
        );
    }
}

/// Returns whether the address is the first or the last one of an IPv4 network that reserves those.
/// A network of two addresses does not (RFC 3021).
fn is_edge(address: IpAddr, prefix: u8) -> bool {
    let IpAddr::V4(address) = address else {
        return false;
    };
    let host_bits = 32_u32.saturating_sub(prefix.into());
    let host_part = u32::MAX.checked_shr(32 - host_bits).unwrap_or(0);
    host_bits >= 2 && [0, host_part].contains(&(address.to_bits() & host_part))
}

#[cfg(test)]
mod tests;
