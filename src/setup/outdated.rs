//! Applier: finds the groups whose VIPs have been changed or removed since a `.join` file was
//! created, so that `join` does not start them with the old VIPs.
//!
//! `init` generates `.join` files from the site description that it keeps in its `ca` directory.
//! That description is not updated when the operator edits the config files directly. `join` must
//! accept such a `.join` file nevertheless, as long as it lists the right machines.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::etcd::Etcd;
use super::group::Group;
use super::progress::Progress;
use super::retry::retry_briefly;
use super::site::JoinFile;
use super::tombstones::{self, GroupKeys};
use super::{files, system};
use crate::config::{self, Config};
use crate::status::mistakes::list;

/// Why `join` must not start a group.
pub(super) enum Outdated {
    /// `join` neither starts the group nor installs its config file. Contains the reason.
    Skipped(String),
    /// Like `Skipped`, because etcd did not respond. Contains the reason.
    Unknown(String),
    /// The group needs no file of its own, because the operator has moved it into another installed
    /// config file. Contains that file's path.
    Moved(String),
    /// Like `Skipped`, because another group on this machine uses the same trigger key, IP address
    /// or UDP port.
    Conflicts {
        why: String,
        /// Whether the site needs the group: it has just been added, or another host runs it.
        /// Otherwise the operator may have removed the group, and reused its IP address or port.
        is_needed: bool,
    },
    /// `join` installs the group's config file but does not start the group, so that the operator
    /// can first correct the VIPs in that file. Contains the reason.
    ///
    /// This is used if each host may have its own version of the file, so that the operator cannot
    /// simply copy a correct one from another host.
    NeedsEdits(String),
}

/// Returns the outdated groups of the `.join` file, except those that are already `installed`.
pub(super) async fn find(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    installed: &BTreeMap<String, String>,
) -> BTreeMap<String, Outdated> {
    let mut missing = Vec::from_iter(&join.machine.groups);
    missing.retain(|group| !installed.contains_key(&group.name));
    let mut found = BTreeMap::new();
    if missing.is_empty() {
        return found;
    }
    for (name, text) in installed.iter().filter(|(_, text)| files::is_shared(text)) {
        let Ok(config) = system::load_for(join, name, text, &[], false) else {
            continue;
        };
        for own in &missing {
            let is_added = join.added_groups.contains(&own.name);
            if let Some(overlap) = overlap(own, is_added, name, &config)
                && !matches!(found.get(&own.name), Some(Outdated::Moved(_)))
            {
                found.insert(own.name.clone(), overlap);
            }
        }
    }
    // Skip the reads if the etcd cluster has not formed yet, since they would only time out.
    if etcd.served().await.is_empty() {
        return found;
    }
    // Skip the groups whose VIP changes `join` is about to undo in etcd. That happens if this
    // machine replaces an earlier one of the same name, which was the only one to apply a change.
    // Until the change is undone, etcd would wrongly suggest that the `.join` file is out of date.
    let progress = Progress::read(join, etcd).await;
    missing.retain(|group| {
        progress
            .reverted_changes()
            .iter()
            .all(|change| change.group != group.name)
    });
    let mut failure = None;
    for group in missing {
        match found.get_mut(&group.name) {
            Some(Outdated::Conflicts { is_needed, .. }) => {
                *is_needed = *is_needed || runs_elsewhere(join, etcd, &group.name).await;
                continue;
            }
            Some(_) => continue,
            None => {}
        }
        let read = async || {
            for one in group.with_entries() {
                let keys = retry_briefly(async || GroupKeys::read(etcd, &one.name).await).await?;
                if let Some(why) = in_store(join, installed, one, &keys, &progress) {
                    return Ok(Some(why));
                }
            }
            anyhow::Ok(None)
        };
        let compared = match failure.take() {
            Some(why) => Err(why),
            None => read().await,
        };
        let why = match compared {
            Ok(why) => why,
            Err(why) => {
                let why = failure.insert(why);
                (join.site.shares_files && join.has_cluster)
                    .then(|| format!("etcd cannot be queried for changes to the group ({why})"))
                    .map(Outdated::Unknown)
            }
        };
        found.extend(why.map(|why| (group.name.clone(), why)));
    }
    found
}

