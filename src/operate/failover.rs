//! Driver: implements `failover`, which ends the hosts' safety wait for an unreachable leader or
//! for a newly configured VIP. The operator must confirm that the other machine is powered off.
//!
//! The command first probes the old leader and the VIP. Unanswered probes do not prove that the
//! machine is off; they only catch operator mistakes that are visible from this host.
//!
//! A restored store may no longer say which host led. The command then probes only the VIP.

mod addresses;
mod datagrams;
mod outcome;
mod plan;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::lock::LockState;
use vip_store::admin::{Admin, GroupState};

use self::outcome::{Line, Outcome, show};
use self::plan::{Refusal, VirtualIp, Wait};
use super::group::inspect::REQUEST_TIMEOUT;
use super::text::one_line;
use super::wait::HANDOVER_TIMEOUT;
use super::{Error, Operator, local};
use crate::config::{Group, Vip};
use crate::peers::own::has_address;

/// How many groups are probed concurrently. Each needs its own socket.
const MAX_CONCURRENT_PROBES: usize = 256;

/// Returns true if all `vips` could be probed, and no machine has any of them.
pub(super) async fn is_unanswered(vips: &[Vip]) -> bool {
    let vips = Vec::from_iter(vips.iter().map(|vip| VirtualIp {
        address: vip.address,
        interface: Some(vip.interface.clone()),
    }));
    addresses::refusals(&Vec::from_iter(&vips)).await.is_empty()
}

/// Probes for `address` and, if a machine has it, returns a description of where, such as "on this
/// host".
pub(crate) async fn locate_vip(address: IpAddr, interface: Option<String>) -> Option<String> {
    let probed = VirtualIp { address, interface };
    let Refusal::VipInUse(_, place) = addresses::refusals(&[&probed]).await.remove(&address)?
    else {
        return None;
    };
    Some(place)
}

