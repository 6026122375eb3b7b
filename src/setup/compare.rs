//! Applier: after `join`, reports how this machine's configuration differs from that of the other
//! running machines. `init` cannot check this, because it does not see the operator's later edits.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use vip_core::election::candidate::GroupRead;
use vip_store::admin::Admin;
use vip_store::text::printable;

use super::change::{Change, Kind};
use super::etcd::{Etcd, REQUEST_TIMEOUT};
use super::group::{Group, trigger_key};
use super::progress::Progress;
use super::services::Services;
use super::site::JoinFile;
use super::{files, print_line, system};
use crate::config;
use crate::daemon::store;
use crate::status::mistakes::list;
use crate::status::verdict::drift::{self, Settings};
use crate::status::verdict::{HostReport, State};

/// Prints which groups run on some machines but not on others, typically because a machine joined
/// with an older file.
pub(super) async fn groups(join: &JoinFile, etcd: &Etcd<'_>, services: &Services) {
    let texts = system::installed_groups();
    let is_shared = join.site.shares_files || texts.values().any(|text| files::is_shared(text));
    // Compare trigger keys instead of file names, since a config file may have been renamed.
    let installed = system::installed_keys();
    for (group, hosts) in etcd.running().await.unwrap_or_default() {
        let file = installed.get(&trigger_key(&group)).or_else(|| {
            let mut listed = join.machine.groups.iter();
            let file = listed.find(|file| file.with_entries().any(|one| one.name == group));
            file.map(|file| &file.name)
        });
        let is_installed = installed.contains_key(&trigger_key(&group));
        let (here, there) = match is_shared {
            true => (
                "to run the group here, copy the config file that has it to /etc/vip-elector, and reload or enable that file's service",
                "copy the config file that has it there, and reload or enable that file's service; or, after an `init --update`, run join there with the newest .join file",
            ),
            false => (
                "create a new .join file with `init --update` from the newest ca directory",
                "run join there with the newest .join file",
            ),
        };
        if services.is_skipped(file.unwrap_or(&group)) {
            continue;
        }
        let lacking = join
            .neighbours()
            .filter(|machine| !hosts.contains(&machine.name));
        let lacking = Vec::from_iter(lacking.map(|machine| machine.name.as_str())).join(" and ");
        let mut removed = join.site.changes.iter().filter_map(Change::removed_group);
        if !is_installed && removed.any(|(name, _)| name == group) {
            let late = join.neighbours().map(|machine| machine.name.as_str());
            let late = Vec::from_iter(late.filter(|name| hosts.contains(*name))).join(" and ");
            if !late.is_empty() {
                print_line(format!(
                    "{group} still runs on {late}; run join there with the newest .join file."
                ));
            }
        } else if !is_installed {
            print_line(format!(
                "warning: other machines also run the group {group:?}, which is not in this .join file; {here}"
            ));
        } else if !lacking.is_empty() {
            print_line(format!("{group} does not run on {lacking} yet; {there}."));
        }
    }
}

/// Prints which machines have not yet run `join` with the files from the latest `init --update`.
/// `status` would not reveal this, since it can report a failover as ready regardless.
pub(super) async fn join_files(join: &JoinFile, etcd: &Etcd<'_>) {
    let behind = etcd.with_earlier_files().await.join(" and ");
    if !behind.is_empty() {
        print_line(format!(
            "Not done yet: also run join on {behind}, with the files from the same `init --update`."
        ));
    }
    // The check above compares the certificates of the etcd members. Hosts added with `--add-host`
    // run no member and cannot be checked, so always remind the operator of them.
    let added = join
        .neighbours()
        .filter(|machine| !join.site.is_member(machine));
    let added = Vec::from_iter(added.map(|machine| machine.name.as_str())).join(" and ");
    if !added.is_empty() {
        print_line(format!(
            "Also run join on {added} with those files, if you have not done so yet."
        ));
    }
}

/// Returns whether this `join` adds a group to an existing installation, and another running
/// machine does not have that group yet.
pub(super) async fn is_ahead(join: &JoinFile, etcd: &Etcd<'_>, new: &[Group]) -> bool {
    if new.is_empty() || new.len() == join.machine.groups.len() {
        return false;
    }
    let running = etcd.running().await.unwrap_or_default();
    let mut others = running
        .values()
        .flatten()
        .filter(|name| **name != join.machine.name);
    others.any(|name| {
        new.iter().any(|group| {
            running
                .get(&group.name)
                .is_none_or(|hosts| !hosts.contains(name))
        })
    })
}

