//! Pure: the addresses that an operator has removed from the group, although this host's file may still have them.
//!
//! Such an address may be another server's by now, so no host adds it. A leader that has it up keeps it: it cannot have been
//! given away, and the clients of an address that is being changed have no other yet.
//!
//! Invariant: [`Tombstones`] reflects exactly one read of the group. It blocks this host only if
//! that read has a tombstone for each of its VIPs.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::IpAddr;

use crate::election::candidate::GroupRead;
use crate::election::machine::Machine;
use crate::election::target::Blocker;

/// The folder below the trigger key that has a key for each removed address. [`GroupRead`] can get no field for them, so they
/// are among its `reports`, under the names of their keys. No host's name has a slash.
pub const REMOVED: &str = "removed/";

/// Returns whether a read shows an address as removed.
pub fn is_removed(read: &GroupRead, address: IpAddr) -> bool {
    let names = read.reports.iter().map(|(name, _)| name);
    let mut marks = names.filter_map(|name| name.strip_prefix(REMOVED));
    marks.any(|mark| mark.parse() == Ok(address))
}

/// Returns those of a machine's addresses that must not be added; `None` until it has read that.
pub fn removed_addresses(machine: &Machine) -> Option<&[IpAddr]> {
    let core = &machine.core;
    (!core.lacks_marks()).then_some(core.group.tombstones().addresses())
}

/// What the last read of the group means for this host's addresses.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    is_read: bool,
    addresses: Vec<IpAddr>,
    /// Set if no address is left.
    blocker: Option<Blocker>,
}

impl Tombstones {
    pub(crate) fn new(read: &GroupRead, own: &[IpAddr]) -> Self {
        let addresses = Vec::from_iter(own.iter().copied().filter(|vip| is_removed(read, *vip)));
        let blocker = (!own.is_empty() && addresses == own).then(|| {
            let all = Vec::from_iter(own.iter().map(ToString::to_string)).join(", ");
            Blocker::Refused(format!(
                "the file is out of date, because the group has given up {all}"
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

    /// Returns why this host cannot lead, if all its VIPs are removed.
    pub(crate) const fn blocker(&self) -> Option<&Blocker> {
        self.blocker.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn host_is_blocked_only_if_all_its_vips_are_removed() {
        let (removed, other) = (OCCUPANT.address, IpAddr::from([192, 0, 2, 11]));
        let mut read = group_read(Vec::new());
        read.reports
            .push((format!("{REMOVED}{removed}"), [].into()));
        let partly = Tombstones::new(&read, &[removed, other]);
        assert_eq!(
            (partly.addresses(), partly.blocker()),
            (&[removed][..], None)
        );
        assert!(Tombstones::new(&read, &[removed]).blocker().is_some());
    }
}