/// Compares `own`, a group whose file is not installed, with the installed file `name`. Returns
/// `None` if they have no trigger key, VIP or UDP port in common.
///
/// A group with the same trigger key is the same group, whose VIPs may have been edited since. The
/// exception is a group that was just added (`is_added`) with other VIPs.
fn overlap(own: &Group, is_added: bool, name: &str, config: &Config) -> Option<Outdated> {
    let file = files::configuration(name);
    let has_same_vip = |theirs: &Arc<config::Group>| {
        let theirs = theirs.addresses();
        let mut ours = own.with_entries().flat_map(Group::addresses);
        ours.any(|address| theirs.contains(&address))
    };
    let keys = Vec::from_iter(own.with_entries().map(Group::trigger_key));
    let mut groups = config.groups.iter();
    let what = match groups.find(|theirs| keys.contains(&theirs.trigger_key)) {
        Some(theirs) if !is_added || has_same_vip(theirs) => return Some(Outdated::Moved(file)),
        Some(theirs) => format!("trigger key {}", theirs.trigger_key),
        None if config.groups.iter().any(has_same_vip) => "IP address".to_owned(),
        None if config.peers?.listen.port() == own.port => format!("UDP port {}", own.port),
        None => return None,
    };
    Some(Outdated::Conflicts {
        why: format!("{file} already uses the same {what}"),
        is_needed: is_added,
    })
}

async fn runs_elsewhere(join: &JoinFile, etcd: &Etcd<'_>, group: &str) -> bool {
    let mut running = etcd.running().await.unwrap_or_default();
    let hosts = running.remove(group).unwrap_or_default();
    join.neighbours().any(|other| hosts.contains(&other.name))
}

