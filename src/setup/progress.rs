//! Applier: tracks in etcd which machines have applied each removal or replacement of a VIP. The
//! `join` command records this machine's progress, and checks its input file against the progress
//! of the others.
//!
//! Replacing a VIP within one group is safe, because the lock keeps the old and the new VIP on one
//! host. But a VIP that is in two groups would have two leaders. A VIP may therefore move to
//! another group only after all hosts of its previous group have recorded that they gave it up.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow, bail, ensure};
use vip_store::text::shell_word;

use super::change::Change;
use super::etcd::{Etcd, Hosts};
use super::retry::retry_briefly;
use super::site::{JoinFile, Machine};
use super::{files, print_line, system, tombstones};

/// The etcd key prefix under which each machine records the VIP changes that it has applied.
const PREFIX: &str = "vip-elector-changes";

const STATUS_ADVICE: &str =
    "run `sudo vip-elector status` on another machine, follow its advice, then rerun this command";

pub(super) struct Progress<'a> {
    join: &'a JoinFile,
    /// The changes that each machine has applied, by machine name. Empty if etcd could not be read.
    made: BTreeMap<String, Vec<Change>>,
}

impl<'a> Progress<'a> {
    /// Returns the initial state, in which no machine has applied any VIP change.
    #[cfg(test)]
    pub(super) const fn none(join: &'a JoinFile) -> Self {
        let made = BTreeMap::new();
        Self { join, made }
    }

    /// Reads from etcd which VIP changes each machine has applied.
    ///
    /// If the read fails, `join` only warns and continues. etcd may be unable to regain its quorum
    /// until this machine has joined.
    pub(super) async fn read(join: &'a JoinFile, etcd: &Etcd<'_>) -> Self {
        // Skip the read if the etcd cluster has not formed yet, since it would only time out.
        let made = match etcd.served().await.is_empty() {
            true => BTreeMap::new(),
            false => etcd.values(PREFIX).await.unwrap_or_else(|why| {
                if !join.site.changes.is_empty() {
                    print_line(format!("warning: cannot compare this .join file with the changes that the other machines have applied ({why}); rerun this command when etcd works"));
                }
                BTreeMap::new()
            }),
        };
        Self { join, made }
    }

    /// Checks that the VIP changes listed in the `.join` file agree with those that the other
    /// machines have applied.
    ///
    /// A file that lacks the latest changes is accepted on a machine that is already installed. It
    /// is rejected on a new machine, which could otherwise bring up a VIP that the others have
    /// given up.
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
                    "this .join file lacks a change that {machine} has already applied \
                     ({change}); create a new file with `init --update` from the ca directory \
                     that came with the .join file of {machine}, or see \"Files that do not \
                     fit\" in setup.md"
                );
            }
        }
        Ok(())
    }

    /// Returns whether a newly added VIP may legitimately be in use already, by another host of
    /// this site. If so, finding the VIP in use is not a conflict.
    ///
    /// Both arguments are indexes into the site's list of VIP changes. `position` is the change
    /// that adds the VIP. `removed_at` is an earlier change that removed the same VIP, if any.
    /// Another host may have the VIP in two cases:
    ///
    /// - It has already applied the addition.
    /// - It has not yet applied the earlier removal.
    pub(super) fn expects(&self, position: usize, removed_at: Option<usize>) -> bool {
        let mut hosts = self.join.neighbours().filter(|other| !other.is_witness);
        hosts.any(|Machine { name, .. }| {
            self.has_made(name, position) || removed_at.is_some_and(|at| !self.has_made(name, at))
        })
    }

    /// Checks that all other hosts have applied the change at index `position`.
    pub(super) async fn check_hosts(&self, position: usize, etcd: &Etcd<'_>) -> anyhow::Result<()> {
        let (known, running) = tokio::try_join!(etcd.known(), etcd.running())
            .context("cannot check in etcd that all hosts have released it")?;
        let Some(host) = self.host_behind(position, &known, &running) else {
            return Ok(());
        };
        let remedy = match self.machine(&host) {
            Some(_) => {
                "first run join on all hosts with files that do not have this VIP".to_owned()
            }
            None => format!(
                "run `vip-elector leave --force` there; if that host is permanently gone, run `vip-elector retire {}` here",
                shell_word(&host)
            ),
        };
        bail!("{host} may still hold it; {remedy}")
    }

    /// Returns another host that may not have applied the change at index `position`.
    fn host_behind(&self, position: usize, known: &Hosts, running: &Hosts) -> Option<String> {
        let change = &self.join.site.changes[position];
        // Work out which hosts still exist. A host that the `.join` file no longer lists may keep
        // running until the operator runs `vip-elector leave` or `vip-elector retire` for it. These
        // commands delete the host's registration in etcd, but only in groups that still exist. So
        // such a host counts as gone once it does not run, and none of the current groups has it
        // registered.
        let groups = self.join.machine.all_groups();
        let unretired = Vec::from_iter(groups.filter_map(|group| known.get(&group.name)).flatten());
        let stays = |host: &&String| self.machine(host).is_some() || unretired.contains(host);
        let [known, running] =
            [known, running].map(|hosts| hosts.get(&change.group).into_iter().flatten());
        let mut hosts = change
            .hosts
            .iter()
            .chain(known)
            .filter(stays)
            .chain(running);
        hosts.find(|host| self.is_behind(host, position)).cloned()
    }

    fn machine(&self, name: &str) -> Option<&Machine> {
        self.join.site.all().find(|machine| machine.name == name)
    }

    /// Returns the VIP changes that etcd records as applied by this machine, but that the `.join`
    /// file does not contain.
    ///
    /// There can be such changes if this machine replaces an earlier one of the same name. `join`
    /// then undoes them in etcd.
    pub(super) fn reverted_changes(&self) -> &[Change] {
        let made = self.made.get(&self.join.machine.name);
        let made = made.map_or(&[][..], Vec::as_slice);
        let pairs = made.iter().zip(&self.join.site.changes);
        &made[pairs.take_while(|(made, listed)| made == listed).count()..]
    }

    /// Returns whether `host` has yet to apply the VIP change `join.site.changes[position]`. Always
    /// `false` for this machine and for witnesses.
    pub(super) fn is_behind(&self, host: &str, position: usize) -> bool {
        host != self.join.machine.name
            && !self.machine(host).is_some_and(|machine| machine.is_witness)
            && !self.has_made(host, position)
    }

    fn has_made(&self, machine: &str, position: usize) -> bool {
        self.made
            .get(machine)
            .is_some_and(|made| made.starts_with(&self.join.site.changes[..=position]))
    }
}

