//! Applier: enables and starts this machine's systemd services at the end of `join`, except those
//! that the operator has disabled or removed.
//!
//! An operator may have given up a VIP by disabling its service, although the `.join` file still
//! lists the VIP. Another server may have that IP address by now, so `join` must not start the
//! service again.
//!
//! To systemd, a disabled service looks the same as one that was never enabled. So the file
//! [`STARTED`] lists the groups that `join` has started before.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::ensure;
use vip_store::text::printable;

use super::etcd::Etcd;
use super::files::{self, STARTED};
use super::membership::Member;
use super::outdated::{self, Outdated};
use super::print_line;
use super::retry::retry_briefly;
use super::site::JoinFile;
use super::system::{self, systemctl};
use super::vip_changes::Pending;
use crate::system::unit::Unit;

pub(super) struct Services {
    started: BTreeSet<String>,
    /// The groups that `join` does not start, each with a message that explains why and how to
    /// enable it again.
    skipped: BTreeMap<String, String>,
    /// The groups that `join` does not start until the operator has updated their VIPs. Their
    /// config files are still installed, so that they can be edited.
    to_edit: BTreeSet<String>,
    /// The skipped groups that make `join` fail, because the site needs them and the operator has
    /// not turned them off.
    failed: BTreeSet<String>,
}

/// Returns whether an earlier `join` on this machine got as far as its last step, starting the
/// daemons.
pub(super) fn has_started_any() -> bool {
    read_started(STARTED).is_some_and(|started| !started.is_empty())
        || Path::new(files::CERTIFICATE).exists()
            && system::installed_groups()
                .keys()
                .any(|group| is_enabled(group))
}

impl Services {
    /// Determines which groups to start and which to leave stopped, without changing anything.
    pub(super) async fn find(join: &JoinFile, etcd: &Etcd<'_>, pending: &Pending<'_>) -> Self {
        let is_new_machine = system::is_new_machine(&system::installed_groups());
        let installed = pending.installed_afterwards();
        let outdated = outdated::find(join, etcd, &installed).await;
        let listed = BTreeSet::from_iter(join.machine.groups.iter().map(|group| &group.name));
        let (mut started, is_guess) = match read_started(STARTED) {
            Some(started) => (started, false),
            None if is_new_machine && !Path::new(files::CERTIFICATE).exists() => {
                (BTreeSet::new(), false)
            }
            None => started_by_earlier_version(join, etcd).await,
        };
        started.retain(|name| !pending.removes(name));
        let (mut skipped, mut to_edit) = (BTreeMap::new(), BTreeSet::new());
        let mut failed = BTreeSet::new();
        for &name in &BTreeSet::from_iter(installed.keys().chain(listed.iter().copied())) {
            let unit = files::unit(name);
            let is_masked =
                Unit::named(&unit).is_some_and(|unit| unit.get("LoadState") == "masked");
            let unmask = is_masked.then(|| format!("sudo systemctl unmask {unit}"));
            let (was_started, has_file) = (started.contains(name), installed.contains_key(name));
            let file = files::configuration(name);
            let not_started = format!("join does not start the group {name} here, because");
            let enable = format!("and run `sudo systemctl enable --now {unit}`");
            let sentence = match outdated.get(name) {
                Some(Outdated::Skipped(why) | Outdated::Unknown(why)) => Some(format!(
                    "{not_started} {why}. If the group is still in use, copy its current \
                     {name}.yml from another host to {file}, {enable}"
                )),
                Some(Outdated::Moved(other)) => Some(format!(
                    "{other} has the group {name}, so join does not install {name}.yml"
                )),
                Some(Outdated::Conflicts { why, .. }) => Some(format!(
                    "{not_started} {why}. If you need the group, list it under `groups:` in an \
                     installed file, where it needs no port, with a name and VIPs of its own; \
                     then copy that file to all machines, and reload"
                )),
                Some(Outdated::NeedsEdits(_)) | None => None,
            };
            if let Some(sentence) = sentence {
                let is_failure = match outdated.get(name) {
                    Some(Outdated::Conflicts { is_needed, .. }) => *is_needed,
                    Some(Outdated::Unknown(_)) => join.added_groups.contains(name),
                    Some(Outdated::Skipped(_) | Outdated::Moved(_) | Outdated::NeedsEdits(_))
                    | None => false,
                };
                failed.extend(is_failure.then(|| name.clone()));
                skipped.insert(name.clone(), sentence);
                continue;
            }
            // Start the groups that the `.join` file lists. On the first run of `join`, also start
            // any group whose shared config file the operator has copied to this machine.
            let is_wanted = listed.contains(name)
                || started.is_empty()
                    && installed
                        .get(name)
                        .is_some_and(|text| files::is_shared(text));
            let why = if is_masked {
                format!("{unit} is masked")
            } else if has_file && (was_started || !is_wanted) && !is_enabled(name) {
                format!("{unit} is disabled")
            } else if has_file || !was_started {
                if let Some(Outdated::NeedsEdits(why)) = outdated.get(name) {
                    let sentence = format!(
                        "join does not start the group {name} here, because {why}. Repeat your \
                         edits in {file} (or copy the shared file there), then run \
                         `sudo systemctl enable --now {unit}`"
                    );
                    skipped.insert(name.clone(), sentence);
                    to_edit.insert(name.clone());
                }
                continue;
            } else if is_guess {
                format!(
                    "{file} is missing, and etcd cannot be queried for whether this machine ever ran the group"
                )
            } else {
                format!("{file} was removed or uses another store")
            };
            let (command, then) = match has_file {
                true => (Some(format!("sudo systemctl enable --now {unit}")), ""),
                false => (
                    was_started.then(|| format!("sudo sed -i '/^{name}$/d' {STARTED}")),
                    ", and rerun this command",
                ),
            };
            let commands = Vec::from_iter(unmask.into_iter().chain(command)).join(" && ");
            let still = match system::is_active(&unit) {
                true => format!(
                    ". The daemon keeps running until you run `sudo systemctl disable --now {unit}`"
                ),
                false => String::new(),
            };
            let sentence = format!(
                "join does not start the group {name} here, because {why}. To start the group, \
                 check that no other server uses its VIP, then run `{commands}`{then}{still}"
            );
            skipped.insert(name.clone(), sentence);
        }
        Self {
            started,
            skipped,
            to_edit,
            failed,
        }
    }

