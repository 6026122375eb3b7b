//! Applier: tells etcd which changes of virtual IPs this machine has made, and checks a file against those of the others.
//!
//! Within a group, the lock keeps the old and the new address on one host. But two groups with one address would have two
//! leaders. So an address enters another group only when all hosts of its earlier group have said that they have given it up.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};

use super::change::Change;
use super::etcd::Etcd;
use super::retry::retry_briefly;
use super::site::{JoinFile, Machine};
use super::{files, say, system};

/// It has a key for each machine.
const FOLDER: &str = "vip-elector-changes";

pub(super) struct Progress<'a> {
    join: &'a JoinFile,
    /// The changes of each machine. Without an answer of etcd, none has made any.
    made: BTreeMap<String, Vec<Change>>,
}

impl<'a> Progress<'a> {
    pub(super) async fn read(join: &'a JoinFile, etcd: &Etcd<'_>) -> Self {
        // Before there is a cluster, the read would only wait for its timeout.
        let made = match etcd.served().await.is_empty() {
            true => BTreeMap::new(),
            false => etcd.values(FOLDER).await.unwrap_or_default(),
        };
        Self { join, made }
    }

    /// Checks that the file comes from the same line of `init --update` as those of the others. A machine that runs may be
    /// behind them, but a new one must not start an address that they have given up.
    pub(super) fn check_file(&self, is_new_machine: bool) -> anyhow::Result<()> {
        let is_other = |name: &str| self.join.neighbours().any(|other| other.name == name);
        for (machine, made) in self.made.iter().filter(|(name, _)| is_other(name)) {
            for (position, change) in made.iter().enumerate() {
                ensure!(
                    self.join
                        .site
                        .changes
                        .get(position)
                        .map_or(!is_new_machine, |own| own == change),
                    "the file lacks a change that {machine} has made ({change}); make a new one with `init --update` from the \
                     folder ca that came with the file of {machine}, or see \"Files that do not fit\" in setup.md"
                );
            }
        }
        Ok(())
    }

    /// Returns whether another host may have the address that the change at this position brings: it has made that change, or
    /// has not made an earlier one that gave the address up.
    pub(super) fn expects(&self, position: usize, given_up_at: Option<usize>) -> bool {
        let mut hosts = self.join.neighbours().filter(|other| !other.is_witness);
        hosts.any(|Machine { name, .. }| {
            self.has_made(name, position) || given_up_at.is_some_and(|at| !self.has_made(name, at))
        })
    }

    /// Checks that all other hosts have made a change.
    pub(super) async fn check_hosts(
        &self,
        position: usize,
        change: &Change,
        etcd: &Etcd<'_>,
    ) -> anyhow::Result<()> {
        let (known, running) = tokio::try_join!(etcd.known(), etcd.running())
            .context("asking etcd whether all hosts have given it up")?;
        // A host that the site no longer lists may still run, until it has left or was retired. Neither reaches a removed group.
        let groups = self.join.machine.groups.iter();
        let known = Vec::from_iter(groups.filter_map(|group| known.get(&group.name)).flatten());
        let stays = |host: &&String| self.machine(host).is_some() || known.contains(host);
        let running = running.get(&change.group).into_iter().flatten();
        for host in change.hosts.iter().filter(stays).chain(running) {
            ensure!(
                *host == self.join.machine.name
                    || self.machine(host).is_some_and(|machine| machine.is_witness)
                    || self.has_made(host, position),
                "{host} may still hold it; first join all hosts with files that do not have this address"
            );
        }
        Ok(())
    }

    fn machine(&self, name: &str) -> Option<&Machine> {
        self.join.site.all().find(|machine| machine.name == name)
    }

    fn has_made(&self, machine: &str, position: usize) -> bool {
        self.made
            .get(machine)
            .is_some_and(|made| made.len() > position)
    }
}

/// Takes back what an earlier machine of this name has said. It may have made changes that this file lacks.
pub(super) async fn forget(join: &JoinFile, etcd: &Etcd<'_>) {
    // A new machine gets this far without a quorum only at the first set-up, when nobody has said anything.
    if !etcd.served().await.is_empty() {
        let _ = retry_briefly(async || etcd.put(&key(join), "[]").await).await;
    }
}

fn key(join: &JoinFile) -> String {
    format!("{FOLDER}/{}", join.machine.name)
}

/// Tells the other machines that this one's daemons run with all changes.
pub(super) async fn publish(join: &JoinFile, etcd: &Etcd<'_>, is_left_off: impl Fn(&str) -> bool) {
    let changes = &join.site.changes;
    // `join` does not make sure that a daemon which it leaves off has read its file.
    let may_be_behind = |change: &Change| {
        is_left_off(&change.group) && system::is_active(&files::unit(&change.group))
    };
    if changes.is_empty() || changes.iter().any(may_be_behind) {
        return;
    }
    let (_, made) = files::changes(changes);
    if let Err(why) = retry_briefly(async || etcd.put(&key(join), &made).await).await {
        say(format!(
            "warning: cannot tell etcd that this machine has made all changes ({why}); repeat this command when etcd works"
        ));
    }
}
