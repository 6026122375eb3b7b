//! Pure: holds back a newly configured VIP until probes show that no other machine uses it.
//!
//! Holding the lock does not prove that a VIP just added to the config file is free; it may belong
//! to another server. So leaders record in the store which VIPs they serve, and every host probes
//! its other VIPs, also as a standby. The wait only ever keeps a VIP off.
//!
//! A VIP that the leader's file lacks may be given away, so each tenure clears its record. It does
//! so only once, because an operator may write a record to end the wait of a standby.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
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

/// Returns whether the records alone show a VIP as new. In a group without any record, none is.
pub fn is_new(read: &GroupRead, address: IpAddr) -> bool {
    has_records(read) && was_held(read, address) != Some(true) && !is_removed(read, address)
}

/// Returns whether the group has any key below [`HELD`].
pub fn has_records(read: &GroupRead) -> bool {
    records(read).next().is_some()
}

fn records(read: &GroupRead) -> impl Iterator<Item = (IpAddr, bool)> {
    read.reports.iter().filter_map(|(name, content)| {
        Some((name.strip_prefix(HELD)?.parse().ok()?, !content.is_empty()))
    })
}

/// What a host needs before it adds a new VIP for which no machine has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewAddressCheck {
    /// One unanswered probe. A VIP without a record is not new if the leader's entry names it.
    SingleProbe,
    /// The wait of [a first leader](super::first_leader), for files with `machine-file`. Only the
    /// records say which VIPs are new.
    FullWait,
}

/// A reply to the probe of a new VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeReply {
    pub occupant: Occupant,
    pub source: ReplySource,
}

/// Who has replied, by the MAC addresses that the hosts of the group have reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplySource {
    /// The current leader, or the last one if there is none.
    Leader,
    OtherHost,
    Unknown,
}

/// This host's VIPs that are new to its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewAddresses {
    pub all: Vec<IpAddr>,
    /// The new VIPs that must not be added yet.
    pub awaited: Vec<IpAddr>,
    /// The last machine that has answered, until all new VIPs are free.
    pub occupant: Option<Occupant>,
    /// For how long the probes must stay unanswered.
    pub needed_silence: Duration,
    /// When the first of the current run of unanswered probes ended.
    pub silent_since: Option<Timestamp>,
    /// The VIPs whose records this host has yet to clear, because it leads without them.
    pub unserved: Vec<IpAddr>,
    /// The VIPs that another machine uses and that have no record yet. They need an empty one, or
    /// a host that starts later would trust the entry of a leader that is still waiting for them.
    pub contested: Vec<IpAddr>,
}

#[derive(Debug, Default)]
pub(super) struct NewAddressWait {
    /// `None` if no VIP counts as new.
    check: Option<NewAddressCheck>,
    new: NewAddresses,
    /// When the next probe is due; `None` before the first one.
    due: Option<Timestamp>,
    /// When the probe in flight was requested.
    asked_at: Option<Timestamp>,
    /// The new VIPs for which a machine has answered, until the silence has lasted long enough.
    taken: Vec<IpAddr>,
    /// The first and the last reply that lengthen the wait.
    answered: Option<(Timestamp, Timestamp)>,
    /// Whether each VIP with a record is held; `None` before the first read.
    records: Option<BTreeMap<IpAddr, bool>>,
    /// The VIPs in the entry of the last other host that was seen leading. An empty list vouches
    /// for every VIP: that entry named none, or the group had no record at the first read.
    leader_vips: Option<Arc<[IpAddr]>>,
    /// The held VIPs that this host's file lacks; `None` before the first read.
    recorded_for_others: Option<Vec<IpAddr>>,
    /// Whether this tenure has chosen the records that it clears.
    has_chosen: bool,
    /// Set if this host has no VIP that it could add.
    pub(super) blocker: Option<Blocker>,
}

impl NewAddressWait {
    fn is_single_probe(&self) -> bool {
        self.check == Some(NewAddressCheck::SingleProbe)
    }

