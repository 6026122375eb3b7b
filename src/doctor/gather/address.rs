//! Applier: queries the kernel about a VIP, its interface, and that interface's other IP addresses.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::{fs, iter};

use nix::net::if_::if_nametoindex;
use vip_base::error_chain::Chain;
use vip_base::file::read_text;
use vip_core::vip::reconcile::{Observed, ObservedLink, ObservedVip, VipState};
use vip_netlink::{Address, Link, Netlink, Tables, ipv6_disabled, is_covered};

use crate::config::{Config, Group, Vip};
use crate::daemon::claimed_by;
use crate::doctor::DaemonProcess;
use crate::doctor::address::{Leadership, OwnAddress, VipCopy, VipFacts};
use crate::runtime::RuntimeDirectory;
use crate::runtime::address::AddressFile;
use crate::vip::kernel::supports_protocol_id;
use crate::vip::probing::{ProbeMode, ProbeSender, datagram};
use crate::vip::route::{goes_by_gateway, needs_route};
use crate::vip::unmarked::Evidence;

/// The directories in which other programs configure the IP addresses that they add at boot.
const NETWORK_CONFIG_DIRECTORIES: [&str; 10] = [
    "/etc/keepalived",
    "/etc/network",
    "/etc/network/interfaces.d",
    "/etc/netplan",
    "/etc/systemd/network",
    "/run/systemd/network",
    "/etc/NetworkManager/system-connections",
    "/run/NetworkManager/system-connections",
    "/etc/sysconfig/network-scripts",
    "/etc/sysconfig/network",
];

/// The size limit for a configuration file, in bytes; larger files are skipped.
const MAX_FILE_SIZE: u64 = 256 * 1024;

pub(super) struct Network {
    pub(super) netlink: Arc<Netlink>,
    /// Sends ARP and NDP probes; `None` without `CAP_NET_RAW`.
    prober: Option<ProbeSender>,
    vips: BTreeSet<IpAddr>,
    other_configs: OtherConfigs,
    /// The settings of each interface that has been examined, by its name.
    interfaces: RefCell<BTreeMap<String, InterfaceSettings>>,
}

/// The config files of other programs that add IP addresses.
struct OtherConfigs {
    /// The path and the text of each readable file, sorted by path.
    files: Vec<(String, String)>,
    /// The paths that could not be read for lack of permission, sorted.
    unread: Vec<String>,
}

/// The fields of [`VipFacts`] that depend only on the interface.
#[derive(Clone, Copy)]
struct InterfaceSettings {
    arp_ignore: Option<u32>,
    configured_by: Option<&'static str>,
}

/// Opens the netlink socket that all VIP checks share, because each new socket has to dump all of
/// the host's IP addresses.
pub(super) fn open(config: &Config) -> Result<Network, String> {
    let netlink = Arc::new(Netlink::open().map_err(|error| Chain(&error).to_string())?);
    Ok(Network {
        prober: ProbeSender::open(Arc::clone(&netlink)).ok(),
        vips: config
            .groups
            .iter()
            .flat_map(|group| group.addresses())
            .collect(),
        netlink,
        other_configs: OtherConfigs::read(),
        interfaces: RefCell::default(),
    })
}

/// Collects the facts about one VIP. The network is probed for the VIP only if the group is known
/// to have no leader.
///
/// # Errors
///
/// Returns the kernel's error message if the interfaces and IP addresses cannot be listed.
pub(super) async fn gather(
    network: &Result<Network, String>,
    group: &Group,
    vip: &Vip,
    daemon: &DaemonProcess,
    leadership: &Leadership,
) -> Result<VipFacts, String> {
    let network = network.as_ref()?;
    let recorded = records(group, vip);
    let read = |tables: &Tables| from_kernel(tables, vip, &recorded, daemon, leadership);
    let facts = network.netlink.read_fresh(read).await;
    let mut facts = facts.map_err(|error| Chain(&error).to_string())?;
    if leadership.is_known && leadership.leader.is_none() && facts.vip_copies.is_empty() {
        facts.answers = network.answers(vip).await;
    }
    facts.mentioned_in = network.other_configs.mentions(vip.address);
    facts.unread.clone_from(&network.other_configs.unread);
    // If the group's daemon runs, that daemon has reserved the VIP. Identifying it would take one
    // connection for each VIP, and it accepts only ten a second.
    if *daemon == Ok(None) {
        facts.claimed_by = claimed_by(vip).await;
    }
    let settings = network.settings(&facts.vip.interface);
    (facts.arp_ignore, facts.configured_by) = (settings.arp_ignore, settings.configured_by);
    Ok(facts)
}

