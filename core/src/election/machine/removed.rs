//! Pure: the addresses that an operator has removed from the group, although this host's file may still have them.
//!
//! Such an address may be another server's by now, so no host adds it. A leader that has it up keeps it: it cannot have been
//! given away, and the clients of an address that is being changed have no other yet.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::{Machine, MachineContext};
use crate::election::candidate::GroupRead;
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
    (!core.lacks_marks()).then_some(&core.group.removed.addresses)
}

/// What the last read of the group means for this host's addresses.
#[derive(Debug, Default)]
pub(super) struct Removed {
    is_read: bool,
    pub(super) addresses: Vec<IpAddr>,
    /// Set if no address is left.
    blocker: Option<Blocker>,
}

impl MachineContext {
    pub(super) fn record_marks(&mut self, read: &GroupRead) {
        let own = self.addresses_to_hold();
        let addresses = Vec::from_iter(own.iter().copied().filter(|it| is_removed(read, *it)));
        let blocker = (!own.is_empty() && addresses == own).then(|| {
            let all = Vec::from_iter(own.iter().map(ToString::to_string)).join(", ");
            Blocker::Refused(format!(
                "the file is out of date, because the group has given up {all}"
            ))
        });
        self.group.removed = Removed {
            is_read: true,
            addresses,
            blocker,
        };
    }

    /// Returns whether the first read is still to come. A token that may only use the lock sees no marks.
    pub(super) fn lacks_marks(&self) -> bool {
        !self.group.removed.is_read && self.has_candidates() && !self.addresses_to_hold().is_empty()
    }

    /// Returns why this host cannot lead, if all its addresses are off, and removed or not known to be free.
    pub(super) fn blocker_of_marks(&self) -> Option<&Blocker> {
        let report = self.vip.report()?;
        let removed = self.group.removed.blocker.as_ref();
        // A lost carrier says more than the wait that it has interrupted.
        let new = self.group.new_addresses.blocker.as_ref();
        let new = new.map(|new| report.blocker.as_ref().unwrap_or(new));
        removed.or(new).filter(|_| !report.held)
    }

    pub(super) fn addresses_to_hold(&self) -> &[IpAddr] {
        match self.params.options.witness {
            true => &[],
            false => &self.params.options.vips,
        }
    }
}
