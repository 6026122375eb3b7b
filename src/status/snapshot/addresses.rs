//! Pure: determines which of a group's VIPs are being served, and which of them still need a record
//! in the store.

use std::net::IpAddr;

use vip_base::lock::lock;
use vip_core::election::machine::new_addresses::{has_records, was_held};
use vip_core::election::machine::removed::is_removed;
use vip_core::election::status::Occupant;

use super::Snapshot;
use crate::status::verdict::HostReport;
use crate::status::{Address, Role};

impl Snapshot {
    /// Records whether this host holds a VIP of the group.
    ///
    /// Losing the VIP also clears any recorded conflict, because nothing monitors the VIP
    /// afterwards. If the other machine still uses the VIP when it returns here, the first probe
    /// detects the conflict again.
    pub(super) fn set_held(&mut self, held: bool) {
        if std::mem::replace(&mut self.held, held) && !held {
            *lock(&self.about.address_counters.last_conflict) = None;
        }
    }

    /// Returns the group's VIPs, each with whether this host holds it.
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

    /// Returns the VIPs that this host should record in the store as served by the group. These are
    /// the VIPs that are up, and are not yet recorded as served or as removed.
    ///
    /// A leader records its own VIPs. A standby normally records none. The exception is a leader
    /// whose report shows that it adds new VIPs without probing them first. Such a leader may not
    /// write the records, so the standby writes them instead.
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
            // Exclude the VIPs that the leader has not added because another machine uses them.
            let disputed = report.network.unwrap_or_default().duplicates;
            held.retain(|vip| !disputed.iter().any(|(address, _)| address == vip));
        }
        held.retain(|vip| was_held(read, *vip) != Some(true) && !is_removed(read, *vip));
        held
    }

    /// Returns the newly configured VIPs that this host has yet to record in the store as "not
    /// served". Such a record tells the other hosts that the VIP is configured, but that the group
    /// has not brought it up.
    pub(crate) fn unserved_addresses(&self) -> Vec<IpAddr> {
        let others = lock(&self.others);
        let new = others.new_addresses();
        [&new.unserved[..], &new.contested].concat()
    }

    /// Returns whether the store must track which of the group's VIPs are in service. Tracking
    /// starts when a new VIP is configured, and continues for as long as the store has such
    /// records.
    pub(crate) fn has_changed_addresses(&self) -> bool {
        !lock(&self.others).new_addresses().all.is_empty()
            || self.entries.as_deref().is_some_and(has_records)
    }

    /// Returns the VIPs that the leader serves. The list is empty if there is no leader, or if
    /// another host leads and its entry does not list its VIPs.
    pub(crate) fn served_addresses(&self) -> Vec<IpAddr> {
        if self.role == Role::Leader {
            let held = self.addresses().filter(|vip| vip.held);
            return held.map(|vip| vip.address).collect();
        }
        let Some((read, holder)) = self.entries.as_deref().zip(self.status.holder.as_ref()) else {
            return Vec::new();
        };
        let mut named = read.vips.of(&holder.session).to_vec();
        // The leader publishes all of its configured VIPs, even new ones that it has not added yet.
        // The store records those new VIPs as "not served", so use the records to filter them out.
        if named.len() > 1 {
            named.retain(|address| was_held(read, *address) != Some(false));
        }
        named
    }

    /// If this leader is holding back `address` because another machine already uses it, returns
    /// that machine.
    pub(in crate::status) fn withholds(&self, address: IpAddr) -> Option<Occupant> {
        lock(&self.others).conflicting_host_for(address)
    }
}
