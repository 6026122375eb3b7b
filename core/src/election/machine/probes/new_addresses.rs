//! Pure: holds back a newly configured VIP until probes show that no other machine uses it.
//!
//! Holding the lock does not prove that a VIP just added to the config file is free; it may belong
//! to another server. So leaders write a *VIP record* to the store for each VIP that they serve,
//! and every host, even a standby, probes those of its VIPs that the group does not serve. The wait
//! only ever keeps a VIP off.
//!
//! A VIP that is missing from the leader's config file may be given to another server, so the
//! leader clears that VIP's record. It does so only once per tenure, because an operator may write
//! a record to end a standby's wait.
//!
//! Invariant: the wait for a new VIP ends only after an unanswered probe, or when a record or the
//! leader shows that the group serves the VIP.
//!
//! Unless the hosts share one file, a host can overlook that a VIP is new: if its token may not
//! read below the trigger key, if the group has had no new leader since an upgrade from a version
//! without VIP records, or if the leader has too many VIPs to list them in its entry. Only the ping
//! before a takeover can then find another machine that has the address.
//!
//! Writes of VIP records use no compare-and-swap, so a delayed write can clear the record of a VIP
//! that was removed and soon added back. That costs at most a delay: a leader that has the VIP
//! writes the record again, and otherwise the hosts probe the VIP as a new one.
//!
//! To replace a group's VIP with another server's address without the wait, an operator changes the
//! file on the witness and the standby only, removes the address from the old server, and runs
//! `failover --force GROUP` on the standby. The leader's file must be changed and reloaded
//! immediately afterwards, because no machine has the address until then.
//!
//! # VIPs that are added without a probe (hazard H8)
//!
//! - The group has no VIP record at all, so no VIP looks new. That affects a host with
//!   `machine-file`, and any host that has seen no leader.
//! - The VIP has no record, and the leader has published a configuration with this VIP, or with no
//!   VIP at all. A host without `machine-file` then skips the probe.
//! - The VIP was given to another server but is still recorded, because no leader has run without
//!   it. `retire --ip` covers this case.
//! - The VIP is recorded only because an operator has ended the wait for it, or because the last
//!   holder's write arrived late, and no leader has started since.
//! - The record was cleared, but this host's reads of the group have failed since.
//!
//! A host without `machine-file` probes only once, so it also misses a server that is rebooting.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

use super::failover_times::FailoverTimes;
use crate::election::candidate::GroupRead;
use crate::election::machine::Action;
use crate::election::machine::store_state::removed::is_removed;
use crate::election::status::Occupant;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// The prefix of the keys that record which VIPs the group serves. Each VIP has the key `held/<IP>`
/// below the lock's key. Its value is non-empty if the group serves the VIP, and empty if it does
/// not.
pub const HELD: &str = "held/";

/// Returns whether the VIP record in `read` shows that the group serves `address`. Returns `None`
/// if the VIP has no record.
pub fn was_held(read: &GroupRead, address: IpAddr) -> Option<bool> {
    read.vip_keys.records.get(&address).copied()
}

/// Returns whether `address` is new to the group. A VIP is new unless the store shows that the
/// group uses it, or that an operator has removed it. Always returns `false` if the store has no
/// VIP records at all.
pub fn is_new(read: &GroupRead, address: IpAddr) -> bool {
    has_records(read) && was_held(read, address) != Some(true) && !is_removed(read, address)
}

/// Returns whether the group has any key below [`HELD`].
pub fn has_records(read: &GroupRead) -> bool {
    !read.vip_keys.records.is_empty()
}

/// How a host verifies that a newly configured VIP is unused before adding it. Once a machine has
/// answered for the VIP, one unanswered probe is never enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewAddressCheck {
    /// One unanswered probe is enough. A VIP that the current leader is configured with needs no
    /// probe, unless the store records it as not served.
    SingleProbe,
    /// Probes must go unanswered for longer than a failover takes. They are skipped for a VIP that
    /// the store lists as in use by the group, but not for one that is merely in the leader's
    /// configuration. Selected by the option `machine-file`.
    FullWait,
}

