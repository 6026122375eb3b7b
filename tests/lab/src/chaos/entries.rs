//! Driver: finds the hosts and groups that the faults of entries affect, and checks the VIP of the
//! entry that a fault adds and removes.

use std::time::Duration;

use super::action::GroupOnHost;
use crate::cluster::{Cluster, Group};
use crate::time::until;

/// How long the VIP of a removed entry may remain after the cluster has recovered.
const REMOVAL_LIMIT: Duration = Duration::from_secs(5);

/// Returns the host and the group that `check` stands for in a fault of `victim`.
pub(super) fn resolve<'a>(
    cluster: &'a Cluster,
    victim: &str,
    check: GroupOnHost,
) -> (&'a str, &'a Group) {
    let groups = cluster.groups();
    let selected = groups.iter().position(|group| group == cluster.group());
    let group = &groups[(selected.unwrap_or(0) + check.group) % groups.len()];
    (host_after(cluster, victim, check.host), group)
}

/// Returns the host that comes `places` after `victim`.
pub(super) fn host_after<'a>(cluster: &'a Cluster, victim: &str, places: usize) -> &'a str {
    let hosts = cluster.hosts();
    let first = hosts.iter().position(|host| host.name() == victim);
    hosts[(first.unwrap_or(0) + places) % hosts.len()].name()
}

/// Checks that one host has the spare entry's VIP.
pub(super) fn check_spare_served(cluster: &Cluster) -> Result<(), String> {
    expect_spare_holders(cluster, 1, "added")
}

/// Waits until no host has the spare entry's VIP.
pub(super) fn check_spare_gone(cluster: &Cluster) -> Result<(), String> {
    let is_gone = || expect_spare_holders(cluster, 0, "removed");
    until("a VIP to go", REMOVAL_LIMIT, is_gone).map_err(|timeout| timeout.last)
}

fn expect_spare_holders(cluster: &Cluster, expected: usize, edit: &str) -> Result<(), String> {
    let Some(spare) = cluster.spare_entry() else {
        return Ok(());
    };
    match cluster.addresses().holders(spare.address()) {
        holders if holders.len() == expected => Ok(()),
        holders => Err(format!("the {edit} entry {spare} is on {holders:?}")),
    }
}