    /// Returns whether `join` should create the config file for `group` when none exists.
    pub(super) fn installs(&self, group: &str) -> bool {
        !self.is_skipped(group) || self.to_edit.contains(group)
    }

    pub(super) fn is_skipped(&self, group: &str) -> bool {
        self.skipped.contains_key(group)
    }

    /// Returns whether `join` is about to start the daemon for `group` for the first time on this
    /// machine. Assumes that the group's config file exists.
    pub(super) fn is_first_start(&self, group: &str) -> bool {
        !self.started.contains(group) && !self.is_skipped(group)
    }

    /// Returns whether `status --check` can report `ready` after this run of `join`.
    ///
    /// That command checks every group that has a config file or a running daemon here. So it
    /// cannot report `ready` if `join` has skipped one of those groups.
    pub(super) fn can_be_ready(&self) -> bool {
        let installed = system::installed_groups();
        let is_relevant =
            |name: &String| installed.contains_key(name) || system::is_active(&files::unit(name));
        !installed.is_empty() && !self.skipped.keys().any(is_relevant)
    }

    pub(super) fn report_skipped(&self) {
        for (name, sentence) in &self.skipped {
            if !self.failed.contains(name) {
                print_line(format!("note: {}", printable(sentence)));
            }
        }
    }

    /// Fails if `join` could not start a group that the site needs.
    pub(super) fn check_started(&self) -> anyhow::Result<()> {
        let sentences = self.failed.iter().filter_map(|name| self.skipped.get(name));
        let lines = Vec::from_iter(sentences.map(|sentence| printable(sentence)));
        ensure!(
            lines.is_empty(),
            "{}\njoin has completed its other steps",
            lines.join("\n")
        );
        Ok(())
    }