/// A reply to the probe of a new VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeReply {
    pub occupant: Occupant,
    pub source: ReplySource,
}

/// Which machine has replied to a probe, judged by the MAC addresses that the group's hosts have
/// reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplySource {
    /// The current leader, or the last one if there is none.
    Leader,
    OtherHost,
    Unknown,
}

/// The VIPs in this host's config file that its group does not use yet, and the progress of probing
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewAddresses {
    pub all: Vec<IpAddr>,
    /// The new VIPs that must not be added yet.
    pub awaited: Vec<IpAddr>,
    /// The last machine that replied to a probe. Cleared once all new VIPs are free.
    pub occupant: Option<Occupant>,
    /// For how long the probes must stay unanswered.
    pub needed_silence: Duration,
    /// When the first of the current run of unanswered probes ended.
    pub silent_since: Option<Timestamp>,
    /// The VIPs that this leader's config file lacks, but that the store still lists as in use. The
    /// leader has yet to clear those records.
    pub unserved: Vec<IpAddr>,
    /// The new VIPs that another machine uses, and that the store has yet to record as not served.
    /// Without that record, a host that starts later would see that the leader is configured with
    /// such a VIP, and would assume that it is safe to add.
    pub contested: Vec<IpAddr>,
}

#[derive(Debug, Default)]
pub(crate) struct NewAddressWait {
    /// How newly configured VIPs are checked, or `None` if they are not checked.
    check: Option<NewAddressCheck>,
    new: NewAddresses,
    /// This host's configured VIPs, except those that an operator has removed from the group.
    usable: Vec<IpAddr>,
    /// When the next probe is due; `None` before the first one.
    due: Option<Timestamp>,
    /// When the probe in flight was requested.
    probed_at: Option<Timestamp>,
    /// The new VIPs for which a machine has replied. Cleared once probes have gone unanswered for
    /// long enough.
    taken: Vec<IpAddr>,
    /// The times of the first and the last reply that lengthen the wait.
    answered: Option<(Timestamp, Timestamp)>,
    /// The VIP records in the store, each with whether the group serves that VIP. `None` before the
    /// first read.
    records: Option<BTreeMap<IpAddr, bool>>,
    /// The VIPs that the last leader, other than this host, was configured with. In `SingleProbe`
    /// mode, a VIP without a record in the store is new if this list lacks it.
    ///
    /// An empty list means "unknown", and makes no VIP new. The list is empty if the leader
    /// published no VIPs, or if the store had no records at the first read.
    leader_vips: Option<Arc<[IpAddr]>>,
    /// The VIPs that the store records as served, but that this host's config file lacks. `None`
    /// before the first read.
    recorded_for_others: Option<Vec<IpAddr>>,
    /// Whether this leader has already determined which VIPs to mark as no longer served. It does
    /// so only once per tenure.
    has_chosen: bool,
    /// Set if this host has no VIP that it could add.
    blocker: Option<Blocker>,
}

impl NewAddressWait {
    pub(crate) fn new(check: Option<NewAddressCheck>) -> Self {
        Self {
            check,
            ..Self::default()
        }
    }

    pub(crate) const fn addresses(&self) -> &NewAddresses {
        &self.new
    }

    /// Returns why this host cannot lead, if it has no VIP that it could add.
    pub(crate) const fn blocker(&self) -> Option<&Blocker> {
        self.blocker.as_ref()
    }

    /// Returns the probe that is due, and records that it is in flight.
    pub(crate) fn begin_probe(&mut self, now: Timestamp) -> Action {
        self.probed_at = Some(now);
        let is_urgent = self.is_single_probe() && self.new.awaited.len() > self.taken.len();
        Action::ProbeNewAddresses {
            addresses: self.new.all.clone(),
            is_urgent,
        }
    }

    /// Returns when to probe the new VIPs, or `None` if no probe is needed or one is in flight.
    pub(crate) fn next_probe(&self) -> Option<Timestamp> {
        (!self.new.all.is_empty() && self.probed_at.is_none())
            .then(|| self.due.unwrap_or(Timestamp::ZERO))
    }

