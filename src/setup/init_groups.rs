//! Driver: builds each machine's groups for `init`, from its flags or from keepalived config files.

use std::collections::BTreeSet;

use super::group::{DEFAULT_TIMINGS, Group, Keys};
use super::keepalived::{self, Difference, Import};
use super::merge;
use super::site::Site;
use crate::cli::setup::Init;

const SERVICE_CHECKS: [&str; 4] = ["health-unit", "health-port", "health-url", "health-command"];

/// Adds the new groups to each machine. Returns the warnings, and the problems.
pub(super) fn add(
    site: &mut Site,
    flags: &Init,
    are_all_named: bool,
) -> (Vec<String>, Vec<String>) {
    let (mut warnings, mut problems) = (Vec::new(), Vec::new());
    let hosts = site.all().filter(|machine| !machine.is_witness);
    let hosts = Vec::from_iter(hosts.map(|host| host.name.as_str()));
    if are_all_named && ![0, 1, hosts.len()].contains(&flags.from.len()) {
        problems.push("give --from once, or once for each --host in the same order".to_owned());
    }
    if flags.update.is_some() && flags.lock_delay.is_some() {
        problems.push(
            "--update keeps the site's lock-delay, so omit --lock-delay; to change the \
             lock-delay, edit the files in /etc/vip-elector on all machines, and reload"
                .to_owned(),
        );
    }
    let mut lists = imported(flags, &hosts, &mut warnings, &mut problems);
    lists.extend(typed(flags, &mut problems).map(|group| vec![group]));
    for group in lists.iter_mut().flatten() {
        group.name = flags.name.as_ref().unwrap_or(&group.name).clone();
        group.interface = flags.interface.clone().or_else(|| group.interface.take());
        for (option, value) in flags.health() {
            group.options.retain(|(key, _)| key != option);
            group.options.push((option.to_owned(), value.into()));
        }
        let unchecked = format!(
            "note: {} has no health check, so the VIP stays on a host even if your service stops there",
            group.ip
        );
        if SERVICE_CHECKS.iter().all(|key| group.option(key).is_none())
            && !warnings.contains(&unchecked)
        {
            warnings.push(unchecked);
        }
    }
    if let ([group], false) = (
        lists.last().map_or(&[][..], Vec::as_slice),
        flags.ip.is_empty(),
    ) {
        warnings.extend(explain_one_group(group, flags));
    }
    // A group's position in the list determines its config file and heartbeat port. The hosts must
    // agree on those, so sort every host's groups like the first host's.
    if let Some((first, others)) = lists.split_first_mut() {
        for list in others {
            list.sort_by_key(|group| first.iter().position(|other| other.name == group.name));
        }
    }
    if let Some(first) = lists.first() {
        // All hosts must map each VIP to the same group name, or the VIP would have two elections
        // and two leaders.
        if lists.iter().any(|list| addresses(list) != addresses(first)) {
            problems.push("the hosts' keepalived files differ in their instance names or VIPs; make them match".to_owned());
        }
    }
    let merged: Option<Vec<_>> = lists
        .iter()
        .map(|list| merge::into_one_file(list))
        .collect();
    match merged {
        Some(merged) => lists = merged.into_iter().map(|group| vec![group]).collect(),
        None => warnings.push("note: each instance gets its own file, service and UDP port. They cannot share a daemon, usually because only some of them need root".to_owned()),
    }
    // Entries inherit the times. Put them before the checks that were given as flags.
    let times = times(site, flags);
    for group in lists.iter_mut().flatten() {
        let end = group.options.len().saturating_sub(flags.health().count());
        group.options.splice(end..end, times.iter().cloned());
    }
    if let Some(first) = lists.first() {
        let mut of_hosts = lists.iter();
        for machine in site.all_mut() {
            match machine.is_witness {
                true => machine.groups.extend(first.iter().map(for_witness)),
                false => machine
                    .groups
                    .extend_from_slice(of_hosts.next().unwrap_or(first)),
            }
        }
    }
    (warnings, problems)
}

/// Returns a note that several `--ip` or several checks make up a single group; `None` if there is
/// at most one of each.
fn explain_one_group(group: &Group, flags: &Init) -> Option<String> {
    let mut checks = Vec::new();
    for (option, values) in flags.health() {
        match option {
            "health-mode" => {}
            // A command or URL may contain a password.
            "health-command" | "health-url" => checks.push(option.to_owned()),
            _ => checks.extend(values.split(',').map(|value| format!("{option} {value}"))),
        }
    }
    if flags.ip.len() < 2 && checks.len() < 2 {
        return None;
    }
    let vips = match &flags.ip[..] {
        [ip] => format!("the VIP {ip}"),
        all => format!("the VIPs {}, which always move together", all.join(", ")),
    };
    let health = match &checks[..] {
        [] | [_] => String::new(),
        all => format!(
            " A host is healthy only if all of its checks pass: {}.",
            all.join(", ")
        ),
    };
    Some(format!(
        "note: init made one group, {0}, with {vips}.{health} For a VIP that moves on its own, \
         with its own check, add an entry under `groups:` in {0}.yml instead; see \"Add a VIP\" \
         in setup.md",
        group.name
    ))
}

/// Returns the timing options for a new group. All hosts must agree on them, so `--update` copies
/// those of the site's first group.
fn times(site: &Site, flags: &Init) -> Keys {
    if flags.update.is_some() {
        let first = site.all().flat_map(|machine| &machine.groups).next();
        let options = first.into_iter().flat_map(|group| &group.options);
        return options.filter(|(key, _)| is_time(key)).cloned().collect();
    }
    let pair = |(key, value): (&str, &str)| (key.to_owned(), value.into());
    match flags.lock_delay.as_deref() {
        Some(chosen) if chosen != DEFAULT_TIMINGS[0].1 => {
            vec![pair((DEFAULT_TIMINGS[0].0, chosen))]
        }
        Some(_) | None => DEFAULT_TIMINGS.map(pair).into(),
    }
}