/// Returns all IP addresses of this host, or `None` if they cannot be read.
pub(super) async fn addresses(network: &Result<Network, String>) -> Option<Vec<IpAddr>> {
    let netlink = &network.as_ref().ok()?.netlink;
    let all = |tables: &Tables| {
        let links = tables.links();
        let addresses = links.flat_map(|link| tables.addresses(link.index));
        addresses.map(|own| own.address).collect()
    };
    netlink.read_fresh(all).await.ok()
}

/// Collects what a snapshot of the kernel's network tables shows about `vip`. Fields that come from
/// files or probes are left empty.
///
/// `recorded` is the daemon's own record of the VIPs that it added. It is needed on old kernels,
/// which cannot record which program added an address.
fn from_kernel(
    tables: &Tables,
    vip: &Vip,
    recorded: &[Evidence],
    daemon: &DaemonProcess,
    leadership: &Leadership,
) -> VipFacts {
    let address = vip.address;
    let link = tables.link(&vip.interface);
    let added = recorded.iter().find_map(|record| record.find(tables, vip));
    let is_ours = |own: &Address| own.is_ours() || added == Some(own);
    let assigned = tables.links().filter_map(|link| {
        let here: Vec<_> = tables.at(link.index, address).collect();
        // If both vip-elector and another program added the VIP, report the other program's entry,
        // which would remain after a failover.
        let shown = here.iter().find(|own| !is_ours(own)).or(here.first())?;
        Some(VipCopy {
            interface: link.name.clone(),
            prefix: shown.prefix,
            // Before Linux 5.18, the kernel cannot record which program added an address. The
            // daemon lists its VIPs in files instead, but we may be unable to read them. So an
            // address with a short lifetime, like our VIPs, may be ours even if we found no record
            // of it.
            ours: match is_ours(shown) {
                false if !supports_protocol_id() && !shown.outlasts_leases() => None,
                known => Some(known),
            },
            leased: shown.valid.is_some(),
            is_second: has_older(tables, link, shown),
        })
    });
    let networks = tables.links().flat_map(|link| {
        let bring = |own: &&Address| is_covered(address, iter::once(*own));
        let networks = tables.networks(link.index).filter(bring);
        networks.map(|own| OwnAddress {
            address: own.address,
            prefix: own.prefix,
            interface: link.name.clone(),
        })
    });
    let observed = Observed {
        link: link.map(|link| ObservedLink {
            up: link.up && link.carrier,
            mac: link.mac.map(|mac| mac.0),
            moves: link.notify_peers_count,
        }),
        vips: link
            .into_iter()
            .flat_map(|link| tables.at(link.index, address))
            .map(|own| ObservedVip {
                prefix: own.prefix,
                ours: is_ours(own),
                state: VipState::Usable,
            })
            .collect(),
        lacks_ipv6: address.is_ipv6()
            && link.is_some_and(|link| ipv6_disabled(&link.name) == Some(true)),
        ..Observed::default()
    };
    VipFacts {
        vip: Vip {
            interface: link.map_or(&vip.interface, |link| &link.name).clone(),
            ..vip.clone()
        },
        blocker: observed.blocker(false),
        ethernet: link.is_some_and(|link| link.arp && link.mac.is_some()),
        networks: networks.collect(),
        routed: link.is_some_and(|link| {
            needs_route(tables, link, vip, is_ours) || goes_by_gateway(tables, link, vip, is_ours)
        }),
        vip_copies: assigned.collect(),
        daemon: daemon.clone(),
        leadership: leadership.clone(),
        claimed_by: None,
        answers: None,
        arp_ignore: None,
        mentioned_in: Vec::new(),
        unread: Vec::new(),
        configured_by: None,
    }
}

/// Returns whether this host has an IP address of the same family that is older than `own`.
///
/// Only the interface `vip_link` is searched, unless it is loopback, in which case all interfaces are.
/// Loopback and link-local addresses, and those added by vip-elector, are ignored.
fn has_older(tables: &Tables, vip_link: &Link, own: &Address) -> bool {
    let is_loopback = |link: &Link| !link.has_neighbours();
    let links = tables
        .links()
        .filter(|link| link.index == vip_link.index || is_loopback(vip_link) && !is_loopback(link));
    let mut others = links.flat_map(|link| tables.addresses(link.index));
    others.any(|other| {
        let by_kernel = match other.address {
            IpAddr::V4(v4) => v4.is_loopback() || v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_loopback() || v6.is_unicast_link_local(),
        };
        other.address != own.address
            && other.address.is_ipv4() == own.address.is_ipv4()
            && !by_kernel
            && !other.is_ours()
            && matches!((other.created, own.created), (Some(other), Some(own)) if other < own)
    })
}

/// Reads the files in which daemons record that they added the VIP. Returns nothing if the kernel
/// can tag IP addresses with a protocol ID instead.
fn records(group: &Group, vip: &Vip) -> Vec<Evidence> {
    if supports_protocol_id() {
        return Vec::new();
    }
    let variable = RuntimeDirectory::variable();
    let directories = RuntimeDirectory::all(variable.as_deref());
    directories
        .iter()
        .filter_map(|directory| {
            Evidence::read(&AddressFile::of(directory, group.name(), vip.address), vip)
        })
        .collect()
}