    /// Updates the VIP records from a read of the group. `own` are this host's VIPs.
    pub(crate) fn record_read(&mut self, read: &GroupRead, own: &[IpAddr]) {
        if self.check.is_none() || own.is_empty() {
            return;
        }
        let mut others = read.vip_keys.records.clone();
        for address in own {
            others.remove(address);
        }
        others.retain(|_, is_held| *is_held);
        self.new
            .unserved
            .retain(|address| others.contains_key(address));
        self.recorded_for_others = Some(others.into_keys().collect());
        // A new group may record its VIPs in several writes, and the first one would make its other
        // VIPs look newly added. Prevent that by setting `leader_vips` to the empty list. In
        // `SingleProbe` mode, a missing record alone then does not make a VIP new.
        if self.records.is_none() && !has_records(read) {
            self.leader_vips.get_or_insert_default();
        }
        self.records = Some(read.vip_keys.records.clone());
        self.usable = own
            .iter()
            .copied()
            .filter(|vip| !is_removed(read, *vip))
            .collect();
        self.find_new_addresses();
    }

    /// Remembers which VIPs the current leader is configured with, according to its candidate
    /// entry. Call this only if the leader is another host.
    pub(crate) fn record_served_addresses(&mut self, vips: Arc<[IpAddr]>) {
        let known = &mut self.leader_vips;
        if known.as_ref() != Some(&vips) {
            *known = Some(vips);
            self.find_new_addresses();
        }
    }

    /// Updates which newly configured VIPs must not be added yet. If that is all of its VIPs, this
    /// host cannot lead. Call this at the start of each step of the state machine.
    pub(crate) fn update(
        &mut self,
        now: Timestamp,
        times: FailoverTimes,
        is_held: bool,
        can_trust_silence: bool,
    ) {
        self.choose_unserved(is_held);
        if self.new.all.is_empty() {
            return;
        }

        // A long gap between two probes restarts the wait, because a machine may have had the VIP
        // meanwhile.
        let has_paused = self.probed_at.is_none()
            && self
                .due
                .is_some_and(|due| now > due + times.probe_interval());
        if has_paused || !can_trust_silence {
            self.new.silent_since = None;
            self.new.awaited.clone_from(&self.new.all);
        }
        let awaited = &self.new.awaited;
        self.blocker = (awaited.len() == self.usable.len()).then(|| {
            let all = Vec::from_iter(awaited.iter().map(ToString::to_string)).join(", ");
            Blocker::Refused(match self.new.occupant {
                Some(occupant) => format!(
                    "{all} is new to the group, but {occupant}; remove the VIP from that machine, \
                     or correct the configuration"
                ),
                None => {
                    format!("{all} is new to the group; checking that no other machine uses it")
                }
            })
        });
    }

    /// Records the replies to the probe in flight.
    pub(crate) fn probed(&mut self, now: Timestamp, times: FailoverTimes, replies: &[ProbeReply]) {
        let Some(probed_at) = self.probed_at.take() else {
            return;
        };
        let mut is_silent = true;
        for reply in replies {
            let address = reply.occupant.address;
            if !self.new.all.contains(&address) || self.is_from_leader(reply) {
                continue;
            }
            if core::mem::take(&mut is_silent) {
                self.new.occupant = Some(reply.occupant);
            }
            if !self.taken.contains(&address) {
                self.taken.push(address);
            }
            // After a reply, probes must go unanswered for longer before the VIP counts as free.
            // `SingleProbe` mode makes an exception for replies from the group's own hosts, which
            // usually just mean that the VIP is being moved over from another group.
            if reply.source == ReplySource::Unknown || !self.is_single_probe() {
                self.answered.get_or_insert((now, now)).1 = now;
            }
        }
        let (answered, is_single_probe) = (self.answered, self.is_single_probe());
        let (needed, interval) = (times.silence_after(answered), times.probe_interval());
        self.due = Some(now + interval);
        let new = &mut self.new;
        new.needed_silence = needed;
        new.silent_since = is_silent.then(|| new.silent_since.unwrap_or(now));
        if new
            .silent_since
            .is_some_and(|since| probed_at >= since + needed)
        {
            (new.occupant, new.awaited) = (None, Vec::new());
            self.taken.clear();
        } else if is_single_probe {
            new.awaited.clone_from(&self.taken);
        } else if !is_silent {
            new.awaited.clone_from(&new.all);
        }
        self.update_contested();
    }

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

