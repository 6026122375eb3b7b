//! Applier: refuses a reload that would replace all of a group's VIPs while another machine uses
//! one of the new VIPs.
//!
//! The election would not add that new VIP, so the group would give up its old VIPs for nothing.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::sync::watch;

use crate::config::{Config, Group, Vip};
use crate::status::Role;
use crate::status::mistakes::list;
use crate::status::registry::StatusRegistry;
use crate::status::snapshot::Snapshot;
use crate::vip::probe::Prober;

/// Checks that the new VIPs are free, in each group where a reload would replace all current VIPs.
///
/// # Errors
///
/// Returns one message for each such group in which another machine replies for a new VIP.
pub(super) async fn check(
    old: &Config,
    new: &Config,
    registry: &StatusRegistry,
    prober: &Prober,
) -> Result<(), Vec<String>> {
    let snapshots = registry.groups().borrow().present.clone();
    let name = |snapshot: &watch::Receiver<Snapshot>| snapshot.borrow().about.group.clone();
    let snapshots = BTreeMap::from_iter(snapshots.iter().map(|group| (name(group), group)));
    let owners = old.groups.iter().flat_map(|group| {
        let addresses = group.addresses().into_iter();
        addresses.map(move |address| (address, group))
    });
    let owners = BTreeMap::from_iter(owners);
    let refusals = new.groups.iter().map(async |group| {
        let snapshot = snapshots.get(group.name()).filter(|_| !group.is_witness)?;
        let owner = |vip: &Vip| owners.get(&vip.address);
        let is_unchanged = |before: &&Arc<Group>| {
            before.name() == group.name() && before.addresses() == group.addresses()
        };
        if owner(group.vips.first()?).is_some_and(is_unchanged) {
            return None;
        }
        // Skip VIPs that move between two groups of this process, because our own hosts would reply
        // for them.
        let mut vips = group.vips.clone();
        vips.retain(|vip| owner(vip).is_none_or(|before| before.name() == group.name()));
        dropped_vips(&snapshot.borrow(), group, new.has_machine_file)?;
        let occupant = *prober.occupants(&vips, true).await.first()?;
        // A new VIP is in use on another machine. That may be a host of this group, which began to
        // lead with the new VIP during our probes. So check again, with the latest status, whether
        // the reload would drop all VIPs that the group serves.
        let dropped = dropped_vips(&snapshot.borrow(), group, new.has_machine_file)?;
        Some(format!(
            "{} would drop {} for a VIP that is in use: {occupant}; fix the config file, or first \
             remove that IP from the other machine (a restart with this file would drop the \
             current VIP)",
            group.name(),
            list(&dropped)
        ))
    });
    let refusals = Vec::from_iter(join_all(refusals).await.into_iter().flatten());
    refusals.is_empty().then_some(()).ok_or(refusals)
}

/// Returns the group's current VIPs if the new configuration `next` drops all of them. The caller
/// must then check that the new VIPs are free.
///
/// A standby with `machine-file` set is exempt, and gets `None`. During a migration, it is
/// deliberately given the IP of a running server, and waits for that IP to become free.
fn dropped_vips(snapshot: &Snapshot, next: &Group, has_machine_file: bool) -> Option<Vec<IpAddr>> {
    let served = snapshot.served_addresses();
    let keeps_one = next.vips.iter().any(|vip| served.contains(&vip.address));
    let may_wait = has_machine_file && snapshot.role != Role::Leader;
    (!served.is_empty() && !keeps_one && !may_wait).then_some(served)
}