/// Checks a new machine's `.join` file against etcd, and resets the record left by a previous
/// machine with the same name. That machine may have applied changes that this file lacks.
pub(super) async fn reset_for_new_machine(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    needs_quorum: bool,
) -> anyhow::Result<()> {
    // If this machine is one of etcd's initial members and etcd has no quorum, skip the check of
    // the `.join` file. etcd may be unable to form a quorum until this member has started.
    if !needs_quorum && (etcd.served().await.is_empty() || etcd.check_quorum().await.is_err()) {
        return Ok(());
    }
    let made = retry_briefly(async || etcd.values(PREFIX).await)
        .await
        .map_err(|why| {
            anyhow!(
                "cannot read the other machines' VIP changes from etcd ({why}); {STATUS_ADVICE}"
            )
        })?;
    let (progress, name) = (Progress { join, made }, &join.machine.name);
    progress.check_file(true)?;
    if progress.made.get(name).is_some_and(|made| !made.is_empty()) {
        let reverting = async {
            if !join.machine.is_witness {
                tombstones::revert_changes(etcd, progress.reverted_changes()).await?;
            }
            retry_briefly(async || etcd.put(&key(join), "[]").await).await
        };
        reverting.await.map_err(|why| {
            anyhow!(
                "cannot remove the VIP changes of the previous {name} from etcd ({why}); {STATUS_ADVICE}"
            )
        })?;
    }
    Ok(())
}

fn key(join: &JoinFile) -> String {
    format!("{PREFIX}/{}", join.machine.name)
}

/// Records in etcd that this machine's daemons now run with all VIP changes applied.
pub(super) async fn publish(join: &JoinFile, etcd: &Etcd<'_>, is_left_off: impl Fn(&str) -> bool) {
    let changes = &join.site.changes;
    // Record nothing if a changed group's daemon is running but was skipped by `join`, for example
    // because its service is disabled. That daemon may still use its old config file.
    let may_be_behind = |change: &Change| {
        is_left_off(&change.group) && system::is_active(&files::unit(&change.group))
    };
    if changes.is_empty() || changes.iter().any(may_be_behind) {
        return;
    }
    let (_, made) = files::changes(changes);
    if let Err(why) = retry_briefly(async || etcd.put(&key(join), &made).await).await {
        print_line(format!(
            "warning: cannot record in etcd that this machine has applied all changes ({why}); rerun this command when etcd works"
        ));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn removal(address: &str) -> Value {
        json!([{"group": "api", "hosts": ["lb1"], "kind": "remove", "address": address}])
    }

    /// Returns whether a site that dropped the host lb3, and then a VIP of the group `api`, still
    /// waits for lb3. `known_in` are the groups in which lb3 is not retired, and `made` the changes
    /// that lb3 has applied.
    fn waits_for_lb3(known_in: &[&str], made: &Value) -> bool {
        let file = include_str!("../../tests/released/280bdfea/setup/lb1.join");
        let mut join: JoinFile = serde_json::from_str(file).unwrap();
        join.site.changes = serde_json::from_value(removal("10.0.0.1")).unwrap();
        let progress = Progress {
            join: &join,
            made: serde_json::from_value(json!({"lb3": made})).unwrap(),
        };
        let known = known_in
            .iter()
            .map(|&group| (group.to_owned(), ["lb3".to_owned()].into()));
        progress
            .host_behind(0, &known.collect(), &Hosts::new())
            .is_some()
    }

    #[test]
    fn removed_vip_cannot_be_reused_while_a_former_host_might_still_use_it() {
        assert!(waits_for_lb3(&["api", "vip"], &json!([])));
        assert!(!waits_for_lb3(&["api"], &json!([])));
    }

    #[test]
    fn removed_vip_cannot_be_reused_until_hosts_apply_that_specific_removal() {
        assert!(waits_for_lb3(&["api", "vip"], &removal("10.0.0.2")));
        assert!(!waits_for_lb3(&["api", "vip"], &removal("10.0.0.1")));
    }
}
