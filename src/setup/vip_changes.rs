//! Applier: updates this machine's config files after the operator has removed or replaced VIPs
//! with `init --update`. The `.join` file lists all such changes, and this module applies those
//! that are new to this machine.
//!
//! Each change is appended to the file [`CHANGES`] as soon as it is done. An interrupted `join`
//! therefore repeats at most one change, which is harmless. `join` also rejects a `.join` file that
//! lacks a recorded change, so that an old file cannot bring a removed VIP back.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};

use super::change::{Change, Kind, has_entries, is_in_entry};
use super::etcd::Etcd;
use super::files::{self, CHANGES};
use super::group::{Group, address_of, trigger_key};
use super::progress::Progress;
use super::site::JoinFile;
use super::system::{self, has_vip, systemctl};
use super::tombstones::{self, Leader};
use super::{checks, print_line};
use crate::config;
use crate::operate::failover::locate_vip;

pub(super) struct Pending<'a> {
    join: &'a JoinFile,
    done: usize,
    /// Whether this machine joins for the first time. Any config files on it were copied by the
    /// operator, and already include all changes.
    is_new_machine: bool,
}

impl<'a> Pending<'a> {
    pub(super) fn find(join: &'a JoinFile) -> anyhow::Result<Self> {
        let done: Vec<Change> = match Path::new(CHANGES).exists() {
            true => system::read_json(CHANGES.as_ref())?,
            false => Vec::new(),
        };
        for (position, change) in done.iter().enumerate() {
            ensure!(
                join.site.changes.get(position) == Some(change),
                "nothing was changed: this .join file lacks a change that this machine has \
                 already applied ({change}); create a new file with `init --update` from the ca \
                 directory that came with this machine's last .join file, or see \"Files that \
                 do not fit\" in setup.md"
            );
        }
        Ok(Self {
            join,
            done: done.len(),
            is_new_machine: system::is_new_machine(&system::installed_groups()),
        })
    }

