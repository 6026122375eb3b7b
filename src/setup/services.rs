//! Applier: starts the daemons of this machine, but none that the owner has disabled or removed.
//!
//! A file of `init` still lists an address that the owner has given up by hand, and that may be another server's by now. systemd
//! cannot tell a service that was disabled from one that was never enabled, so [`STARTED`] lists the groups that `join` is done with.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::etcd::Etcd;
use super::files::{self, STARTED};
use super::membership::Member;
use super::pending::Pending;
use super::retry::retry_briefly;
use super::site::JoinFile;
use super::system::{self, systemctl};
use super::{outdated, say};
use crate::system::unit::Unit;

pub(super) struct Services {
    started: BTreeSet<String>,
    /// For each group that stays off, the sentence that says why, and how to get it back.
    left_off: BTreeMap<String, String>,
}

/// Returns whether a join has come to its last step on this machine.
pub(super) fn has_started_any() -> bool {
    noted(STARTED).is_some_and(|started| !started.is_empty())
        || Path::new(files::CERTIFICATE).exists()
            && system::installed_groups()
                .keys()
                .any(|group| is_enabled(group))
}

impl Services {
    /// Changes nothing.
    pub(super) async fn find(join: &JoinFile, etcd: &Etcd<'_>, pending: &Pending<'_>) -> Self {
        let is_new_machine = system::is_new_machine(&system::installed_groups());
        let installed = pending.installed_afterwards();
        let outdated = outdated::find(join, etcd, &installed).await;
        let listed = BTreeSet::from_iter(join.machine.groups.iter().map(|group| &group.name));
        let (mut started, is_guess) = match noted(STARTED) {
            Some(started) => (started, false),
            None if is_new_machine && !Path::new(files::CERTIFICATE).exists() => {
                (BTreeSet::new(), false)
            }
            None => started_by_earlier_version(join, etcd).await,
        };
        started.retain(|name| !pending.removes(name));
        let mut left_off = BTreeMap::new();
        for &name in &BTreeSet::from_iter(installed.keys().chain(listed.iter().copied())) {
            let unit = files::unit(name);
            let is_masked =
                Unit::named(&unit).is_some_and(|unit| unit.get("LoadState") == "masked");
            let unmask = is_masked.then(|| format!("sudo systemctl unmask {unit}"));
            let (was_started, has_file) = (started.contains(name), installed.contains_key(name));
            let file = files::configuration(name);
            if let Some(why) = outdated.get(name) {
                let sentence = format!(
                    "join does not start the address {name} here, because {why}. If that address is still in use, and no other file here is for it, copy your {name}.yml to {file}, and run `sudo systemctl enable --now {unit}`"
                );
                left_off.insert(name.clone(), sentence);
                continue;
            }
            // The owner has copied such a file here for the first join to start it.
            let is_wanted = listed.contains(name)
                || started.is_empty() && installed.get(name).is_some_and(|it| files::is_shared(it));
            let why = if is_masked {
                format!("{unit} is masked")
            } else if has_file && (was_started || !is_wanted) && !is_enabled(name) {
                format!("{unit} is disabled")
            } else if has_file || !was_started {
                continue;
            } else if is_guess {
                format!("{file} is missing, and etcd does not say whether this machine ever had it")
            } else {
                format!("{file} was removed or is for another store")
            };
            let (command, then) = match has_file {
                true => (Some(format!("sudo systemctl enable --now {unit}")), ""),
                false => (
                    was_started.then(|| format!("sudo sed -i '/^{name}$/d' {STARTED}")),
                    ", and repeat this command",
                ),
            };
            let commands = Vec::from_iter(unmask.into_iter().chain(command)).join(" && ");
            let still = match system::is_active(&unit) {
                true => format!(
                    ". Its daemon still runs, until you run `sudo systemctl disable --now {unit}`"
                ),
                false => String::new(),
            };
            let sentence = format!(
                "join does not start the address {name} here, because {why}. To get it back, make sure that no other server has it, then run `{commands}`{then}{still}"
            );
            left_off.insert(name.clone(), sentence);
        }
        Self { started, left_off }
    }