impl<S: Admin> Operator<'_, S> {
    /// Lets the groups that are waiting for an unreachable leader proceed. Without `force`, only
    /// explains what the command would do.
    ///
    /// `is_named` is true if the operator named the groups explicitly.
    pub(super) async fn fail_over(
        &self,
        groups: &[Arc<Group>],
        force: bool,
        is_named: bool,
    ) -> Result<(), Error> {
        let (waits, mut failed) = self.waits(groups, is_named).await?;
        if waits.is_empty() && failed.is_empty() {
            self.print_line("nothing was changed: no host is waiting to take over the VIP, so there is no wait to skip; see `vip-elector status`");
        }
        let promises = waits
            .iter()
            .map(|(key, wait)| (*key, Outcome::Waits(wait.claim())));
        self.print_lines(promises.collect());
        if force {
            let mut forced = Vec::new();
            for waits in waits.chunks(MAX_CONCURRENT_PROBES) {
                forced.extend(self.force(waits, &mut failed).await);
            }
            let freed = forced
                .iter()
                .filter(|(_, outcome)| *outcome == Outcome::Forced);
            let freed = Vec::from_iter(freed.map(|(key, _)| *key));
            self.print_lines(forced);
            self.print_lines(self.next_leaders(freed).await);
        } else {
            failed.extend(waits.iter().map(|(key, wait)| match wait.is_for_new {
                true => waits_for_new_vip(key),
                false => (*key, Outcome::NotForced),
            }));
        }
        match failed.as_slice() {
            [] => Ok(()),
            [_] => Err(Error::Refused(show(failed))),
            _ => Err(Error::Refused(format!(
                "no failover in these groups:\n{}",
                show(failed)
            ))),
        }
    }

    /// Finds the groups that `failover` can unblock: those that hold back a VIP because another
    /// machine may still have it. Also returns an explanation for each group in which a failover is
    /// refused.
    async fn waits<'a>(
        &self,
        groups: &'a [Arc<Group>],
        is_named: bool,
    ) -> Result<(Vec<(&'a str, Wait)>, Vec<Line<'a>>), Error> {
        let keys: Vec<&str> = groups.iter().map(|group| group.name()).collect();
        let read = self.inspector.states(&keys).await?;
        let daemons = local::reports(&self.inspector.directories, &keys);
        let (mut waits, mut failed, mut held) = (Vec::new(), Vec::new(), Vec::new());
        for (group, read) in groups.iter().zip(read) {
            let key = group.name();
            let mut lock = read.lock;
            let store = self.store();
            store
                .mark_foreign(vec![(key, &mut lock)], REQUEST_TIMEOUT)
                .await?;
            let daemon = daemons.get(key);
            let new = daemon.and_then(|daemon| plan::new_vip_wait(&read.entries.read, daemon));
            let voters = read.entries.read.voters.as_ref().map(|read| &read.voters);
            let awaited = read.entries.read.paused_leader(&lock);
            let awaited = awaited.filter(|leader| *leader != group.trigger_value);
            let wait = plan::wait(&lock, voters, daemon, &group.unmanaged, has_address);
            let wait = wait.and_then(|wait| match awaited {
                Some(leader) => Err(Refusal::Paused(one_line(leader))),
                None => Ok(wait),
            });
            match wait {
                // The daemon is delaying a newly configured VIP until it is sure that no other
                // machine uses it. Skip that delay only if the operator named this group and no
                // other. A `failover` for several groups is probably about a dead leader, and must
                // not also activate an unchecked VIP.
                Ok(None) | Err(Refusal::Held(_))
                    if new.is_some() && is_named && groups.len() == 1 =>
                {
                    waits.extend(new.map(|wait| (key, wait)));
                }
                Err(Refusal::Held(_)) if new.is_some() => held.push(waits_for_new_vip(key)),
                Ok(None) if new.is_some() => self.print_lines(vec![waits_for_new_vip(key)]),
                Ok(wait) => waits.extend(wait.map(|wait| (key, wait))),
                Err(why @ Refusal::Held(_)) => held.push(refused(key, &why)),
                Err(why) => failed.push(refused(key, &why)),
            }
        }
        // `occupied` marks a group that has never had a leader, and whose VIP is in use by another
        // machine. This usually means that the group's trigger key (its key in the store) is
        // mistyped.
        //
        // If the operator also selected other groups, the occupied ones were probably included by
        // accident, so refuse to force them.
        let occupied = waits.iter().filter(|(_, wait)| wait.occupied.is_some());
        if occupied.count() < groups.len() {
            let first = waits.extract_if(.., |(_, wait)| wait.occupied.is_some());
            failed.extend(first.map(|(key, _)| refused(key, &Refusal::NotNamed)));
        }
        // A group that already has a leader needs no failover. Treat that as an error only if it
        // applies to every selected group, so that the command has nothing to do.
        if held.len() == groups.len() {
            failed = held;
        }
        Ok((waits, failed))
    }

    /// Lets each group add its VIPs without waiting any longer for another machine to give them up.
    /// First probes the old leader and the VIPs, and refuses the group if any of them answers or
    /// cannot be probed.
    ///
    /// Returns the groups that may now proceed, and appends the others to `failed`.
    async fn force<'a>(
        &self,
        waits: &[(&'a str, Wait)],
        failed: &mut Vec<Line<'a>>,
    ) -> Vec<Line<'a>> {
        let vips: Vec<_> = waits.iter().flat_map(|(_, wait)| &wait.vips).collect();
        let (processes, addresses) = tokio::join!(probe_daemons(waits), addresses::refusals(&vips));
        let (mut unanswered, mut forced) = (Vec::new(), Vec::new());
        for (key, wait) in waits {
            let address = wait.vips.iter().find_map(|vip| addresses.get(&vip.address));
            match processes.get(key).or(address) {
                Some(why) => failed.push(refused(key, why)),
                None if wait.is_for_new => match self.record(key, &wait.vips).await {
                    Ok(()) => forced.push((*key, Outcome::Recorded)),
                    Err(failure) => failed.push((key, Outcome::NotWritten(failure.message))),
                },
                None => unanswered.push((*key, wait.index)),
            }
        }
        let written = self
            .store()
            .force_failovers(&unanswered, REQUEST_TIMEOUT)
            .await;
        for ((key, _), written) in unanswered.into_iter().zip(written) {
            match written {
                Ok(()) => forced.push((key, Outcome::Forced)),
                Err(failure) if failure.kind == FailureKind::Changed => {
                    failed.push(refused(key, &Refusal::Changed))
                }
                Err(failure) => failed.push((key, Outcome::NotWritten(failure.message))),
            }
        }
        forced
    }

    /// Records in the store that the new `vips` belong to `group`. The lock is not touched, so the
    /// group's other VIPs stay where they are.
    async fn record(&self, group: &str, vips: &[VirtualIp]) -> Result<(), Failure> {
        let addresses = Vec::from_iter(vips.iter().map(|vip| vip.address));
        self.store()
            .set_held(group, &addresses, true, REQUEST_TIMEOUT)
            .await
    }

    /// Waits until each of `groups` has a leader or the time limit expires, and returns one output
    /// line per group.
    async fn next_leaders<'a>(&self, groups: Vec<&'a str>) -> Vec<Line<'a>> {
        let mut lines = BTreeMap::from_iter(groups.iter().map(|key| (*key, Outcome::NoLeaderYet)));
        let is_open = |key: &mut &'a str, now: &GroupState| {
            if let LockState::Held { value, .. } = &now.lock {
                lines.insert(*key, Outcome::NewLeader(one_line(value)));
            }
            now.lock.holder().is_none()
        };
        let _ = self.settle(HANDOVER_TIMEOUT, groups, is_open).await;
        lines.into_iter().collect()
    }

    fn print_lines(&self, lines: Vec<Line<'_>>) {
        if !lines.is_empty() {
            self.print_line(&show(lines));
        }
    }
}

/// Probes the daemon of each group's old leader. Returns a refusal for each group whose old leader
/// answers or cannot be probed.
async fn probe_daemons<'a>(waits: &[(&'a str, Wait)]) -> BTreeMap<&'a str, Refusal> {
    let processes = waits
        .iter()
        .flat_map(|(key, wait)| wait.daemons.iter().map(|one| (*key, one)));
    let answers = processes.map(|(key, (host, address))| async move {
        match datagrams::has_led(*address, key).await {
            Ok(false) => None,
            Ok(true) => Some((key, Refusal::DaemonResponds(host.clone(), *address))),
            Err(error) => Some((key, Refusal::CannotProbe(address.ip(), error.to_string()))),
        }
    });
    let answers: Vec<_> = stream::iter(answers)
        .buffered(MAX_CONCURRENT_PROBES)
        .collect()
        .await;
    answers.into_iter().flatten().collect()
}

fn refused<'a>(key: &'a str, why: &Refusal) -> Line<'a> {
    (key, Outcome::Refused(why.clone()))
}

fn waits_for_new_vip(key: &str) -> Line<'_> {
    refused(key, &Refusal::NewVip(key.to_owned()))
}

#[cfg(test)]
mod tests;