    fn is_new(&self, records: &BTreeMap<IpAddr, bool>, address: IpAddr) -> bool {
        match (records.get(&address), &self.leader_vips) {
            (Some(is_held), _) => !is_held,
            (None, Some(named)) if self.is_single_probe() => {
                self.taken.contains(&address) || !named.is_empty() && !named.contains(&address)
            }
            (None, _) => !records.is_empty(),
        }
    }

    /// Returns whether a reply comes from a leader that has just added the VIP, and has not
    /// written its record yet. A host cannot lead while it waits for its only VIP.
    fn is_from_leader(&self, reply: &ProbeReply) -> bool {
        let named = self.leader_vips.as_deref().unwrap_or_default();
        named.contains(&reply.occupant.address)
            && (reply.source == ReplySource::Leader || named.len() == 1)
    }

    /// Replaces the list of new VIPs.
    fn set_new(&mut self, all: Vec<IpAddr>) {
        // Replies are remembered, or a change of another VIP would shorten the wait for this one.
        self.taken.retain(|address| all.contains(address));
        self.answered = self.answered.filter(|_| !self.taken.is_empty());
        let is_restarted =
            !self.is_single_probe() || all.iter().any(|address| !self.new.all.contains(address));
        let new = &mut self.new;
        new.occupant.take_if(|found| !all.contains(&found.address));
        new.awaited.retain(|address| all.contains(address));
        if is_restarted {
            (new.awaited, new.silent_since) = (all.clone(), None);
            (self.due, self.asked_at) = (None, None);
        }
        (new.all, self.blocker) = (all, None);
    }

    fn update_contested(&mut self) {
        let records = self.records.as_ref().filter(|_| self.is_single_probe());
        let lacks_record = |address: &IpAddr| records.is_some_and(|all| !all.contains_key(address));
        self.new.contested = self.taken.iter().copied().filter(lacks_record).collect();
    }
}

impl Machine {
    /// Enables the wait for new VIPs. Call this before the first step; otherwise no VIP counts as
    /// new.
    pub fn wait_for_new_addresses(&mut self, check: NewAddressCheck) {
        self.core.new_addresses.check = Some(check);
    }

    /// Returns the VIPs that are new to the group, and the state of their wait.
    pub fn new_addresses(&self) -> &NewAddresses {
        &self.core.new_addresses.new
    }

    /// Returns when to probe the new VIPs, or `None` if no probe is needed or one is in flight.
    pub fn next_new_address_probe(&self) -> Option<Timestamp> {
        let (core, wait) = (&self.core, &self.core.new_addresses);
        (!wait.new.all.is_empty() && wait.asked_at.is_none() && core.silence_counts())
            .then(|| wait.due.unwrap_or(Timestamp::ZERO))
    }

    /// Returns whether the next probe alone can free a VIP, so that clients may be waiting for it.
    pub fn is_new_address_probe_urgent(&self) -> bool {
        let wait = &self.core.new_addresses;
        wait.is_single_probe() && wait.new.awaited.len() > wait.taken.len()
    }

    /// Starts a probe of the new VIPs if one is due, and returns whether the caller must send it.
    pub fn begin_new_address_probe(&mut self, now: Timestamp) -> bool {
        let is_due = self.next_new_address_probe().is_some_and(|due| due <= now);
        if is_due {
            self.core.look_at_new_addresses(now);
            self.core.new_addresses.asked_at = Some(now);
        }
        is_due
    }

    /// Records the replies to the probe in flight. The next step acts on them.
    pub fn end_new_address_probe(&mut self, now: Timestamp, replies: &[ProbeReply]) {
        let core = &mut self.core;
        let wait = &mut core.new_addresses;
        let Some(asked_at) = wait.asked_at.take() else {
            return;
        };
        let mut is_silent = true;
        for reply in replies {
            let address = reply.occupant.address;
            if !wait.new.all.contains(&address) || wait.is_from_leader(reply) {
                continue;
            }
            if core::mem::take(&mut is_silent) {
                wait.new.occupant = Some(reply.occupant);
            }
            if !wait.taken.contains(&address) {
                wait.taken.push(address);
            }
            // A host of the group usually answers because the VIP is moving from another group.
            if reply.source == ReplySource::Unknown || !wait.is_single_probe() {
                wait.answered.get_or_insert((now, now)).1 = now;
            }
        }
        let (answered, is_single_probe) = (wait.answered, wait.is_single_probe());
        let (needed, interval) = (
            core.failover_times().silence_after(answered),
            core.failover_times().probe_interval(),
        );
        let wait = &mut core.new_addresses;
        wait.due = Some(now + interval);
        let new = &mut wait.new;
        new.needed_silence = needed;
        new.silent_since = is_silent.then(|| new.silent_since.unwrap_or(now));
        if new
            .silent_since
            .is_some_and(|since| asked_at >= since + needed)
        {
            (new.occupant, new.awaited) = (None, Vec::new());
            wait.taken.clear();
        } else if is_single_probe {
            new.awaited.clone_from(&wait.taken);
        } else if !is_silent {
            new.awaited.clone_from(&new.all);
        }
        wait.update_contested();
    }
}

