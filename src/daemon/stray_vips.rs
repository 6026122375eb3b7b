//! Applier: finds VIPs that vip-manager has left on this host although another host leads.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use vip_core::election::time::Timestamp;

use crate::config::Group;
use crate::status::board::Board;
use crate::vip::probe::Manager;

/// Since when this host has had the VIP of a group that another host leads, by group.
#[derive(Default)]
pub(super) struct StrayVips(BTreeMap<String, Timestamp>);

impl StrayVips {
    /// Reads this host's addresses. Returns the VIPs that vip-manager has had enough time to
    /// remove, by group.
    pub(super) fn update(
        &mut self,
        now: Timestamp,
        board: &Board,
        groups: &[Arc<Group>],
    ) -> BTreeMap<String, IpAddr> {
        let previous = std::mem::take(&mut self.0);
        let exposed = Vec::from_iter(groups.iter().filter_map(|group| {
            let manager = Manager::of(group)?;
            Some((group.name(), manager.exposed_vip()?, manager.removal_time))
        }));
        let mut overdue = BTreeMap::new();
        if exposed.is_empty() {
            return overdue;
        }
        let led_elsewhere = led_elsewhere(board);
        for (group, vip, removal_time) in exposed {
            if !led_elsewhere.contains(group) {
                continue;
            }
            let since = previous.get(group).copied().unwrap_or(now);
            self.0.insert(group.to_owned(), since);
            if now >= since + removal_time {
                overdue.insert(group.to_owned(), vip);
            }
        }
        overdue
    }
}

/// Returns the names of the groups that another host leads.
fn led_elsewhere(board: &Board) -> BTreeSet<String> {
    let groups = board.groups();
    let groups = groups.borrow();
    let snapshots = groups.present.iter().map(|group| group.borrow());
    snapshots
        .filter(|snapshot| snapshot.is_led_elsewhere())
        .map(|snapshot| snapshot.about.group.clone())
        .collect()
}