    /// Writes the list of started groups. It must exist before any other file is installed, or an
    /// interrupted `join` would look like an installation by 0.5 or earlier, which kept no list.
    pub(super) fn record_started(&self) -> anyhow::Result<()> {
        // Also list the groups whose config files the operator must edit first. If this `join` is
        // interrupted and run again, it then treats them as disabled, and does not start them.
        let names = self.started.union(&self.to_edit);
        let lines = String::from_iter(names.map(|name| format!("{name}\n")));
        system::write(STARTED.as_ref(), &lines, 0o644, None)
    }

    pub(super) fn start(&mut self, join: &JoinFile) -> anyhow::Result<()> {
        // Reload in the order of the groups' VIP changes, so that one daemon gives up a VIP before
        // another daemon on this machine gets it.
        let mut names = Vec::from_iter(system::installed_groups().into_keys());
        let last_change = |name: &String| {
            join.site
                .changes
                .iter()
                .rposition(|change| change.group == *name)
        };
        names.sort_by_key(|name| last_change(name).unwrap_or(usize::MAX));
        for name in names {
            let (unit, is_skipped) = (files::unit(&name), self.is_skipped(&name));
            if !is_skipped {
                systemctl(&["enable", &unit])?;
            }
            if self.started.insert(name) {
                self.record_started()?;
            }
            if is_skipped {
                // Reload the daemon if it still runs, so that it gets the new etcd endpoints. For a
                // stopped one, this fails harmlessly and starts nothing.
                let _ = systemctl(&["reload", &unit]);
            } else {
                systemctl(&["reload-or-restart", &unit])?;
                print_line(format!("{unit} is running"));
            }
        }
        Ok(())
    }
}

fn read_started(path: &str) -> Option<BTreeSet<String>> {
    let text = system::read(path.as_ref()).ok()?;
    Some(text.split_whitespace().map(str::to_owned).collect())
}

fn is_enabled(group: &str) -> bool {
    system::is_enabled(&files::unit(group))
}

/// Infers which groups were started by version 0.5 or earlier, which kept no list, from etcd,
/// systemd and the journal. If etcd is unreachable, all groups are assumed to have been started,
/// and the second value is `true`.
async fn started_by_earlier_version(join: &JoinFile, etcd: &Etcd<'_>) -> (BTreeSet<String>, bool) {
    let known = match retry_briefly(async || etcd.known().await).await {
        Ok(known) => Some(known),
        Err(_) => is_first_set_up(join, etcd).await.then(BTreeMap::new),
    };
    let is_known = |name: &String| {
        known.as_ref().is_none_or(|known| {
            let hosts = known.get(name);
            hosts.is_some_and(|hosts| hosts.contains(&join.machine.name))
        })
    };
    // The journal can also show that the daemon has run here before. etcd no longer shows that if
    // the operator has retired this host or deleted the group's keys.
    let has_logged = |name: &String| {
        let unit = files::unit(name);
        system::run("journalctl", &["--quiet", "--lines=1", "--unit", &unit])
            .is_ok_and(|printed| !printed.is_empty())
    };
    let names = join.machine.groups.iter().map(|group| group.name.clone());
    let started = names.filter(|name| is_known(name) || is_enabled(name) || has_logged(name));
    (started.collect(), known.is_none())
}

/// Returns whether this machine's etcd member has never been part of a quorum, in which case no
/// daemon here can ever have held a VIP.
async fn is_first_set_up(join: &JoinFile, etcd: &Etcd<'_>) -> bool {
    let is_new = |members: Vec<Member>| !members.iter().any(Member::has_served);
    !join.has_cluster
        && (!system::has_data() || etcd.members(&join.peer_url()).await.is_ok_and(is_new))
}

#[cfg(test)]
mod tests {
    #[test]
    fn list_of_started_groups_saved_by_older_release_is_readable() {
        let root = env!("CARGO_MANIFEST_DIR");
        let started = super::read_started(&format!("{root}/tests/released/d5fe8649/started"));
        assert_eq!(started, Some(["vip".to_owned()].into()));
    }
}