    fn changes(&self) -> &'a [Change] {
        &self.join.site.changes[self.done..]
    }

    /// Returns the index in `join.site.changes` of the first VIP change that still has to be
    /// applied to this machine's config files. A new machine has none to apply.
    pub(super) const fn first(&self) -> usize {
        match self.is_new_machine {
            true => self.join.site.changes.len(),
            false => self.done,
        }
    }

    /// Returns the new VIPs that `join` is about to put in place of old ones, as
    /// `(index in join.site.changes, group name, new VIP)`. Only groups whose config file is
    /// identical on all machines are included.
    pub(super) fn new_addresses(&self) -> Vec<(usize, &'a str, IpAddr)> {
        let files = self.installed_afterwards();
        let changes = self.join.site.changes.iter().enumerate();
        let new = changes.skip(self.first()).filter_map(|(position, change)| {
            let Kind::Replace { new, .. } = &change.kind else {
                return None;
            };
            let (group, address) = (change.group.as_str(), address_of(new)?);
            let text = files.get(group).filter(|text| files::is_shared(text))?;
            has_vip(group, text, address).then_some((position, group, address))
        });
        new.collect()
    }

    /// Returns whether a pending change removes `group` from this machine. This is true even if a
    /// new group then reuses the name.
    pub(super) fn removes(&self, group: &str) -> bool {
        let mut removed = self.changes().iter().filter_map(Change::removed_group);
        !self.is_new_machine && removed.any(|(name, _)| name == group)
    }

    /// Returns each installed group's config text as it will be after the pending changes, by group
    /// name.
    pub(super) fn installed_afterwards(&self) -> BTreeMap<String, String> {
        let mut texts = system::installed_groups();
        for change in self.changes().iter().filter(|_| !self.is_new_machine) {
            let edited = texts
                .remove(&change.group)
                .and_then(|text| change.edit(&text));
            texts.extend(edited.map(|text| (change.group.clone(), text)));
        }
        texts
    }

    /// Returns the config files to which the pending changes apply; none on a new machine.
    fn installed(&self) -> BTreeMap<String, String> {
        match self.is_new_machine {
            true => BTreeMap::new(),
            false => system::installed_groups(),
        }
    }

    /// Checks, without changing anything, whether `join` can go ahead with the VIPs in the `.join`
    /// file. Returns the problems found.
    ///
    /// A VIP that moves between groups must have been given up by its old group, and a new VIP must
    /// not be in use elsewhere. Each removal or replacement that this machine has yet to apply is
    /// tried on a copy of the config file's text.
    pub(super) async fn problems(&self, etcd: &Etcd<'_>, new: &[Group]) -> Vec<String> {
        let mut texts = self.installed();
        let mut problems = Vec::new();
        if !texts.is_empty() && self.join.site.changes.is_empty() {
            return Vec::new();
        }
        let progress = Progress::read(self.join, etcd).await;
        problems.extend(progress.check_file(texts.is_empty()).err());
        for (position, change) in self.join.site.changes.iter().enumerate() {
            if let Some(address) = self.taken_over(change, &texts) {
                let checked = progress.check_hosts(position, etcd).await;
                problems.extend(
                    checked
                        .with_context(|| {
                            format!("{address} previously belonged to {}", change.group)
                        })
                        .err(),
                );
            }
        }
        let new = new.iter().flat_map(Group::with_entries);
        for group in new.filter(|_| !self.join.machine.is_witness) {
            problems.extend(self.check_return(group, &progress, etcd).await.err());
        }
        for (position, change) in (self.done..).zip(self.changes()) {
            if let Some(why) = collision_with_entry(change, &texts) {
                problems.push(anyhow!(
                    "{why}. Discard these .join files and their ca directory, which record that {change}"
                ));
                break;
            }
            let Some(text) = texts.remove(&change.group) else {
                continue;
            };
            let (path, checked) = (
                files::configuration(&change.group),
                self.check(position, &text, &texts, &progress, etcd).await,
            );
            problems.extend(
                checked
                    .with_context(|| format!("cannot update {path} ({change})"))
                    .err(),
            );
            texts.extend(change.edit(&text).map(|text| (change.group.clone(), text)));
        }
        problems.iter().map(|why| format!("{why:#}")).collect()
    }

    /// Checks that applying the change at index `position` to the config file `text` has the
    /// intended effect and no other. `others` are the config files of the other groups.
    async fn check(
        &self,
        position: usize,
        text: &str,
        others: &BTreeMap<String, String>,
        progress: &Progress<'_>,
        etcd: &Etcd<'_>,
    ) -> anyhow::Result<()> {
        let (earlier, change) = (
            &self.join.site.changes[..position],
            &self.join.site.changes[position],
        );
        let (removed_vips, before) = (
            change.removed_vips(),
            system::load_groups(&change.group, text)?,
        );
        let Some(edited) = change.edit(text) else {
            for address in before.iter().flat_map(|group| group.addresses()) {
                ensure!(
                    removed_vips.contains(&address),
                    "the file also has {address}, which would be removed too; if that is intended, delete the file manually"
                );
            }
            return Ok(());
        };
        let after = system::load_groups(&change.group, &edited)?;
        let is_intended = |(before, after): (&Arc<config::Group>, &Arc<config::Group>)| {
            (&after.trigger_key, &after.trigger_value)
                == (&before.trigger_key, &before.trigger_value)
                && (after.entry.is_none() || after.vips == before.vips)
                && !after
                    .vips
                    .iter()
                    .any(|vip| removed_vips.contains(&vip.address))
        };
        ensure!(
            before.iter().zip(&after).all(is_intended),
            "join cannot edit this file's layout; make the change manually"
        );
        // There is no VIP to check if the file's top-level group is turned off.
        let mut pairs = before.iter().zip(&after);
        let Some((before, after)) = pairs.find(|(before, _)| before.entry.is_none()) else {
            return Ok(());
        };
        if let Kind::Replace { new, .. } = &change.kind
            && !self.join.machine.is_witness
        {
            let vip = after
                .vips
                .iter()
                .find(|vip| Some(vip.address) == address_of(new));
            let vip =
                vip.context("the file has neither the old nor the new VIP; add one of them")?;
            if let Some(prefix) = change.new_prefix() {
                ensure!(
                    vip.prefix == prefix,
                    "the prefix length would remain {}; set the VIP with /{prefix} in the file manually",
                    vip.prefix
                );
            }
            for (name, text) in others {
                ensure!(
                    !has_vip(name, text, vip.address),
                    "{} also has the new VIP; first remove the VIP from that file on all hosts",
                    files::configuration(name)
                );
            }
            let mut wanted = self.join.machine.all_groups().flat_map(Group::addresses);
            let old = before
                .vips
                .iter()
                .find(|old| removed_vips.contains(&old.address));
            // Skip the network checks if the operator has already made the change manually, or a
            // later change supersedes it.
            if let Some(old) = old
                && wanted.any(|address| address == vip.address)
            {
                checks::interface(old, vip).await?;
                // The new VIP is probed below. A reply normally means that some other machine uses
                // the address. But it may come from this group's own leader in two cases:
                //
                // - The leader has already switched to the new VIP.
                // - The group had this VIP before, and the leader has not yet applied its removal.
                let removed_at = earlier.iter().rposition(|previous| {
                    previous.group == change.group && previous.removed_vips().contains(&vip.address)
                });
                let may_be_ours =
                    removed_at >= Some(self.done) || progress.expects(position, removed_at);
                if let Some(location) = locate_vip(vip.address, Some(vip.interface.clone())).await {
                    let leader = Leader::read(etcd, &change.group).await.ok();
                    ensure!(
                        may_be_ours && leader.is_none_or(|leader| leader.may_have(vip.address)),
                        "{} is in use {location}; free that IP address, or create new .join files with another VIP",
                        vip.address
                    );
                }
            }
        }
        Ok(())
    }

    /// Checks that no other machine uses the VIPs of a group that is about to be installed.
    ///
    /// A VIP is probed only if it may have been given to another machine:
    ///
    /// - its group was once removed, or a change to the group was reverted; or
    /// - it replaces another VIP, and no other host has checked it yet.
    ///
    /// A reply is accepted if it may come from the group's own leader, or if the next leader will
    /// itself wait until the VIP is free.
    async fn check_return(
        &self,
        group: &Group,
        progress: &Progress<'_>,
        etcd: &Etcd<'_>,
    ) -> anyhow::Result<()> {
        let name = &group.name;
        let removal = tombstones::last_removal(self.join, name);
        let is_reverted = progress
            .reverted_changes()
            .iter()
            .any(|change| change.group == *name);
        let is_unchecked = |address: IpAddr| {
            (0..).zip(&self.join.site.changes).any(|(position, change)| {
                matches!(&change.kind, Kind::Replace { new, .. } if address_of(new) == Some(address))
                    && !progress.expects(position, None)
            })
        };
        for address in group
            .addresses()
            .filter(|address| is_reverted || removal.is_some() || is_unchecked(*address))
        {
            let Some(location) = locate_vip(address, group.interface_of(address)).await else {
                continue;
            };
            let is_safe = match tokio::try_join!(Leader::read(etcd, name), etcd.running()) {
                // Some machine answers for the VIP, and the group has no leader. That is normally
                // safe, because a group's first leader waits until the VIP is silent.
                //
                // But suppose that the group was removed and then created again under the same
                // name. A host that has not applied the removal still runs its old daemon. That
                // daemon remembers an earlier leader, so it would add the VIP without waiting.
                Ok((Leader::Vacant, running)) => {
                    !is_reverted
                        && removal.is_none_or(|position| {
                            let mut hosts = running.get(name).into_iter().flatten();
                            !hosts.any(|host| progress.is_behind(host, position))
                        })
                }
                Ok((leader, _)) => leader.may_have(address),
                // etcd could not be read. That is acceptable only if the etcd cluster has never
                // been up: this machine has no etcd data, and no other machine reports a working
                // member. There can then be no keys left from an earlier group of this name.
                Err(_) => !system::has_data() && etcd.served().await.is_empty(),
            };
            ensure!(
                is_safe,
                "cannot add {name}: {address} is in use {location}; free that IP address, or create new .join files with another VIP"
            );
        }
        Ok(())
    }

    /// Returns a VIP that `change` removed from one group, and that this `join` would add to a
    /// different group.
    fn taken_over(&self, change: &Change, installed: &BTreeMap<String, String>) -> Option<IpAddr> {
        let removed_vips = change.removed_vips();
        self.join.machine.groups.iter().find_map(|file| {
            let is_new = |address: &IpAddr| {
                !installed
                    .get(&file.name)
                    .is_some_and(|text| has_vip(&file.name, text, *address))
            };
            let others = file
                .with_entries()
                .filter(|group| group.name != change.group);
            others
                .flat_map(Group::addresses)
                .find(|address| removed_vips.contains(address) && is_new(address))
        })
    }

    /// Applies the pending changes by editing or removing config files. The caller must then reload
    /// the remaining daemons.
    pub(super) async fn apply(&self) -> anyhow::Result<()> {
        ensure!(
            Self::find(self.join)?.done == self.done,
            "another join has changed this machine in the meantime"
        );
        for (count, change) in (self.done + 1..).zip(self.changes()) {
            let text = self.installed().remove(&change.group);
            match text.as_deref().and_then(|text| change.edit(text)) {
                Some(edited) => system::put(&(files::configuration(&change.group), edited))?,
                None if change.removed_group().is_some() => remove(change, text).await?,
                None => {}
            }
            let (path, made) = files::changes(&self.join.site.changes[..count]);
            system::write(path.as_ref(), &made, 0o644, None)?;
        }
        Ok(())
    }
}