/// Returns a warning for each group in which another host has different VIPs.
pub(super) async fn addresses(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    services: &Services,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for Running {
        file,
        name,
        own,
        read,
        ..
    } in running(services).await
    {
        let ours = own.addresses();
        let others = read
            .candidates
            .iter()
            .filter(|other| other.value != own.trigger_value);
        let mut others = others.map(|other| (&other.value, read.vips.of(&other.session)));
        let differing = others.find(|(_, theirs)| {
            !theirs.is_empty() && BTreeSet::from_iter(&**theirs) != BTreeSet::from_iter(&ours)
        });
        let differing = match differing {
            None => host_with_old_vip(join, etcd, &name, &read).await,
            found => found,
        };
        // Warn that another host has different VIPs, unless this machine is a witness of the
        // group. A witness never leads, so the VIPs in its config file do not matter.
        if let Some((host, theirs)) = differing.filter(|_| !own.is_witness) {
            warnings.push(printable(&format!(
                "warning: {name} has {} here, but {} on {host}; if you are changing the VIP, \
                 this clears a few seconds after {host} has joined; otherwise {}",
                list(&ours),
                list(&theirs),
                correct(&file)
            )));
        }
    }
    warnings
}

/// Returns a host that has not yet applied the group's latest VIP replacement, together with the
/// old VIP.
///
/// If the replaced VIP was the host's only one, the host can no longer lead and has left the list
/// of candidates in etcd. Comparing the candidates' VIPs would therefore miss it.
async fn host_with_old_vip<'a>(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    name: &str,
    read: &'a GroupRead,
) -> Option<(&'a String, Arc<[IpAddr]>)> {
    let changes = &join.site.changes;
    let position = changes.iter().rposition(|change| change.group == name)?;
    let (change, old) = (&changes[position], changes[position].removed_vips());
    (matches!(change.kind, Kind::Replace { .. }) && !old.is_empty()).then_some(())?;
    let progress = Progress::read(join, etcd).await;
    let host = read.known.iter().map(|host| &host.value).find(|host| {
        change.hosts.contains(host)
            && progress.is_behind(host, position)
            && !read
                .candidates
                .iter()
                .any(|candidate| candidate.value == **host)
    })?;
    Some((host, old.into()))
}

/// Returns two lists of warnings about settings that differ between the hosts: the differences that
/// put a failover at risk, and the harmless ones.
pub(super) async fn settings(services: &Services) -> (Vec<String>, Vec<String>) {
    let (mut risks, mut notes) = (Vec::new(), Vec::new());
    for Running {
        name,
        own,
        settings: ours,
        read,
        ..
    } in running(services).await
    {
        let live = read.candidates.iter().chain(&read.witnesses);
        let reports = Vec::from_iter(live.filter_map(|entry| {
            let report = HostReport::stored(&read, &entry.value)?;
            (report.session == entry.session.as_str()).then_some((entry.value.as_str(), report))
        }));
        let leader = reports.iter().find(|(_, report)| report.leads);
        let theirs = reports
            .iter()
            .filter_map(|(host, report)| Some((*host, report.settings.as_ref()?)));
        let hosts = theirs.chain([(own.trigger_value.as_str(), &ours)]);
        for reason in drift::compare(leader.map_or("", |(host, _)| host), &hosts.collect()) {
            let warning = format!("warning: {name}: {reason}");
            match reason.state == State::Ready {
                true => notes.push(warning),
                false => risks.push(warning),
            }
        }
    }
    (risks, notes)
}

fn correct(group: &str) -> String {
    format!(
        "correct {} here and run: sudo systemctl reload {}",
        files::configuration(group),
        files::unit(group)
    )
}

/// A group that runs on this machine, with its keys in etcd.
struct Running {
    /// The name of the group's config file and service.
    file: String,
    /// The name of the group's entry, or else of its file.
    name: String,
    own: Arc<config::Group>,
    settings: Settings,
    read: GroupRead,
}

/// Returns the groups in the files whose services `join` has started. Stops at the first error,
/// because the status check at the end of `join` reports such errors.
async fn running(services: &Services) -> Vec<Running> {
    let mut all = Vec::new();
    let files = system::installed_groups().into_keys();
    for file in files.filter(|file| !services.is_skipped(file)) {
        let Ok(config) = system::load_installed(&file) else {
            return all;
        };
        let Ok(store) = store::client(&config) else {
            return all;
        };
        for own in &config.groups {
            let Ok(entries) = store.read_entries(own.name(), REQUEST_TIMEOUT).await else {
                return all;
            };
            all.push(Running {
                file: file.clone(),
                name: own.entry.as_ref().unwrap_or(&file).clone(),
                own: Arc::clone(own),
                settings: Settings::of(own),
                read: entries.read,
            });
        }
    }
    all
}
