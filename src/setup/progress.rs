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
    /// The changes of each other machine. Without an answer of etcd, none has made any.
    made: BTreeMap<String, Vec<Change>>,
}

impl<'a> Progress<'a> {
    pub(super) async fn read(join: &'a JoinFile, etcd: &Etcd<'_>) -> Self {
        // Before there is a cluster, the read would only wait for its timeout.
        let mut made = match etcd.served().await.is_empty() {
            true => BTreeMap::new(),
            false => etcd.values(FOLDER).await.unwrap_or_default(),
        };
        made.retain(|name, _| join.neighbours().any(|other| other.name == *name));
        Self { join, made }
    }

    /// Checks that the file comes from the same line of `init --update` as those of the others. A machine that runs may be
    /// behind them, but a new one must not start an address that they have given up.
    pub(super) fn check_file(&self, is_new_machine: bool) -> anyhow::Result<()> {
        for (machine, made) in &self.made {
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

    /// Returns whether another host has made the change at this position.
    pub(super) fn has_begun(&self, position: usize) -> bool {
        self.join
            .neighbours()
            .any(|other| !other.is_witness && self.has_made(&other.name, position))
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
        // etcd forgets a host that was retired, and the site forgets one that was removed. Either may still run.
        let seen = [&known, &running]
            .into_iter()
            .filter_map(|all| all.get(&change.group))
            .flatten();
        for host in change
            .hosts
            .iter()
            .filter(|host| self.machine(host).is_some())
            .chain(seen)
        {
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
    let (key, (_, made)) = (
        format!("{FOLDER}/{}", join.machine.name),
        files::changes(changes),
    );
    if let Err(why) = retry_briefly(async || etcd.put(&key, &made).await).await {
        say(format!(
            "warning: cannot tell etcd that this machine has made all changes ({why}); repeat this command when etcd works"
        ));
    }
}