/// Returns a message that explains the lock-delay of the new groups; `None` if no group is added.
pub(super) fn explain_lock_delay(site: &Site, flags: &Init) -> Option<String> {
    let times = times(site, flags);
    let chosen = times.iter().find(|(key, _)| key == DEFAULT_TIMINGS[0].0);
    let delay = chosen.and_then(|(_, value)| value.as_str());
    Some(match (delay, &flags.update) {
        (_, Some(_)) if flags.ip.is_empty() && flags.from.is_empty() => return None,
        (None, _) => "The new group has no lock-delay setting, as in the first init. If you have since set one in /etc/vip-elector, set it in the new file too.".to_owned(),
        (Some(delay), Some(_)) => format!(
            "The new group gets lock-delay: {delay}, as in the first init. If you have since \
             changed it in /etc/vip-elector, change it in the new file too."
        ),
        (Some(delay), None) if delay == DEFAULT_TIMINGS[0].1 => format!(
            "The site has lock-delay: {delay}, so failover takes 2 s. Stalls under 1.5 s, such \
             as VM snapshots, do not trigger it. Use --lock-delay to change this."
        ),
        (Some(delay), None) => format!(
            "The site has lock-delay: {delay}. Failover takes that long, plus about a second if the lock-delay is above 2s."
        ),
    })
}

fn is_time(option: &str) -> bool {
    DEFAULT_TIMINGS.iter().any(|(key, _)| *key == option)
}

/// Imports the keepalived files given by `--from`, and returns the groups of each host.
fn imported(
    flags: &Init,
    hosts: &[&str],
    warnings: &mut Vec<String>,
    problems: &mut Vec<String>,
) -> Vec<Vec<Group>> {
    let mut imports = Vec::new();
    for (host, file) in hosts.iter().zip(flags.from.iter().cycle()) {
        match keepalived::import_for(file, host, hosts) {
            Ok(import) => imports.push(import),
            Err(error) => {
                let error = format!("{error:#}");
                problems.extend(
                    error
                        .lines()
                        .skip(error.contains('\n').into())
                        .map(str::to_owned),
                );
            }
        }
    }
    let (changes, _) =
        keepalived::split_differences(imports.iter().flat_map(|import| &import.notes));
    warnings.extend(changes.iter().map(|change| format!("warning: {change}")));
    let on_commands = imports.iter().find_map(Import::note_on_commands);
    warnings.extend(on_commands.map(|note| format!("note: {note}")));
    if flags.from.len() == 1
        && matches!(&imports[..], [one, other, ..] if one.groups == other.groups)
    {
        warnings.push("warning: all hosts get the same priority, interface and commands from this file; to keep each host's own, give --from once for each --host".to_owned());
    }
    imports.into_iter().map(with_warnings).collect()
}

/// Returns the groups imported from a `keepalived.conf`, with the warnings from that import
/// attached so that `join` can print them again.
///
/// The warnings cover the whole file, so only the first group gets them. Those about running as
/// root and about keepalived's stop scripts are omitted, because `join` detects these problems
/// itself.
fn with_warnings(Import { mut groups, notes }: Import) -> Vec<Group> {
    let (mut changes, _) = keepalived::split_differences(&notes);
    changes
        .retain(|change| !matches!(change.difference, Some(Difference::Root | Difference::Stop)));
    if let Some(first) = groups.first_mut() {
        first.warnings = changes.iter().map(ToString::to_string).collect();
    }
    groups
}

fn typed(flags: &Init, problems: &mut Vec<String>) -> Option<Group> {
    let has_none = flags.ip.is_empty() && flags.from.is_empty();
    let describes_a_group =
        flags.name.is_some() || flags.interface.is_some() || flags.health().next().is_some();
    if has_none && flags.update.is_none() {
        problems.push("specify the VIP with --ip, or a keepalived.conf with --from".to_owned());
    } else if has_none && describes_a_group {
        problems.push("--name, --interface and --health-* apply only to a new --ip; to change an installed group, edit its file in /etc/vip-elector".to_owned());
    }
    if let Some(bare) = flags.ip.iter().find(|ip| !ip.contains('/')) {
        problems.push(format!(
            "--ip {bare}: add the subnet's prefix length, as in 192.0.2.10/24"
        ));
    }
    let (ip, more) = flags.ip.split_first()?;
    Some(Group {
        name: "vip".to_owned(),
        ip: ip.clone(),
        options: Vec::from_iter((!more.is_empty()).then(|| ("addresses".to_owned(), more.into()))),
        ..Group::default()
    })
}

/// Returns the set of `(group name, VIP)` pairs, for comparing hosts. It ignores order, interfaces
/// and labels, which may differ between hosts.
fn addresses(groups: &[Group]) -> BTreeSet<(&str, &str)> {
    let all = groups
        .iter()
        .flat_map(|group| group.ips().map(|ip| (group.name.as_str(), ip)));
    all.collect()
}

fn for_witness(group: &Group) -> Group {
    let mut group = Group {
        runs_as_root: false,
        warnings: Vec::new(),
        entries: group.entries.iter().map(for_witness).collect(),
        ..group.clone()
    };
    group
        .options
        .retain(|(key, _)| key == "addresses" || is_time(key));
    group
}
