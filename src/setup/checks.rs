//! Applier: the preflight checks that `join` runs before it changes anything.

use std::net::{IpAddr, TcpListener, UdpSocket};
use std::path::Path;

use vip_netlink::{Netlink, Tables, is_covered};

use super::certificates::Subject;
use super::group::Group;
use super::site::JoinFile;
use super::{files, keepalived, member_preflight, renumber, system};
use crate::config::Vip;
use crate::health::script;
use crate::private_etcd::wrong_source;
use crate::system::keepalived::{CONF, addresses_in, named_addresses};
use crate::system::unit::{has_systemd, is_missing};
use crate::vip::fence;

/// Checks that this machine has the IP address in its `.join` file, and selects the interface for
/// each of the `new` groups. Returns the problems found.
pub(super) async fn network(join: &JoinFile, new: &mut [Group]) -> anyhow::Result<Vec<String>> {
    let (name, address) = (&join.machine.name, join.machine.address);
    let check = |tables: &Tables| {
        if tables.count(address) == 0 {
            let instead = join
                .neighbours()
                .find(|machine| tables.count(machine.address) > 0);
            let advice = instead.map_or_else(
                || "run join on that machine, or correct the IP address with `init --update ca --host NAME=ADDRESS`".to_owned(),
                |machine| format!("use {}.join here", machine.name),
            );
            return vec![format!(
                "this .join file is for {name} at {address}, but this machine does not have that IP address; {advice}"
            )];
        }
        let mut problems = Vec::from_iter(source(join));
        for group in new {
            problems.extend(
                choose_interface(join, group, tables)
                    .err()
                    .into_iter()
                    .flatten(),
            );
        }
        problems
    };
    Ok(Netlink::open()?.read_fresh(check).await?)
}

/// Fails if the old VIP was in one of its interface's subnets but the new VIP is not, which
/// suggests a typo.
pub(super) async fn interface(old: &Vip, new: &Vip) -> anyhow::Result<()> {
    let leaves = |tables: &Tables| {
        let link = tables.link(&new.interface)?;
        let is_near = |vip: &Vip| is_covered(vip.address, tables.networks(link.index));
        Some(is_near(old) && !is_near(new))
    };
    anyhow::ensure!(
        Netlink::open()?.read_fresh(leaves).await? != Some(true),
        "{} is not in any subnet of {}; if that is intended, set the VIP and its interface in the file manually, then rerun this command",
        new.address,
        new.interface
    );
    Ok(())
}

fn source(join: &JoinFile) -> Option<String> {
    let own = join.machine.address;
    join.others().find_map(|other| {
        let source = wrong_source(own, (other.address, join.site.etcd_port).into())?;
        Some(format!("this machine connects to {} from {source}, but etcd would accept only {own}; pass {source} to init instead, or add `src {own}` to the route", other.name))
    })
}

fn choose_interface(
    join: &JoinFile,
    group: &mut Group,
    tables: &Tables,
) -> Result<(), Vec<String>> {
    if join.machine.is_witness {
        // The config file requires an interface, but a witness never uses it, so any name will do.
        group.interface.get_or_insert_with(|| "eth0".to_owned());
        return vips(join, group).map(drop);
    }
    if let (None, Some(vip)) = (&group.interface, vips(join, group)?.first()) {
        let links = tables
            .links()
            .filter(|link| is_covered(vip.address, tables.networks(link.index)));
        match Vec::from_iter(links).as_slice() {
            // Exactly one interface is in the VIP's subnet. If all machines use the same config
            // file, do not write the interface's name into it; each daemon finds its interface by
            // the subnet too.
            [_] if join.site.shares_files => return Ok(()),
            [only] => group.interface = Some(only.name.clone()),
            links => {
                let count = links.len();
                return Err(vec![format!(
                    "{count} interfaces are in the subnet of {}; choose an interface with --interface",
                    group.ip
                )]);
            }
        }
    }
    let missing = vips(join, group)?
        .into_iter()
        .filter(|vip| tables.link(&vip.interface).is_none());
    let problems = Vec::from_iter(missing.map(|vip| {
        format!(
            "there is no interface {} for {}; choose an interface with --interface",
            vip.interface, vip.address
        )
    }));
    if problems.is_empty() {
        Ok(())
    } else {
        Err(problems)
    }
}

