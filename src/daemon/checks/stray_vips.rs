//! Applier: finds VIPs that vip-manager has left on this host although another host leads.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use vip_core::election::time::Timestamp;

use crate::config::Group;
use crate::status::checks::Companion;
use crate::status::registry::StatusRegistry;
use crate::vip::probe::Manager;

/// For each group that another host leads, the time since which its VIP has nevertheless been on
/// this host.
#[derive(Default)]
pub(super) struct StrayVips(BTreeMap<String, Timestamp>);

impl StrayVips {
    /// Checks this host's addresses, and returns by group the VIPs that vip-manager should have
    /// removed by now.
    pub(super) fn update(
        &mut self,
        now: Timestamp,
        registry: &StatusRegistry,
        groups: &[Arc<Group>],
        companions: &BTreeMap<String, Companion>,
    ) -> BTreeMap<String, IpAddr> {
        let previous = std::mem::take(&mut self.0);
        let exposed = BTreeMap::from_iter(groups.iter().filter_map(|group| {
            let may_keep_vip = companions.get(group.name())?.may_keep_vip;
            let manager = Manager::of(group).filter(|_| !may_keep_vip)?;
            Some((group.name(), (manager.exposed_vip()?, manager.removal_time)))
        }));
        let mut overdue = BTreeMap::new();
        for snapshot in &registry.groups().borrow().present {
            let snapshot = snapshot.borrow();
            let group = &snapshot.about.group;
            if let Some(&(vip, removal_time)) = exposed.get(group.as_str())
                && snapshot.is_led_elsewhere()
            {
                let since = previous.get(group).copied().unwrap_or(now);
                self.0.insert(group.clone(), since);
                overdue.extend((now >= since + removal_time).then(|| (group.clone(), vip)));
            }
        }
        overdue
    }
}
