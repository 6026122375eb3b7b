//! Pure: applies the `--remove-ip` and `--change-ip` flags of `init --update` to the site
//! description.

use std::net::IpAddr;

use super::change::{Change, Kind, has_entries, is_in_entry, is_ip};
use super::edit;
use super::group::{Group, address_of};
use super::site::{Machine, Site};
use crate::cli::setup::Init;

/// Applies and records all VIP changes requested by the flags. Returns the problems found.
pub(super) fn make_all(site: &mut Site, flags: &Init) -> Vec<String> {
    let groups = site
        .machines
        .first()
        .map(|machine| machine.groups.clone())
        .unwrap_or_default();
    let removals = flags.remove_ip.iter().map(|typed| {
        removal(&groups, typed, &flags.remove_ip)
            .map_err(|why| format!("--remove-ip {typed}: {why}"))
    });
    let replacements = flags.change_ip.iter().map(|typed| {
        replacement(&groups, typed).map_err(|why| format!("--change-ip {typed}: {why}"))
    });
    let (mut changes, mut problems) = (Vec::new(), Vec::new());
    for planned in removals.chain(replacements) {
        let hosts = site.all().filter(|machine| !machine.is_witness);
        let hosts = hosts.map(|host| host.name.clone()).collect();
        match planned.map(|(group, kind)| Change { group, hosts, kind }) {
            Ok(change) if changes.contains(&change) => {}
            Ok(change) => changes.push(change),
            Err(problem) => problems.push(problem),
        }
    }
    for machine in site.all_mut() {
        for change in &changes {
            machine
                .groups
                .retain_mut(|group| group.name != change.group || change.apply(group));
        }
    }
    let left = Vec::from_iter(
        site.all()
            .flat_map(Machine::all_groups)
            .flat_map(Group::addresses),
    );
    if left.is_empty() && !changes.is_empty() {
        problems.push("the site would have no VIP left; use --change-ip, or run `vip-elector leave` on all machines".to_owned());
    }
    let removed_vips = Vec::from_iter(changes.iter().flat_map(Change::removed_vips));
    for (position, address) in removed_vips.iter().enumerate() {
        if removed_vips[..position].contains(address) {
            problems.push(format!(
                "{address} is given twice; name it in only one --remove-ip or --change-ip"
            ));
        } else if left.contains(address) || site.all().any(|machine| machine.address == *address) {
            problems.push(format!("{address} cannot be removed and reused in one step, because two machines could hold it at once; remove it, run join on all machines, then reuse it"));
        }
    }
    site.changes.extend(changes);
    problems
}

fn removal(groups: &[Group], typed: &str, all_typed: &[String]) -> Result<(String, Kind), String> {
    let (group, ip, address) = find(groups, typed)?;
    let goes = |address| {
        all_typed
            .iter()
            .any(|typed| address_of(typed) == Some(address))
    };
    let kind = if group.addresses().all(goes) {
        if !group.entries.is_empty() {
            return Err(has_entries(&format!("{}.yml", group.name)));
        }
        Kind::RemoveGroup {
            addresses: group.addresses().collect(),
            port: group.port,
        }
    } else if ip == group.ip {
        return Err(format!(
            "this is the first VIP of the group {}, which has other VIPs; remove them too, or replace this VIP with --change-ip",
            group.name
        ));
    } else {
        Kind::Remove { address }
    };
    Ok((group.name.clone(), kind))
}

fn replacement(groups: &[Group], typed: &str) -> Result<(String, Kind), String> {
    let (old, new) = typed
        .split_once('=')
        .filter(|(_, new)| is_ip(new))
        .ok_or("expected OLD=NEW, such as 192.0.2.10=192.0.2.20/24")?;
    let (group, old, _) = find(groups, old)?;
    if edit::replace(old, old, new) == old {
        return Err("the new VIP is the same as the old one".to_owned());
    }
    let (old, new) = (old.to_owned(), new.to_owned());
    Ok((group.name.clone(), Kind::Replace { old, new }))
}

/// Finds the VIP given on the command line. Returns its group, its spelling in that group, and the
/// parsed address.
fn find<'a>(groups: &'a [Group], typed: &str) -> Result<(&'a Group, &'a str, IpAddr), String> {
    if typed.contains(',') || address_of(typed).is_some() && !is_ip(typed) {
        return Err(
            "expected one IP address, such as 192.0.2.10; repeat the flag for each VIP".to_owned(),
        );
    }
    for group in groups {
        for entry in &group.entries {
            if let Some(vip) = entry
                .addresses()
                .find(|vip| Some(*vip) == address_of(typed))
            {
                return Err(is_in_entry(
                    vip,
                    &entry.name,
                    &format!("{}.yml", group.name),
                ));
            }
        }
    }
    let all = || {
        groups
            .iter()
            .flat_map(|group| group.ips().map(move |ip| (group, ip)))
    };
    let found = address_of(typed).and_then(|address| {
        let (group, ip) = all().find(|(_, ip)| address_of(ip) == Some(address))?;
        Some((group, ip, address))
    });
    found.ok_or_else(|| {
        format!(
            "this ca directory lists only {}; choose one of those, or use the newest ca \
             directory. If you added the VIP to a file yourself, for example under `groups:`, edit it there",
            Vec::from_iter(all().map(|(_, ip)| ip)).join(", ")
        )
    })
}
