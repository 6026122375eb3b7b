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

    /// Returns the VIPs that this host should now record in the store as served by the group. These
    /// are the VIPs that are up, and are not yet recorded as served or as removed.
    ///
    /// Normally only the leader writes these records. But a leader that adds new VIPs without
    /// probing them first might not keep such records at all. If the leader's status report shows
    /// that it is of that kind, the standbys write the records for it.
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

    /// Returns the VIPs that this host should now record in the store as not served by the group.
    /// There are two kinds:
    ///
    /// - VIPs that the store still lists as served, but that this leader's config file no longer
    ///   has.
    /// - Newly configured VIPs that another machine uses. The record keeps a host that starts later
    ///   from assuming that they are safe to add.
    pub(crate) fn unserved_addresses(&self) -> Vec<IpAddr> {
        let others = lock(&self.others);
        let new = others.new_addresses();
        [&new.unserved[..], &new.contested].concat()
    }

    /// Returns whether the store must record which of this group's VIPs are in service, even in a
    /// daemon that has too many groups to record that for all of them.
    ///
    /// It must if this host has a newly configured VIP, or if such records already exist and need
    /// to be kept up to date.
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
        // `named` has all VIPs in the leader's configuration, including new ones that the leader
        // has not added yet. Leave out those that the store records as not served, such as a new
        // VIP that another machine uses.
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
