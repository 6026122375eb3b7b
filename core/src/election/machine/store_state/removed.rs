//! Pure: the tombstones of VIPs that an operator has removed from the group, although this host's
//! config file may still have them.
//!
//! Such a VIP may belong to another server by now, so no host adds it. A leader that still has the
//! VIP up keeps it: the VIP cannot have been given away yet, and during a change of VIP, clients
//! have no other one yet.
//!
//! Invariant: [`Tombstones`] reflects exactly one read of the group. It blocks this host only if
//! that read has a tombstone for each of the host's VIPs.
//!
//! After a start, a daemon that manages VIPs retries its first read of the group until the read
//! succeeds or the ACLs deny it. A host still misses a tombstone if it may not read below the
//! trigger key, if a restore has lost the tombstone, or if its daemon was already running and its
//! reads keep failing (hazard H8).

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::IpAddr;

use crate::election::candidate::GroupRead;
use crate::election::machine::Machine;
use crate::election::target::Blocker;

/// The key prefix, below the group's lock key, for tombstones. A tombstone is a key that says that
/// an operator has removed one VIP from the group.
pub const REMOVED: &str = "removed/";

/// Returns whether `read` has a tombstone for the VIP `address`.
pub fn is_removed(read: &GroupRead, address: IpAddr) -> bool {
    read.vip_keys.tombstones.contains(&address)
}

/// Returns this host's VIPs that have a tombstone, and so must not be added. Returns `None` until
/// the tombstones have been read.
pub fn removed_addresses(machine: &Machine) -> Option<&[IpAddr]> {
    let core = &machine.core;
    (!core.lacks_tombstones()).then_some(core.group.tombstones().addresses())
}

/// The VIPs that are still in this host's config file, although an operator has removed them from
/// the group. Each removal is recorded in the store as a tombstone key.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    is_read: bool,
    addresses: Vec<IpAddr>,
    /// Bars this host from leading if every VIP in its config file has been removed from the group.
    blocker: Option<Blocker>,
}

impl Tombstones {
    pub(crate) fn new(read: &GroupRead, own: &[IpAddr]) -> Self {
        let addresses = Vec::from_iter(own.iter().copied().filter(|vip| is_removed(read, *vip)));
        let blocker = (!own.is_empty() && addresses == own).then(|| {
            let all = Vec::from_iter(own.iter().map(ToString::to_string)).join(", ");
            Blocker::Refused(format!(
                "the configuration file is out of date: the group no longer uses {all}"
            ))
        });
        Self {
            is_read: true,
            addresses,
            blocker,
        }
    }

    pub(crate) const fn is_read(&self) -> bool {
        self.is_read
    }

    /// Returns those of this host's VIPs that must not be added.
    pub(crate) fn addresses(&self) -> &[IpAddr] {
        &self.addresses
    }

    /// Returns the reason why this host cannot lead if an operator has removed from the group every
    /// VIP that this host's config file lists. Otherwise returns `None`.
    pub(crate) const fn blocker(&self) -> Option<&Blocker> {
        self.blocker.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn host_cannot_lead_if_all_its_vips_are_marked_as_removed() {
        let (removed, other) = (OCCUPANT.address, IpAddr::from([192, 0, 2, 11]));
        let mut read = group_read(Vec::new());
        read.vip_keys.tombstones.insert(removed);
        let partly = Tombstones::new(&read, &[removed, other]);
        assert_eq!(
            (partly.addresses(), partly.blocker()),
            (&[removed][..], None)
        );
        assert!(Tombstones::new(&read, &[removed]).blocker().is_some());
    }
}
