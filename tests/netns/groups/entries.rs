//! Tests of groups that are entries of one file, each with its own health check.
//!
//! The groups are numbered from 1. The first is the file's top-level group.

mod access;
mod checks;
mod reloads;

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Group, Program, Setup, SharedFile, Store};
use vip_lab::time::until;

use crate::DAEMON;
use crate::single_host::LIMIT;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

pub(crate) fn trials() -> Vec<Trial> {
    [checks::trials(), reloads::trials(), access::trials()]
        .into_iter()
        .flatten()
        .collect()
}

fn trial(name: &str, test: impl FnOnce() -> Result<(), String> + Send + 'static) -> Trial {
    Trial::test(format!("entries::{name}"), || test().map_err(Failed::from))
}

fn on_both_stores(name: &str, test: fn(Store) -> Result<(), String>) -> [Trial; 2] {
    [Store::Consul, Store::Etcd]
        .map(|store| trial(&format!("on_{}_{name}", store.name()), move || test(store)))
}

/// Returns a daemon that takes all its health checks from the file.
fn daemon() -> Program {
    let program = Program::new(DAEMON).args(["--config={config}", "--manage-vip"]);
    program.with_site_times()
}

/// Returns a cluster that watches the VIPs of `groups` groups, and has no daemon yet.
fn setup(store: Store, groups: u16, file: SharedFile) -> Setup {
    let setup = Setup::new().store(store).entries(groups, file);
    setup.probe_every(Duration::from_millis(20))
}

/// Waits until one host has the group's VIP, and returns that host.
fn leader(cluster: &Cluster, group: u16) -> Outcome<String> {
    successor(cluster, group, "")
}

/// Waits until the group's VIP is on one host other than `old`, and returns that host.
fn successor(cluster: &Cluster, group: u16, old: &str) -> Outcome<String> {
    let group = Group::entry(group);
    Ok(until(
        &format!("a new leader of {group}"),
        LIMIT,
        || match &*cluster.addresses().holders(group.address()) {
            [one] if **one != *old => Ok(one.to_string()),
            holders => Err(format!("the VIP is on {holders:?}")),
        },
    )?)
}

/// Waits until every host leads each group or is a candidate for it.
fn until_ready(cluster: &Cluster) -> Outcome {
    Ok(until("all hosts to be candidates", LIMIT, || {
        cluster.ready()
    })?)
}

fn until_unserved(cluster: &Cluster, group: u16) -> Outcome {
    let group = Group::entry(group);
    Ok(until(
        &format!("{group} to be on no host"),
        LIMIT,
        || match &*cluster.addresses().holders(group.address()) {
            [] => Ok(()),
            holders => Err(format!("the VIP is on {holders:?}")),
        },
    )?)
}

/// Returns the number of the group for each removal of a VIP since `start`.
fn moved_groups(cluster: &Cluster, start: Instant) -> Outcome<Vec<u16>> {
    let removals = cluster.removal_events(start..Instant::now())?;
    let number = |vip| {
        (1..)
            .zip(cluster.groups())
            .find(|(_, group)| group.address() == vip)
    };
    let groups = removals
        .iter()
        .filter_map(|removal| number(removal.address));
    Ok(groups.map(|(number, _)| number).collect())
}

/// Installs `file` on `host`, and runs `vip-elector reload`. Returns its output, as `Err` if the
/// reload was refused.
fn try_reload(cluster: &Cluster, host: &str, file: &SharedFile) -> Outcome<Result<String, String>> {
    cluster.write_shared_file(host, file)?;
    let (status, printed) = cluster.host(host)?.output(&["reload"])?;
    Ok(if status.success() {
        Ok(printed)
    } else {
        Err(printed)
    })
}

fn reload_all(cluster: &Cluster, file: &SharedFile) -> Outcome {
    for host in cluster.hosts() {
        try_reload(cluster, host.name(), file)??;
    }
    Ok(())
}
