//! Pure: a host adds an address that its group does not serve only after the wait of [a first leader](super::first_leader).
//!
//! A lock says nothing about an address that an edited file has brought, which may be another server's. So leaders record in
//! the store what they hold, and every host asks for the rest, also while it stands by. A group without any such record
//! has nothing new: either it has had no leader, or its leaders have kept none. The wait only ever keeps an address off.
//!
//! An address that the leader's file lacks may be given away, so each tenure takes its record back. It does so once, because
//! an operator may write a record for a standby, to end its wait.

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

use super::removed::is_removed;
use super::{Machine, MachineContext};
use crate::election::candidate::GroupRead;
use crate::election::status::Occupant;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// The folder below the trigger key that has a key for each address that the group serves. An empty key takes that back.
/// They are among the `reports` of a read, as [the marks](super::removed::REMOVED) are.
pub const HELD: &str = "held/";

/// Returns what a read says about whether the group has held an address; `None` if it has no key for it.
pub fn was_held(read: &GroupRead, address: IpAddr) -> Option<bool> {
    records(read).find_map(|(recorded, is_held)| (recorded == address).then_some(is_held))
}

/// Returns whether a host that waits for new addresses would wait for this one.
pub fn is_new(read: &GroupRead, address: IpAddr) -> bool {
    records(read).next().is_some()
        && was_held(read, address) != Some(true)
        && !is_removed(read, address)
}

fn records(read: &GroupRead) -> impl Iterator<Item = (IpAddr, bool)> {
    read.reports.iter().filter_map(|(name, content)| {
        Some((name.strip_prefix(HELD)?.parse().ok()?, !content.is_empty()))
    })
}

/// Those of a host's addresses that are new to its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewAddresses {
    pub all: Vec<IpAddr>,
    /// Whether nobody has answered for any of them for long enough.
    pub are_free: bool,
    /// The last machine that has answered, until they are free.
    pub occupant: Option<Occupant>,
    /// For how long nobody must have answered.
    pub needed_silence: Duration,
    /// When the first probe ended since which nobody has answered.
    pub silent_since: Option<Timestamp>,
    /// The addresses whose records this host has yet to take back, because it leads without them.
    pub unserved: Vec<IpAddr>,
}

impl NewAddresses {
    /// Returns those that must not be added yet.
    pub fn awaited(&self) -> &[IpAddr] {
        if self.are_free { &[] } else { &self.all }
    }
}

#[derive(Debug, Default)]
pub(super) struct NewAddressWait {
    is_wanted: bool,
    new: NewAddresses,
    /// When the next probe is due; `None` before the first one.
    due: Option<Timestamp>,
    /// When the probe was asked for that is under way.
    asked_at: Option<Timestamp>,
    /// When a machine has first answered, and when last.
    answered: Option<(Timestamp, Timestamp)>,
    /// The addresses that have a record, and that this host's file lacks; `None` before the first read.
    recorded_for_others: Option<Vec<IpAddr>>,
    /// Whether this tenure has chosen the records that it takes back.
    has_chosen: bool,
    /// Set if this host has no address that it could add.
    pub(super) blocker: Option<Blocker>,
}

impl Machine {
    /// Enables the wait for new VIPs. Call this before the first step; otherwise no VIP counts as
    /// new.
    pub fn wait_for_new_addresses(&mut self) {
        self.core.group.new_addresses.is_wanted = true;
    }

    /// Returns the VIPs that are new to the group, and the state of their wait.
    pub fn new_addresses(&self) -> &NewAddresses {
        &self.core.group.new_addresses.new
    }

    /// Returns when to probe the new VIPs, or `None` if no probe is needed or one is in flight.
    pub fn next_new_address_probe(&self) -> Option<Timestamp> {
        let (core, wait) = (&self.core, &self.core.group.new_addresses);
        (!wait.new.all.is_empty() && wait.asked_at.is_none() && core.silence_counts())
            .then(|| wait.due.unwrap_or(Timestamp::ZERO))
    }

    /// Starts a probe of the new VIPs if one is due, and returns whether the caller must send it.
    pub fn begin_new_address_probe(&mut self, now: Timestamp) -> bool {
        let is_due = self.next_new_address_probe().is_some_and(|due| due <= now);
        if is_due {
            self.core.look_at_new_addresses(now);
            self.core.group.new_addresses.asked_at = Some(now);
        }
        is_due
    }

    /// Records the result of the probe in flight. The next step acts on the result.
    pub fn end_new_address_probe(&mut self, now: Timestamp, found: Option<Occupant>) {
        let core = &mut self.core;
        let Some(asked_at) = core.group.new_addresses.asked_at.take() else {
            return;
        };
        if found.is_some() {
            let answered = &mut core.group.new_addresses.answered;
            answered.get_or_insert((now, now)).1 = now;
        }
        let needed = core.silence_after(core.group.new_addresses.answered);
        core.group.new_addresses.due = Some(now + core.probe_interval());
        let new = &mut core.group.new_addresses.new;
        new.needed_silence = needed;
        if found.is_some() {
            (new.occupant, new.are_free, new.silent_since) = (found, false, None);
        } else if asked_at >= *new.silent_since.get_or_insert(now) + needed {
            (new.occupant, new.are_free) = (None, true);
        }
    }
}

impl MachineContext {
    pub(super) fn record_new_addresses(&mut self, read: &GroupRead) {
        let own = self.addresses_to_hold();
        if !self.group.new_addresses.is_wanted || own.is_empty() {
            return;
        }
        let all = Vec::from_iter(own.iter().copied().filter(|it| is_new(read, *it)));
        let others = records(read).filter(|(it, is_held)| *is_held && !own.contains(it));
        let others = Vec::from_iter(others.map(|(address, _)| address));
        let wait = &mut self.group.new_addresses;
        wait.new.unserved.retain(|it| others.contains(it));
        wait.recorded_for_others = Some(others);
        if all != wait.new.all {
            // What is known of a machine stays, or a change of another address would shorten the wait for it.
            let occupant = wait.new.occupant.filter(|it| all.contains(&it.address));
            wait.answered = wait.answered.filter(|_| occupant.is_some());
            (wait.due, wait.asked_at, wait.blocker) = (None, None, None);
            wait.new = NewAddresses {
                all,
                occupant,
                are_free: false,
                silent_since: None,
                ..core::mem::take(&mut wait.new)
            };
        }
    }

    /// A leader that cannot add its own addresses takes nothing back, so that the next one need not wait.
    fn choose_unserved(&mut self) {
        let report = self.vip.as_ref().and_then(|vip| vip.report.as_ref());
        let wait = &mut self.group.new_addresses;
        if !report.is_some_and(|report| report.held) {
            wait.has_chosen = false;
            wait.new.unserved.clear();
        } else if let (false, Some(others)) = (wait.has_chosen, &wait.recorded_for_others) {
            wait.has_chosen = true;
            wait.new.unserved.clone_from(others);
        }
    }

    /// Updates the wait. This comes before any decision.
    pub(super) fn look_at_new_addresses(&mut self, now: Timestamp) {
        self.choose_unserved();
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
            (wait.new.silent_since, wait.new.are_free) = (None, false);
        }
        let awaited = wait.new.awaited();
        wait.blocker = (awaited.len() == others).then(|| {
            let all = Vec::from_iter(awaited.iter().map(ToString::to_string)).join(", ");
            Blocker::Refused(match wait.new.occupant {
                Some(occupant) => format!(
                    "{all} is new to the group, and {occupant}; free the address, or correct the file"
                ),
                None => format!(
                    "{all} is new to the group, so this host first makes sure that no other machine has it, which takes some seconds"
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
