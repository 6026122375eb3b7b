//! Applier: makes those changes of the site's virtual IPs that this machine has not made yet.
//!
//! [`CHANGES`] lists the ones that it has made, and gets each as soon as it is done. So an interrupted `join` repeats at most one
//! change, which does no harm, and a file from before a change cannot bring the old address back.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, ensure};

use super::change::{Change, Kind};
use super::etcd::Etcd;
use super::files::{self, CHANGES};
use super::group::{Group, address_of};
use super::marks::{self, Leader};
use super::progress::Progress;
use super::site::JoinFile;
use super::system::{self, systemctl};
use super::{checks, say};
use crate::operate::failover::place_of;

pub(super) struct Pending<'a> {
    join: &'a JoinFile,
    done: usize,
    /// The files on such a machine are the owner's copies, which have the changes already.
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
                "nothing has changed: the file lacks a change that this machine has made ({change}); make a new one with \
                 `init --update` from the folder ca that came with this machine's last file, or see \"Files that do not fit\" in setup.md"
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

    /// Returns the position of the first change that this run makes in a file.
    pub(super) const fn first(&self) -> usize {
        match self.is_new_machine {
            true => self.join.site.changes.len(),
            false => self.done,
        }
    }

    /// Returns each address that this run writes into a shared file in place of another, with its change's position and group.
    pub(super) fn new_addresses(&self) -> Vec<(usize, &'a str, IpAddr)> {
        let files = self.installed_afterwards();
        let changes = self.join.site.changes.iter().enumerate();
        let new = changes.skip(self.first()).filter_map(|(position, change)| {
            let Kind::Replace { new, .. } = &change.kind else {
                return None;
            };
            let (group, address) = (change.group.as_str(), address_of(new)?);
            let text = files.get(group).filter(|it| files::is_shared(it))?;
            has(group, text, address).then_some((position, group, address))
        });
        new.collect()
    }

    /// Returns whether a group is about to be removed here. The file may list a new one of that name.
    pub(super) fn removes(&self, group: &str) -> bool {
        let mut removed = self.changes().iter().filter_map(Change::removed_group);
        !self.is_new_machine && removed.any(|(name, _)| name == group)
    }

    /// Returns the files of the groups as they will be after the changes.
    pub(super) fn installed_afterwards(&self) -> BTreeMap<String, String> {
        let mut texts = system::installed_groups();
        for change in self.changes().iter().filter(|_| !self.is_new_machine) {
            let edited = texts.remove(&change.group).and_then(|it| change.edit(&it));
            texts.extend(edited.map(|text| (change.group.clone(), text)));
        }
        texts
    }

    /// Returns the files that the changes are made in.
    fn installed(&self) -> BTreeMap<String, String> {
        match self.is_new_machine {
            true => BTreeMap::new(),
            false => system::installed_groups(),
        }
    }

    /// Finds out whether the file's addresses are safe to use, and tries the changes on copies of the installed files.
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
                        .with_context(|| format!("{address} has belonged to {}", change.group))
                        .err(),
                );
            }
        }
        for group in new.iter().filter(|_| !self.join.machine.is_witness) {
            problems.extend(self.check_return(group, &progress, etcd).await.err());
        }
        for (position, change) in (self.done..).zip(self.changes()) {
            let Some(text) = texts.remove(&change.group) else {
                continue;
            };
            let (path, checked) = (
                files::configuration(&change.group),
                self.check(position, &text, &texts, &progress, etcd).await,
            );
            problems.extend(
                checked
                    .with_context(|| format!("cannot change {path} so that {change}"))
                    .err(),
            );
            texts.extend(change.edit(&text).map(|text| (change.group.clone(), text)));
        }
        problems.iter().map(|why| format!("{why:#}")).collect()
    }

    /// Checks that a change does to a file what it says, and nothing else. `others` are the files of the other groups.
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
        let (given_up, before) = (change.given_up(), system::load_group(&change.group, text)?);
        let Some(edited) = change.edit(text) else {
            for address in before.addresses() {
                ensure!(
                    given_up.contains(&address),
                    "it has {address}, which would go too; if you want that, delete the file yourself"
                );
            }
            return Ok(());
        };
        let after = system::load_group(&change.group, &edited)?;
        ensure!(
            (&after.trigger_key, &after.trigger_value)
                == (&before.trigger_key, &before.trigger_value)
                && !after.vips.iter().any(|vip| given_up.contains(&vip.address)),
            "join does not understand its layout; make that change yourself"
        );
        if let Kind::Replace { new, .. } = &change.kind
            && !self.join.machine.is_witness
        {
            let vip = after
                .vips
                .iter()
                .find(|vip| Some(vip.address) == address_of(new));
            let vip = vip.context("it has neither address; write one of them into it")?;
            if let Some(prefix) = change.new_prefix() {
                ensure!(
                    vip.prefix == prefix,
                    "its prefix length would stay {}; write the address there with /{prefix} yourself",
                    vip.prefix
                );
            }
            for (name, text) in others {
                ensure!(
                    !has(name, text, vip.address),
                    "{} has the new address, too; first take it out there on all hosts",
                    files::configuration(name)
                );
            }
            let mut wanted = self.join.machine.groups.iter().flat_map(Group::addresses);
            let old = before
                .vips
                .iter()
                .find(|old| given_up.contains(&old.address));
            // The owner may have made the change by hand, and a later change may correct this one.
            if let Some(old) = old
                && wanted.any(|address| address == vip.address)
            {
                checks::interface(old, vip).await?;
                // The group's own leader may answer, as when a change is taken back half way.
                let given_up_at = earlier.iter().rposition(|it| {
                    it.group == change.group && it.given_up().contains(&vip.address)
                });
                let may_be_ours =
                    given_up_at >= Some(self.done) || progress.expects(position, given_up_at);
                if let Some(place) = place_of(vip.address, Some(vip.interface.clone())).await {
                    let leader = Leader::read(etcd, &change.group).await.ok();
                    ensure!(
                        may_be_ours && leader.is_none_or(|leader| leader.may_have(vip.address)),
                        "{} is in use {place}; free it, or make files with another address",
                        vip.address
                    );
                }
            }
        }
        Ok(())
    }

    /// Checks the addresses of a group that this machine installs, unless its next leader will wait for them to be free. They
    /// are in doubt if the group was removed, gets one back, or has a new one that no other host has checked.
    async fn check_return(
        &self,
        group: &Group,
        progress: &Progress<'_>,
        etcd: &Etcd<'_>,
    ) -> anyhow::Result<()> {
        let name = &group.name;
        let removal = marks::last_removal(self.join, name);
        let is_taken_back = progress.taken_back().iter().any(|it| it.group == *name);
        let is_unchecked = |address: IpAddr| {
            (0..).zip(&self.join.site.changes).any(|(position, change)| {
                matches!(&change.kind, Kind::Replace { new, .. } if address_of(new) == Some(address))
                    && !progress.expects(position, None)
            })
        };
        for address in group
            .addresses()
            .filter(|address| is_taken_back || removal.is_some() || is_unchecked(*address))
        {
            let Some(place) = place_of(address, group.interface_of(address)).await else {
                continue;
            };
            let is_safe = match tokio::try_join!(Leader::read(etcd, name), etcd.running()) {
                // A daemon from before the removal remembers that the key has had a leader.
                Ok((Leader::Nobody, running)) => {
                    !is_taken_back
                        && removal.is_none_or(|position| {
                            let mut hosts = running.get(name).into_iter().flatten();
                            !hosts.any(|host| progress.is_behind(host, position))
                        })
                }
                Ok((leader, _)) => leader.may_have(address),
                // A site that is only being set up has no old keys.
                Err(_) => !system::has_data() && etcd.served().await.is_empty(),
            };
            ensure!(
                is_safe,
                "cannot add {name}: {address} is in use {place}; free it, or make files with another address"
            );
        }
        Ok(())
    }

    /// Returns an address that a change has given up, and that this `join` would give to another group.
    fn taken_over(&self, change: &Change, installed: &BTreeMap<String, String>) -> Option<IpAddr> {
        let (groups, given_up) = (self.join.machine.groups.iter(), change.given_up());
        groups
            .filter(|group| group.name != change.group)
            .find_map(|group| {
                let is_new = |address: &IpAddr| {
                    !installed
                        .get(&group.name)
                        .is_some_and(|text| has(&group.name, text, *address))
                };
                group
                    .addresses()
                    .find(|address| given_up.contains(address) && is_new(address))
            })
    }

    /// Edits and removes the files. The daemons that stay have to be reloaded afterwards.
    pub(super) async fn apply(&self) -> anyhow::Result<()> {
        ensure!(
            Self::find(self.join)?.done == self.done,
            "another join has changed this machine meanwhile"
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

fn has(group: &str, text: &str, address: IpAddr) -> bool {
    system::load_group(group, text).is_ok_and(|group| group.addresses().contains(&address))
}

/// Stops a group's daemon for good, and sets its configuration aside.
async fn remove(change: &Change, text: Option<String>) -> anyhow::Result<()> {
    let (name, unit) = (&change.group, files::unit(&change.group));
    // A daemon outlives its file. But with a file for another store, it is not this site's.
    if text.is_none() && system::has_configuration(name) {
        return Ok(());
    }
    if system::is_active(&unit) || system::is_enabled(&unit) || text.is_some() {
        systemctl(&["disable", "--now", &unit])?;
    }
    system::unmute(|address| change.given_up().contains(&address)).await?;
    if let Some(text) = text {
        let copy = format!("{}/removed-{name}.yml", files::FOLDER);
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
        say(format!(
            "{change} from this machine; {copy} keeps its settings"
        ));
    }
    Ok(())
}