fn vips(join: &JoinFile, group: &Group) -> Result<Vec<Vip>, Vec<String>> {
    Ok(files::load(join, group)?
        .groups
        .iter()
        .flat_map(|group| group.vips.clone())
        .collect())
}

/// Checks that systemd and the required ports are available, and that `join` would not overwrite
/// another installation. Returns the problems found.
pub(super) fn installation(join: &JoinFile, new: &[Group]) -> Vec<String> {
    let mut problems = Vec::new();
    if !nix::unistd::geteuid().is_root() {
        problems.push("join installs services, so run it with sudo".to_owned());
    }
    if !has_systemd() || system::run("systemd-sysusers", &["--version"]).is_err() {
        problems.push("join needs systemd and systemd-sysusers; for another init system, write the files with `join --output DIR`".to_owned());
    } else if system::systemctl(&["cat", files::ETCD, &files::unit("vip")]).is_err() {
        problems.push(
            "vip-elector's systemd units are missing; install the vip-elector package".to_owned(),
        );
    }
    let old_address = renumber::old_address(join);
    let mut addresses = join.machine.all_groups().flat_map(Group::addresses);
    if let Some(old) = addresses.find(|address| Some(*address) == old_address) {
        problems.push(format!("this machine joined with the IP address {old}, which this .join file uses as a VIP; first change the machine's IP address with a .join file that does not have this VIP"));
    }
    let is_others = match system::read(Path::new(files::SETTINGS)) {
        Ok(_) if !join.is_member() => true,
        Ok(text) => {
            let text =
                old_address.map_or_else(|| text.clone(), |old| renumber::edit(join, old, &text));
            !files::identity(join)
                .lines()
                .all(|line| text.lines().any(|written| written == line))
        }
        Err(_) if old_address.is_some() => false,
        Err(_) => match system::certificate_subject() {
            Ok(installed) => Subject::of(&join.certificate).is_ok_and(|new| new != installed),
            Err(_) => system::has_data(),
        },
    };
    if is_others {
        problems.push(format!(
            "this machine has already joined with a different site, name or IP address, and join \
             never deletes {}; use the original .join file or one from `init --update`, or \
             first run `vip-elector leave`",
            files::DATA
        ));
    }
    if join.is_member() && !system::has_data() {
        problems.extend(member_preflight::disk());
    }
    let mut ports = Vec::new();
    if join.is_member() && !system::is_active(files::ETCD) {
        for port in [join.site.etcd_port, join.site.peer_port()] {
            ports.push((
                "TCP",
                port,
                TcpListener::bind((join.machine.address, port)).err(),
            ));
        }
    }
    let installed = system::installed_groups();
    for group in new {
        let (path, socket) = (
            files::configuration(&group.name),
            files::heartbeats(join, group),
        );
        if system::has_configuration(&group.name) && !installed.contains_key(&group.name) {
            problems.push(format!("{path} already exists and uses another store; stop its service and move the file away, or rerun init with another --name"));
        }
        problems.extend(group.with_entries().flat_map(missing_units));
        // Skip the port check if the group's daemon is running: it still has the port, even if its
        // config file was deleted.
        if !system::is_active(&files::unit(&group.name)) {
            ports.push(("UDP", socket.port(), UdpSocket::bind(socket).err()));
        }
    }
    for (protocol, port, error) in ports {
        if error.is_some_and(|error| error.kind() == std::io::ErrorKind::AddrInUse) {
            problems.push(format!(
                "{protocol} port {port} is in use; find the process with `ss -lntup`"
            ));
        }
    }
    problems
}