    /// Returns whether a probe reply comes from the group's own leader, and so shows no conflict.
    /// The leader may have added the VIP without recording it in the store yet.
    ///
    /// If this is the leader's only VIP, the sender is not checked: the leader could not lead
    /// without having found that VIP unused.
    fn is_from_leader(&self, reply: &ProbeReply) -> bool {
        let named = self.leader_vips.as_deref().unwrap_or_default();
        named.contains(&reply.occupant.address)
            && (reply.source == ReplySource::Leader || named.len() == 1)
    }

    /// Replaces the list of new VIPs.
    fn set_new(&mut self, all: Vec<IpAddr>) {
        // Keep the replies for VIPs that are still new. Otherwise a change to another VIP would
        // shorten their wait.
        let (before, after) = (
            BTreeSet::from_iter(&self.new.all),
            BTreeSet::from_iter(&all),
        );
        self.taken.retain(|address| after.contains(address));
        self.answered = self.answered.filter(|_| !self.taken.is_empty());
        let is_restarted = !self.is_single_probe() || !after.is_subset(&before);
        let new = &mut self.new;
        new.occupant
            .take_if(|found| !after.contains(&found.address));
        new.awaited.retain(|address| after.contains(address));
        if is_restarted {
            (new.awaited, new.silent_since) = (all.clone(), None);
            (self.due, self.probed_at) = (None, None);
        }
        (new.all, self.blocker) = (all, None);
    }

    fn update_contested(&mut self) {
        let records = self.records.as_ref().filter(|_| self.is_single_probe());
        let lacks_record = |address: &IpAddr| records.is_some_and(|all| !all.contains_key(address));
        self.new.contested = self.taken.iter().copied().filter(lacks_record).collect();
    }

    fn find_new_addresses(&mut self) {
        let Some(records) = &self.records else {
            return;
        };
        let is_new = |address: &IpAddr| self.is_new(records, *address);
        let all = Vec::from_iter(self.usable.iter().copied().filter(is_new));
        if all != self.new.all {
            self.set_new(all);
        }
        self.update_contested();
    }

    /// Finds the VIPs that the store lists as in use, but that this leader's config file lacks, so
    /// that their records can be cleared. Does so once each time that this host becomes leader.
    ///
    /// Nothing is cleared until this host has added its own VIPs (`is_held`). If it cannot add
    /// them, another host will lead, and may still use the recorded VIPs. Without the records, that
    /// host would have to probe them as new ones.
    fn choose_unserved(&mut self, is_held: bool) {
        if !is_held {
            self.has_chosen = false;
            self.new.unserved.clear();
        } else if let (false, Some(others)) = (self.has_chosen, &self.recorded_for_others) {
            self.has_chosen = true;
            self.new.unserved.clone_from(others);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn new_vip_is_held_back_until_probes_stay_unanswered() {
        let mut read = group_read(Vec::new());
        read.vip_keys.records.insert([192, 0, 2, 11].into(), true);
        let mut wait = NewAddressWait::new(Some(NewAddressCheck::FullWait));
        wait.record_read(&read, &[OCCUPANT.address]);
        for (millis, is_blocked) in [(0, true), (12_000, true), (24_000, false)] {
            wait.begin_probe(at(millis));
            wait.probed(at(millis), failover_times(), &[]);
            wait.update(at(millis), failover_times(), false, true);
            assert_eq!(wait.blocker().is_some(), is_blocked, "{millis}");
        }
        wait.update(at(24_000), failover_times(), false, false);
        assert_eq!(wait.addresses().awaited, [OCCUPANT.address]);
    }
}