/// Compares the VIPs that the `.join` file lists for `group` with the group's `keys` in etcd. If
/// the VIPs have been changed or removed since the file was created, returns why the group must not
/// be started.
fn in_store(
    join: &JoinFile,
    installed: &BTreeMap<String, String>,
    group: &Group,
    keys: &GroupKeys,
    progress: &Progress<'_>,
) -> Option<Outdated> {
    // Find the VIP changes that the operator has made to this group with `init --update`. A
    // difference between the `.join` file and etcd is intended if one of them explains it. Other
    // steps of `join` validate these changes and record them in etcd.
    let changes = (0..)
        .zip(&join.site.changes)
        .filter(|(_, change)| change.group == group.name);
    let own = Vec::from_iter(BTreeSet::from_iter(group.addresses()));
    let is_returning = |address| {
        changes
            .clone()
            .any(|(_, change)| change.removed_vips().contains(address))
    };
    if let Some(removed) = own
        .iter()
        .find(|address| keys.is_removed(**address) && !is_returning(address))
    {
        return Some(Outdated::Skipped(format!(
            "{removed} was removed from the group"
        )));
    }
    let is_in_progress = changes.clone().any(|(position, change)| {
        let mut hosts = change.hosts.iter();
        hosts.any(|host| {
            join.neighbours().any(|machine| machine.name == *host)
                && progress.is_behind(host, position)
        })
    });
    // Collect the VIPs that the other hosts have published in etcd. Normally include those of the
    // last leader. But if this group reuses the name of a removed group, that leader's VIPs may be
    // left over from the removed group.
    let mut theirs = keys.named_addresses(tombstones::last_removal(join, &group.name).is_none());
    theirs.retain(|address| own.contains(address) || !keys.is_removed(*address));
    let has_changed = !theirs.is_empty() && theirs != own && !is_in_progress;
    // If the group's VIPs have changed since the `.join` file was created, the operator must supply
    // a corrected config file. How depends on the file layout:
    //
    // - If all machines use identical config files, the operator copies one from another machine.
    // - Otherwise, `join` installs the file with the old VIPs, and the operator edits it.
    //
    // The operator may have switched to identical files after the setup. Neither the `.join` file
    // nor etcd shows that, so also look at the files installed here.
    let shares_files =
        join.site.shares_files || installed.values().any(|text| files::is_shared(text));
    let (theirs, own) = (list(&theirs), list(&own));
    let why = has_changed
        .then(|| format!("the group now has {theirs}, but this .join file has {own}"))?;
    match shares_files {
        true => Some(Outdated::Skipped(why)),
        false => keys.has_records().then_some(Outdated::NeedsEdits(why)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const UNCHANGED: &[&str] = &["10.77.0.100", "10.77.0.101"];
    const EDITED: &[&str] = &["10.77.0.100", "10.77.0.102"];
    const OTHER: &str =
        "ip: 10.77.0.200/24\ntrigger-key: vip/other\nvip-elector:\n  peer-listen: 9000\n";
    const SHARED: &str = "vip-elector:\n  machine-file: /etc/vip-elector/etcd/machine.yml\n";
    const PER_MACHINE: &str = "vip-elector:\n  etcd-ca-file: /etc/vip-elector/etcd/ca.pem\n";

    /// Returns a `.join` file from before shared config files existed.
    fn older_site() -> JoinFile {
        serde_json::from_str(include_str!("../../tests/released/597231f5/setup/lb1.join")).unwrap()
    }

    /// Returns what `join` finds for its first group, if another host serves `vips` there and
    /// has recorded the first. `other_file` is the config of another group on this machine.
    fn found(join: &JoinFile, other_file: Option<&str>, vips: &[&str]) -> Option<Outdated> {
        let installed = other_file.map(|text| ("other".to_owned(), text.to_owned()));
        let keys = GroupKeys::of([
            ("candidates/lb2".to_owned(), json!({"vips": vips})),
            (format!("held/{}", vips[0]), json!(true)),
        ]);
        let (group, progress) = (&join.machine.groups[0], Progress::none(join));
        let installed = BTreeMap::from_iter(installed);
        in_store(join, &installed, group, &keys, &progress)
    }

    /// Returns how the first group of a `.join` file relates to the installed file `text`.
    fn overlap_with(text: &str, is_added: bool) -> Option<Outdated> {
        let join = older_site();
        let mut own = join.machine.groups[0].clone();
        own.port = 8547;
        let text = format!(
            "{text}  manage-vip: true\n  machine-file: {}\n",
            files::MACHINE
        );
        let load = || files::load_shared(&join, "other", &text).unwrap();
        overlap(&own, is_added, "other", &load())
    }

    #[test]
    fn conflict_is_a_failure_only_for_group_that_was_just_added() {
        assert!(overlap_with(OTHER, true).is_none());
        for (old, new) in [("9000", "8547"), ("0.200", "0.101")] {
            for is_added in [false, true] {
                let found = overlap_with(&OTHER.replace(old, new), is_added);
                assert!(
                    matches!(found, Some(Outdated::Conflicts { is_needed, .. }) if is_needed == is_added)
                );
            }
        }
    }

    #[test]
    fn file_with_same_key_has_the_group_unless_an_added_group_has_other_vips() {
        let same_key = OTHER.replace("vip/other", "vip/vip");
        let same_vip = same_key.replace("0.200", "0.100");
        for (text, is_added, is_moved) in [
            (&same_key, false, true),
            (&same_vip, true, true),
            (&same_key, true, false),
        ] {
            let found = overlap_with(text, is_added).unwrap();
            assert_eq!(matches!(found, Outdated::Moved(_)), is_moved);
        }
    }

    #[test]
    fn join_asks_operator_to_fix_per_host_config_with_outdated_vip() {
        for other_file in [None, Some(PER_MACHINE)] {
            let edited = found(&older_site(), other_file, EDITED);
            assert!(matches!(edited, Some(Outdated::NeedsEdits(_))));
            assert!(found(&older_site(), other_file, UNCHANGED).is_none());
        }
    }

    #[test]
    fn join_does_not_install_shared_config_with_outdated_vip() {
        let (converted, mut newer) = (older_site(), older_site());
        newer.site.shares_files = true;
        for (join, other_file) in [(&newer, None), (&converted, Some(SHARED))] {
            assert!(matches!(
                found(join, other_file, EDITED),
                Some(Outdated::Skipped(_))
            ));
            assert!(found(join, other_file, UNCHANGED).is_none());
        }
    }
}