impl Network {
    /// Returns the settings of an interface, which are read only once for all of its VIPs.
    fn settings(&self, interface: &str) -> InterfaceSettings {
        let read = || InterfaceSettings {
            arp_ignore: arp_ignore(interface).max(arp_ignore("all")),
            configured_by: configured_by(interface),
        };
        let mut interfaces = self.interfaces.borrow_mut();
        *interfaces.entry(interface.to_owned()).or_insert_with(read)
    }

    /// Probes whether another machine uses the VIP, as the daemon does before a group's first
    /// election. Returns `None` if that cannot be determined.
    async fn answers(&self, vip: &Vip) -> Option<bool> {
        let is_vip = |other: &IpAddr| self.vips.contains(other);
        if let Some(prober) = &self.prober
            && let Ok(Some(link)) = self.netlink.link(&vip.interface).await
            && let Ok(found) = prober
                .occupant(&link, vip.address, is_vip, ProbeMode::Report)
                .await
        {
            return Some(found.is_some());
        }
        datagram::is_neighbour(&self.netlink, vip.address, is_vip).await
    }
}

fn arp_ignore(interface: &str) -> Option<u32> {
    let path = format!("/proc/sys/net/ipv4/conf/{interface}/arp_ignore");
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

impl OtherConfigs {
    fn read() -> Self {
        let (mut files, mut unread) = (Vec::new(), Vec::new());
        for directory in NETWORK_CONFIG_DIRECTORIES.map(Path::new) {
            let paths: Vec<_> = match fs::read_dir(directory) {
                Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
                Err(error) => {
                    unread.extend(forbidden(directory, &error));
                    continue;
                }
            };
            for path in paths {
                let small = fs::metadata(&path)
                    .is_ok_and(|data| data.is_file() && data.len() < MAX_FILE_SIZE);
                if !small {
                    continue;
                }
                match read_text(&path) {
                    Ok(text) => files.push((path.display().to_string(), text)),
                    Err(error) => unread.extend(forbidden(&path, &error)),
                }
            }
        }
        files.sort();
        unread.sort();
        Self { files, unread }
    }

    /// Returns the path and the first matching line number of each file that mentions `address`.
    fn mentions(&self, address: IpAddr) -> Vec<(String, usize)> {
        let address = address.to_string();
        let files = self
            .files
            .iter()
            .filter(|(_, text)| text.contains(&address));
        Vec::from_iter(files.filter_map(|(path, text)| {
            let line = text.lines().position(|line| names(line, &address))?;
            Some((path.clone(), line + 1))
        }))
    }
}

/// Returns the path if `error` is "permission denied". Other errors are ignored, because a missing
/// or binary file cannot configure the VIP.
fn forbidden(path: &Path, error: &io::Error) -> Option<String> {
    (error.kind() == ErrorKind::PermissionDenied).then(|| path.display().to_string())
}

/// Returns whether `line` contains `address` as a whole word, not as part of a longer IP address.
/// Comment lines never match.
fn names(line: &str, address: &str) -> bool {
    let line = line.trim_start();
    let part = |c: char| !(c.is_ascii_hexdigit() || c == '.' || c == ':');
    !line.starts_with(['#', ';', '!']) && line.split(part).any(|word| word == address)
}

/// Returns the program that has configured an interface, according to its state files in /run.
fn configured_by(interface: &str) -> Option<&'static str> {
    let index = if_nametoindex(interface).ok()?;
    let has_line = |path: String, wanted_line: &str| {
        read_text(path).is_ok_and(|text| text.lines().any(|line| line == wanted_line))
    };
    if has_line(
        format!("/run/systemd/netif/links/{index}"),
        "ADMIN_STATE=configured",
    ) {
        Some("systemd-networkd")
    } else if has_line(
        format!("/run/NetworkManager/devices/{index}"),
        "managed=full",
    ) {
        Some("NetworkManager")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_line_matches_only_complete_ip_address() {
        for (line, expected) in [
            ("  address 192.0.2.1/24", true),
            ("address1=192.0.2.1/24,192.0.2.254", true),
            ("Address=192.0.2.1", true),
            ("- 192.0.2.1/24", true),
            ("192.0.2.1", true),
            ("address 192.0.2.10", false),
            ("address 1192.0.2.1", false),
            ("# address 192.0.2.1", false),
            ("; Address=192.0.2.1", false),
            ("gateway 192.0.2.254", false),
        ] {
            assert_eq!(names(line, "192.0.2.1"), expected, "{line}");
        }
        assert!(names("Address=2001:db8::1/64", "2001:db8::1"));
        assert!(!names("Address=2001:db8::12/64", "2001:db8::1"));
    }
}
