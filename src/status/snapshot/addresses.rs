//! Pure: which VIPs of a group are served, and which of them the store has no record of.

use std::net::IpAddr;

use vip_base::lock::lock;
use vip_core::election::machine::new_addresses::{has_records, was_held};
use vip_core::election::machine::removed::is_removed;
use vip_core::election::status::Occupant;

use super::Snapshot;
use crate::status::verdict::HostReport;
use crate::status::{Address, Role};

impl Snapshot {
    /// Records whether this host has a VIP of the group.
    ///
    /// Nothing monitors a VIP that is gone, so nothing would end its conflict. If the other machine
    /// still has the VIP when it returns here, the first probe finds that again.
    pub(super) fn set_held(&mut self, held: bool) {
        if std::mem::replace(&mut self.held, held) && !held {
            *lock(&self.about.address_counters.last_conflict) = None;
        }
    }

    /// Returns the virtual IPs, and whether this host has them.
    pub(in crate::status) fn addresses(&self) -> impl Iterator<Item = Address> {
        self.about.vips.iter().map(|vip| Address {
            address: vip.address,
            prefix: vip.prefix,
            interface: vip.interface.clone(),
            held: self.holds(vip.address),
        })
    }

    pub(in crate::status) fn holds(&self, address: IpAddr) -> bool {
        self.held && !lock(&self.others).leaves_out(address)
    }

    /// Returns the addresses that the group holds, and that the store shows neither as held nor as removed. A leader answers for
    /// itself. Its standbys answer for one that waits for no address, because it may keep no record.
    pub(crate) fn unrecorded_addresses(&self) -> Vec<IpAddr> {
        let Some(read) = self.entries.as_deref() else {
            return Vec::new();
        };
        let mut held = Vec::new();
        if self.role == Role::Leader {
            held.extend(
                self.addresses()
                    .filter(|vip| vip.held)
                    .map(|vip| vip.address),
            );
        } else if let Some((leader, holder)) = self.leader().zip(self.status.holder.as_ref())
            && let Some(report) = HostReport::stored(read, leader)
            && report.session == holder.session.as_str()
            && !report.waits_for_new_addresses
        {
            held.extend(read.vips.of(&holder.session).iter());
            // The leader may have left out an address that another machine has.
            let disputed = report.network.unwrap_or_default().duplicates;
            held.retain(|vip| !disputed.iter().any(|(address, _)| address == vip));
        }
        held.retain(|vip| was_held(read, *vip) != Some(true) && !is_removed(read, *vip));
        held
    }

    /// Returns the VIPs for which this host has yet to write an empty record.
    pub(crate) fn unserved_addresses(&self) -> Vec<IpAddr> {
        let others = lock(&self.others);
        let new = others.new_addresses();
        [&new.unserved[..], &new.contested].concat()
    }

    /// Returns whether this host has a new VIP, or the group has any record of a VIP.
    pub(crate) fn has_changed_addresses(&self) -> bool {
        !lock(&self.others).new_addresses().all.is_empty()
            || self.entries.as_deref().is_some_and(has_records)
    }

    /// Returns the VIPs that the leader serves; none if there is no leader, or if another host
    /// leads and its entry does not name them.
    pub(crate) fn served_addresses(&self) -> Vec<IpAddr> {
        if self.role == Role::Leader {
            let held = self.addresses().filter(|vip| vip.held);
            return held.map(|vip| vip.address).collect();
        }
        let Some((read, holder)) = self.entries.as_deref().zip(self.status.holder.as_ref()) else {
            return Vec::new();
        };
        let mut named = read.vips.of(&holder.session).to_vec();
        // A leader names the new VIPs that it is still waiting for, too.
        if named.len() > 1 {
            named.retain(|address| was_held(read, *address) != Some(false));
        }
        named
    }

    /// Returns the machine because of which this leader does not add an address.
    pub(in crate::status) fn withholds(&self, address: IpAddr) -> Option<Occupant> {
        lock(&self.others).rival_for(address)
    }
}