    pub(super) fn is_left_off(&self, group: &str) -> bool {
        self.left_off.contains_key(group)
    }

    /// Returns whether this `join` starts a group here for the first time, if it has a file.
    pub(super) fn starts_anew(&self, group: &str) -> bool {
        !self.started.contains(group) && !self.is_left_off(group)
    }

    /// Returns whether the verdict can get ready. It covers every file and every daemon, also those of a group that is left off.
    pub(super) fn can_be_ready(&self) -> bool {
        let installed = system::installed_groups();
        let counts =
            |name: &String| installed.contains_key(name) || system::is_active(&files::unit(name));
        !installed.is_empty() && !self.left_off.keys().any(counts)
    }

    pub(super) fn name_those_left_off(&self) {
        for sentence in self.left_off.values() {
            say(format!("note: {}", vip_store::text::printable(sentence)));
        }
    }

    /// Writes the list. It has to be there before any other file, or an interrupted join would look like an earlier version's.
    pub(super) fn note(&self) -> anyhow::Result<()> {
        let lines = String::from_iter(self.started.iter().map(|name| format!("{name}\n")));
        system::write(STARTED.as_ref(), &lines, 0o644, None)
    }

    pub(super) fn start(&mut self, join: &JoinFile) -> anyhow::Result<()> {
        // A daemon has to give an address up before another one of this machine can have it.
        let mut names = Vec::from_iter(system::installed_groups().into_keys());
        let last_change = |name: &String| {
            join.site
                .changes
                .iter()
                .rposition(|change| change.group == *name)
        };
        names.sort_by_key(|name| last_change(name).unwrap_or(usize::MAX));
        for name in names {
            let (unit, is_left_off) = (files::unit(&name), self.is_left_off(&name));
            if !is_left_off {
                systemctl(&["enable", &unit])?;
            }
            if self.started.insert(name) {
                self.note()?;
            }
            if is_left_off {
                // A daemon that still runs needs the new endpoints. This fails for one that does not, and starts nothing.
                let _ = systemctl(&["reload", &unit]);
            } else {
                systemctl(&["reload-or-restart", &unit])?;
                say(format!("{unit} runs"));
            }
        }
        Ok(())
    }
}

fn noted(path: &str) -> Option<BTreeSet<String>> {
    let text = system::read(path.as_ref()).ok()?;
    Some(text.split_whitespace().map(str::to_owned).collect())
}

fn is_enabled(group: &str) -> bool {
    system::is_enabled(&files::unit(group))
}

/// Versions up to 0.5 kept no list, so this looks for the traces of each group's daemon. If etcd cannot be asked, all groups count
/// as started, and the second value is true.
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
    // The owner may have retired this host, or deleted the group's keys.
    let has_logged = |name: &String| {
        let unit = files::unit(name);
        system::run("journalctl", &["--quiet", "--lines=1", "--unit", &unit])
            .is_ok_and(|printed| !printed.is_empty())
    };
    let names = join.machine.groups.iter().map(|group| group.name.clone());
    let started = names.filter(|name| is_known(name) || is_enabled(name) || has_logged(name));
    (started.collect(), known.is_none())
}

/// Returns whether this machine's member has never been part of a quorum, so that no daemon here can have had an address.
async fn is_first_set_up(join: &JoinFile, etcd: &Etcd<'_>) -> bool {
    let is_new = |members: Vec<Member>| !members.iter().any(Member::has_served);
    !join.has_cluster
        && (!system::has_data() || etcd.members(&join.peer_url()).await.is_ok_and(is_new))
}

#[cfg(test)]
mod tests {
    #[test]
    fn started_groups_of_0_6_are_read() {
        let root = env!("CARGO_MANIFEST_DIR");
        let started = super::noted(&format!("{root}/tests/released/d5fe8649/started"));
        assert_eq!(started, Some(["vip".to_owned()].into()));
    }
}