impl MachineContext {
    /// Takes the records from a read of the group. The tombstones must have been taken before.
    pub(super) fn record_new_addresses(&mut self, read: &GroupRead) {
        let own = self.params.addresses_to_hold();
        if self.new_addresses.check.is_none() || own.is_empty() {
            return;
        }
        let others = records(read).filter(|(address, is_held)| *is_held && !own.contains(address));
        let others = Vec::from_iter(others.map(|(address, _)| address));
        let wait = &mut self.new_addresses;
        wait.new.unserved.retain(|address| others.contains(address));
        wait.recorded_for_others = Some(others);
        // The first records are written one by one, and must not make the other VIPs look new.
        if wait.records.is_none() && !has_records(read) {
            wait.leader_vips.get_or_insert_default();
        }
        wait.records = Some(records(read).collect());
        self.find_new_addresses();
    }

    /// Takes the VIPs that the entry of another host names, while that host has the lock.
    pub(super) fn record_served_addresses(&mut self, vips: Arc<[IpAddr]>) {
        let known = &mut self.new_addresses.leader_vips;
        if known.as_ref() != Some(&vips) {
            *known = Some(vips);
            self.find_new_addresses();
        }
    }

    fn find_new_addresses(&mut self) {
        let (wait, removed) = (&self.new_addresses, &self.group.tombstones().addresses());
        let Some(records) = &wait.records else {
            return;
        };
        let is_new =
            |address: &IpAddr| wait.is_new(records, *address) && !removed.contains(address);
        let all = Vec::from_iter(
            self.params
                .addresses_to_hold()
                .iter()
                .copied()
                .filter(is_new),
        );
        let wait = &mut self.new_addresses;
        if all != wait.new.all {
            wait.set_new(all);
        }
        wait.update_contested();
    }

    /// A leader that cannot add its own addresses takes nothing back, so that the next one need not wait.
    fn choose_unserved(&mut self) {
        let report = self.vip.report();
        let wait = &mut self.new_addresses;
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
        if self.new_addresses.new.all.is_empty() {
            return;
        }
        let (interval, counts) = (
            self.failover_times().probe_interval(),
            self.silence_counts(),
        );
        let others =
            self.params.addresses_to_hold().len() - self.group.tombstones().addresses().len();
        let wait = &mut self.new_addresses;
        // Nobody knows who would have answered in a time without questions.
        let has_paused =
            wait.asked_at.is_none() && wait.due.is_some_and(|due| now > due + interval);
        if has_paused || !counts {
            wait.new.silent_since = None;
            wait.new.awaited.clone_from(&wait.new.all);
        }
        let awaited = &wait.new.awaited;
        wait.blocker = (awaited.len() == others).then(|| {
            let all = Vec::from_iter(awaited.iter().map(ToString::to_string)).join(", ");
            Blocker::Refused(match wait.new.occupant {
                Some(occupant) => format!(
                    "{all} is new to the group, and {occupant}; free the address, or correct the file"
                ),
                None => format!(
                    "{all} is new to the group, so this host first makes sure that no other machine has it"
                ),
            })
        });
    }

    /// A host without a carrier hears nobody. And while the store is silent, another group that has the address cannot fail over.
    fn silence_counts(&self) -> bool {
        let report = self.vip.report();
        report.is_some_and(|report| report.blocker.is_none()) && !self.problems.lacks_store()
    }
}
