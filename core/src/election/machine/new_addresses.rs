//! Pure: a host adds an address that its group has never held only after the wait of [a first leader](super::first_leader).
//!
//! A lock says nothing about an address that an edited file has brought, which may be another server's. So leaders record in
//! the store what they have held, and every host asks for the rest, also while it stands by. A group without any such record
//! has nothing new: either it has had no leader, or its leaders have kept none. The wait only ever keeps an address off.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::removed::is_removed;
use super::{Machine, MachineContext};
use crate::election::candidate::GroupRead;
use crate::election::status::Occupant;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// The folder below the trigger key that has a key for each address that a leader has held. An empty key takes that back.
/// They are among the `reports` of a read, as [the marks](super::removed::REMOVED) are.
pub const HELD: &str = "held/";

/// Returns what a read says about whether the group has held an address; `None` if it has no key for it.
pub fn was_held(read: &GroupRead, address: IpAddr) -> Option<bool> {
    records(read).find_map(|(recorded, is_held)| (recorded == address).then_some(is_held))
}

fn records(read: &GroupRead) -> impl Iterator<Item = (IpAddr, bool)> {
    read.reports.iter().filter_map(|(name, content)| {
        Some((name.strip_prefix(HELD)?.parse().ok()?, !content.is_empty()))
    })
}

/// Those of a host's addresses that its group has never held.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewAddresses {
    pub all: Vec<IpAddr>,
    /// Whether nobody has answered for any of them for long enough.
    pub are_free: bool,
    /// The last machine that has answered, until they are free.
    pub occupant: Option<Occupant>,
}

impl NewAddresses {
    /// Returns those that must not be added yet.
    pub fn awaited(&self) -> &[IpAddr] {
        if self.are_free { &[] } else { &self.all }
    }
}

/// What a driver does for that wait. The next step acts on it.
pub trait NewAddressProbes {
    /// Makes this host wait. Without this call before the first step, no address is new.
    fn wait_for_new_addresses(&mut self);

    fn new_addresses(&self) -> &NewAddresses;

    /// Returns when to ask who has one of them; `None` if there is no need, or a question is under way.
    fn next_new_address_probe(&self) -> Option<Timestamp>;

    /// Returns whether to ask now. The question takes the place of an earlier one.
    fn begin_new_address_probe(&mut self, now: Timestamp) -> bool;

    /// Takes the answer to that.
    fn end_new_address_probe(&mut self, now: Timestamp, found: Option<Occupant>);
}

#[derive(Debug, Default)]
pub(super) struct NewAddressWait {
    is_wanted: bool,
    new: NewAddresses,
    /// When the next probe is due; `None` before the first one.
    due: Option<Timestamp>,
    /// When the probe was asked for that is under way.
    asked_at: Option<Timestamp>,
    /// When the first probe ended since which nobody has answered.
    silent_since: Option<Timestamp>,
    /// When a machine has first answered, and when last.
    answered: Option<(Timestamp, Timestamp)>,
    /// Set if this host has no address that it could add.
    pub(super) blocker: Option<Blocker>,
}

impl NewAddressProbes for Machine {
    fn wait_for_new_addresses(&mut self) {
        self.core.group.new_addresses.is_wanted = true;
    }

    fn new_addresses(&self) -> &NewAddresses {
        &self.core.group.new_addresses.new
    }

    fn next_new_address_probe(&self) -> Option<Timestamp> {
        let (core, wait) = (&self.core, &self.core.group.new_addresses);
        (!wait.new.all.is_empty() && wait.asked_at.is_none() && core.silence_counts())
            .then(|| wait.due.unwrap_or(Timestamp::ZERO))
    }

    fn begin_new_address_probe(&mut self, now: Timestamp) -> bool {
        let is_due = self.next_new_address_probe().is_some_and(|due| due <= now);
        if is_due {
            self.core.look_at_new_addresses(now);
            self.core.group.new_addresses.asked_at = Some(now);
        }
        is_due
    }

    fn end_new_address_probe(&mut self, now: Timestamp, found: Option<Occupant>) {
        let core = &mut self.core;
        let needed = core.silence_after(core.group.new_addresses.answered);
        let interval = core.probe_interval();
        let wait = &mut core.group.new_addresses;
        let Some(asked_at) = wait.asked_at.take() else {
            return;
        };
        wait.due = Some(now + interval);
        if found.is_some() {
            (wait.new.occupant, wait.new.are_free, wait.silent_since) = (found, false, None);
            wait.answered.get_or_insert((now, now)).1 = now;
        } else if asked_at >= *wait.silent_since.get_or_insert(now) + needed {
            (wait.new.occupant, wait.new.are_free) = (None, true);
        }
    }
}

impl MachineContext {
    pub(super) fn record_new_addresses(&mut self, read: &GroupRead) {
        if !self.group.new_addresses.is_wanted {
            return;
        }
        let mut all = self.addresses_to_hold().to_vec();
        let has_record = records(read).next().is_some();
        all.retain(|it| has_record && was_held(read, *it) != Some(true) && !is_removed(read, *it));
        let wait = &mut self.group.new_addresses;
        if all != wait.new.all {
            *wait = NewAddressWait {
                is_wanted: true,
                ..NewAddressWait::default()
            };
            wait.new.all = all;
        }
    }

    /// Updates the wait. This comes before any decision.
    pub(super) fn look_at_new_addresses(&mut self, now: Timestamp) {
        if self.group.new_addresses.new.all.is_empty() {
            return;
        }
        let (interval, counts) = (self.probe_interval(), self.silence_counts());
        let others = self.addresses_to_hold().len() - self.group.removed.addresses.len();
        let wait = &mut self.group.new_addresses;
        // Nobody knows who would have answered in a time without questions.
        let has_paused =
            wait.asked_at.is_none() && wait.due.is_some_and(|due| now > due + interval);
        if has_paused || !counts {
            (wait.silent_since, wait.new.are_free) = (None, false);
        }
        let awaited = wait.new.awaited();
        wait.blocker = (awaited.len() == others).then(|| {
            let all = Vec::from_iter(awaited.iter().map(ToString::to_string)).join(", ");
            Blocker::Refused(match wait.new.occupant {
                Some(occupant) => format!(
                    "the group has never held {all}, and {occupant}; free the address, or correct the file"
                ),
                None => format!(
                    "the group has never held {all}, so this host first makes sure that no other machine has it, which takes some seconds"
                ),
            })
        });
    }

    /// A host without a carrier hears nobody. And while the store is silent, another group that has the address cannot fail over.
    fn silence_counts(&self) -> bool {
        let report = self.vip.as_ref().and_then(|vip| vip.report.as_ref());
        report.is_some_and(|report| report.blocker.is_none()) && !self.lacks_store()
    }
}