/// Returns a warning if the kernel does not support the nftables fence, in which case this host
/// raises the configured lock-delay to 3 s.
pub(super) fn kernel(join: &JoinFile, new: &[Group]) -> Option<String> {
    let mut configs = new.iter().flat_map(|group| files::load(join, group));
    let needs_fence = configs.any(|config| {
        let mut groups = config.groups.iter();
        groups.any(|group| config.raises_lock_delay_without_fence(&group.session))
    });
    let why = needs_fence.then(fence::check)??.err()?;
    Some(format!(
        "warning: this host has no nftables fence ({why}), so it uses a lock-delay of 3s and \
         failover takes longer. Try `modprobe nf_tables`, or use another kernel"
    ))
}

/// Scans the group's health check script for commands that stop keepalived, and returns an error
/// message for each.
///
/// Some scripts trigger a failover by stopping keepalived, and then exit with 0. vip-elector would
/// count that as healthy, and keep the VIP on a host whose service is down.
pub(super) fn scripts(group: &Group) -> impl Iterator<Item = String> {
    let command = group
        .option("health-command")
        .and_then(|value| value.as_str());
    let stops = command.into_iter().flat_map(script::stops_of_keepalived);
    stops.map(|stop| format!("health-command: {stop}; {}", script::ADVICE))
}

/// Returns the locations in this host's `keepalived.conf` of the scripts that keepalived runs when
/// it stops.
pub(super) fn stop_scripts() -> Vec<String> {
    keepalived::stop_scripts(Path::new(CONF))
}

/// Returns a problem for each `health-unit` that does not exist. With a misspelled unit name, the
/// host would never lead.
fn missing_units(group: &Group) -> impl Iterator<Item = String> {
    let values = group.option("health-unit").into_iter().flat_map(|value| {
        value
            .as_array()
            .map_or(std::slice::from_ref(value), Vec::as_slice)
    });
    let units = values
        .filter_map(|value| value.as_str())
        .flat_map(|list| list.split(','))
        .map(str::trim);
    units.filter(|unit| is_missing(unit)).map(|unit| format!("the unit {unit} for the health check does not exist; install it, or rerun init with the correct name"))
}

/// Returns the groups whose VIPs keepalived currently holds on this host.
///
/// If keepalived is only a backup for a VIP here, an error is added to `problems` instead.
/// Migrating would be unsafe: when the keepalived master stops, this backup and vip-elector's new
/// leader would both add the VIP. The same error is added if keepalived is configured for the VIP
/// and is stopped but still enabled, or if it runs on a witness.
pub(super) async fn keepalived<'a>(
    join: &JoinFile,
    groups: impl Iterator<Item = &'a Group>,
    problems: &mut Vec<String>,
) -> anyhow::Result<Vec<&'a Group>> {
    let (theirs, mut held) = (addresses_of_keepalived(), Vec::new());
    for group in groups {
        for address in group.addresses().filter(|address| theirs.contains(address)) {
            if join.machine.is_witness
                || !system::is_active("keepalived")
                || Netlink::open()?
                    .read_fresh(|tables| tables.count(address))
                    .await?
                    == 0
            {
                problems.push(format!("keepalived could add {address} here at any time; first run `sudo systemctl disable --now keepalived`"));
            } else if !held.contains(&group) {
                held.push(group);
            }
        }
    }
    Ok(held)
}

fn addresses_of_keepalived() -> Vec<IpAddr> {
    if !system::is_active("keepalived") && system::systemctl(&["is-enabled", "keepalived"]).is_err()
    {
        return Vec::new();
    }
    match keepalived::import(Path::new(CONF)) {
        Ok(import) => {
            let files = import.groups.iter().map(|group| group.file(&[], &[]));
            addresses_in(&String::from_iter(files))
        }
        Err(_) => named_addresses(),
    }
}