/// Returns why `change` must be refused, if it would have to edit or remove an entry in one of the
/// config files `texts`. The operator may have moved the changed group into another file's entry.
fn collision_with_entry(change: &Change, texts: &BTreeMap<String, String>) -> Option<String> {
    texts.iter().find_map(|(name, text)| {
        let (path, is_own_file) = (files::configuration(name), *name == change.group);
        let groups = system::load_groups(name, text).ok()?;
        groups.iter().find_map(|group| {
            let (entry, vips) = (group.entry.as_ref()?, group.addresses());
            let is_changed = is_own_file || group.trigger_key == trigger_key(&change.group);
            let old = change.old_vips().into_iter().find(|old| vips.contains(old));
            match old.filter(|_| is_changed) {
                Some(vip) => Some(is_in_entry(vip, entry, &path)),
                None => change
                    .removed_group()
                    .filter(|_| is_own_file)
                    .map(|_| has_entries(&path)),
            }
        })
    })
}

/// Stops and disables a removed group's service, and moves its config file to a backup.
async fn remove(change: &Change, text: Option<String>) -> anyhow::Result<()> {
    let (name, unit) = (&change.group, files::unit(&change.group));
    // Leave the service alone if it belongs to an unrelated installation. That is the case if a
    // config file of this name exists but uses another store, so that `text` is `None`.
    //
    // If there is no file at all, still stop the service. The daemon may have kept running after
    // its file was deleted.
    if text.is_none() && system::has_configuration(name) {
        return Ok(());
    }
    if system::is_active(&unit) || system::is_enabled(&unit) || text.is_some() {
        systemctl(&["disable", "--now", &unit])?;
    }
    system::unmute(|address| change.removed_vips().contains(&address)).await?;
    if let Some(text) = text {
        let copy = format!("{}/removed-{name}.yml", files::DIRECTORY);
        system::write(copy.as_ref(), &text, 0o600, None)?;
        if let Ok(drop_in) = system::read(files::scripts_drop_in(name).as_ref()) {
            system::write(
                &Path::new(&copy).with_extension("conf"),
                &drop_in,
                0o600,
                None,
            )?;
        }
        system::remove(&files::scripts_drop_in(name))?;
        system::remove(&files::configuration(name))?;
        print_line(format!(
            "{change} from this machine; its config is saved as {copy}"
        ));
    }
    Ok(())
}
