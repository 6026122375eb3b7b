//! Pure: tracks the other machines on a group's network, and decides which of the group's VIPs must
//! not be added.
//!
//! A VIP is withheld if another machine has it; [`duplicates`](super::duplicates) has the argument.
//! A VIP is also withheld if it has been removed from the group, or if it is new and not yet known
//! to be free.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::aggregate;
use super::duplicates::{Duplicates, Reply, holders};
use super::holder_probe::MAX_ADDRESSES;
use crate::election::candidate::GroupRead;
use crate::election::machine::new_addresses::NewAddresses;
use crate::election::status::Occupant;
use crate::election::target::{DesiredVipState, VipReport, VipTarget};

/// Decides which of a group's VIPs are withheld. The election consults this before a takeover, and
/// the VIP task consults it while this host leads.
#[derive(Debug, Default)]
pub struct OtherMachines {
    addresses: Vec<IpAddr>,
    may_withhold: bool,
    /// The VIPs that have a tombstone, because they were removed from the group. `lacks_tombstones` is
    /// true while a group with several VIPs has not read its tombstones yet.
    removed: Vec<IpAddr>,
    lacks_tombstones: bool,
    new_addresses: NewAddresses,
    /// The VIPs that are up on this host.
    up: Vec<IpAddr>,
    duplicates: Duplicates,
    /// The other hosts' own IP addresses on the VIP's network, from their reports. A host whose
    /// interface is in a VRF answers there for no other address.
    host_addresses: BTreeSet<IpAddr>,
    /// How many batches of VIPs have had their first probe in this tenure, or needed none.
    passed: usize,
    /// The VIPs whose first probe is in flight.
    new: Vec<IpAddr>,
}

/// The parameters of the holder probe, which checks before a takeover whether another machine still
/// has a VIP.
#[derive(Debug)]
pub struct HolderProbeParams {
    /// The IP addresses of the group's known hosts.
    pub hosts: Vec<IpAddr>,
    includes_unknown_hosts: bool,
    /// Whether an unknown machine that has only some of the VIPs still lets this host lead with the
    /// others.
    spares_others: bool,
}

impl OtherMachines {
    /// Returns the initial state for a group with these VIPs. A group with a single VIP never
    /// withholds it for a duplicate.
    pub fn new(addresses: Vec<IpAddr>, probes_before_adding: bool) -> Self {
        let may_withhold = probes_before_adding && addresses.len() > 1;
        Self {
            addresses,
            may_withhold,
            ..Self::default()
        }
    }

    /// Returns whether this group's leader probes its VIPs before adding them, and withholds those
    /// that are in use.
    pub const fn may_withhold(&self) -> bool {
        self.may_withhold
    }

    /// Records the election's `removed_addresses`, which is `None` until the tombstones have been
    /// read. Returns whether anything changed.
    pub fn record_removed(&mut self, removed: Option<&[IpAddr]>) -> bool {
        // Only a process that has adopted a session leads before the tombstones are read. A single
        // VIP need not wait for them, because the session would not hold the lock unless that VIP
        // was already up.
        let lacks_tombstones = removed.is_none() && self.addresses.len() > 1;
        let removed = removed.unwrap_or_default();
        let is_new = self.lacks_tombstones != lacks_tombstones || self.removed != removed;
        if is_new {
            (self.lacks_tombstones, self.removed) = (lacks_tombstones, removed.to_vec());
        }
        is_new
    }

    /// Records the election's `new_addresses`. Returns whether the new VIPs, those still being
    /// checked, or the machine that uses one have changed.
    pub fn record_new(&mut self, new: &NewAddresses) -> bool {
        let old = &self.new_addresses;
        let is_new =
            (&old.all, &old.awaited, old.occupant) != (&new.all, &new.awaited, new.occupant);
        if old != new {
            self.new_addresses = new.clone();
        }
        is_new
    }

    /// Returns the VIPs that are new to the group.
    pub const fn new_addresses(&self) -> &NewAddresses {
        &self.new_addresses
    }

    /// Returns the VIPs that have been removed from the group.
    pub fn removed(&self) -> &[IpAddr] {
        &self.removed
    }

    /// Records which VIPs are up according to their last reports, for
    /// [`leaves_out`](Self::leaves_out).
    pub fn record_reports(&mut self, reports: &[Option<VipReport>]) {
        let all = self.addresses.iter().zip(reports);
        self.up.clear();
        self.up
            .extend(all.filter(|entry| is_up(entry.1)).map(|entry| *entry.0));
    }

    /// Returns whether the leader withholds this VIP, because it is in use elsewhere, removed, or
    /// not yet known to be free.
    pub fn leaves_out(&self, address: IpAddr) -> bool {
        self.duplicates.withholds(address).is_some()
            || self.is_barred(address) && !self.up.contains(&address)
    }

    /// Returns the conflicting machine that keeps this leader from adding the VIP. A machine that
    /// uses a removed or new VIP is not returned, because it may keep that VIP.
    pub fn conflicting_host_for(&self, address: IpAddr) -> Option<Occupant> {
        let found = self.duplicates.withholds(address);
        found.filter(|occupant| self.is_wanted(address) && self.is_wanted(occupant.address))
    }

    /// Returns the record of which VIPs other machines have.
    pub const fn duplicates(&self) -> &Duplicates {
        &self.duplicates
    }

    /// Records the duplicates that the leader reports, and the other hosts' own IP addresses. The
    /// addresses are accumulated, because a host's report disappears when the host fails.
    pub fn record_leader_reports(
        &mut self,
        of_leader: Option<&[(IpAddr, [u8; 6])]>,
        hosts: impl Iterator<Item = IpAddr>,
    ) {
        if let Some(reported) = of_leader {
            self.duplicates.follow_leader(reported);
        }
        if self.host_addresses.len() > GroupRead::MAX_CANDIDATES {
            self.host_addresses.clear();
        }
        self.host_addresses.extend(hosts);
    }

    /// Returns the parameters of the holder probe for
    /// [`ProbeForHolder`](crate::election::machine::Action::ProbeForHolder), given that action's
    /// `hosts`. `met` is the result of
    /// [`hosts_if_duplicates`](crate::election::machine::Machine::hosts_if_duplicates).
    pub fn holder_probe_params(
        &self,
        hosts: Option<Vec<IpAddr>>,
        met: Option<Vec<IpAddr>>,
    ) -> HolderProbeParams {
        let with_reported = |met| {
            (&BTreeSet::from_iter(met) | &self.host_addresses)
                .into_iter()
                .collect()
        };
        HolderProbeParams {
            includes_unknown_hosts: hosts.is_none(),
            spares_others: met.is_some(),
            hosts: met.map(with_reported).or(hosts).unwrap_or_default(),
        }
    }

    /// Records the replies to a holder probe. Returns the machine, if any, whose reply keeps this
    /// host from taking the lock.
    pub fn old_holder(
        &mut self,
        params: &HolderProbeParams,
        replies: &[(IpAddr, Reply)],
    ) -> Option<Occupant> {
        let is_wanted = |(address, _): &(IpAddr, Reply)| self.is_wanted(*address);
        let replies = &Vec::from_iter(replies.iter().copied().filter(is_wanted));
        match params.spares_others {
            true => self
                .duplicates
                .before_lock(replies, params.includes_unknown_hosts),
            false => holders(replies, params.includes_unknown_hosts).next(),
        }
    }

    /// Resets the probe results of this tenure, so that this host probes again when it next leads.
    /// The caller must cancel any probe in flight.
    pub fn end_tenure(&mut self) {
        self.duplicates.end_tenure();
        self.passed = 0;
    }

    /// Returns the VIPs that the leader must probe next, and whether the probe is a repetition.
    /// Returns `None` if no VIP needs a probe.
    ///
    /// Call this after the previous probe has finished. A VIP's first probe is urgent, because
    /// clients are waiting for that VIP.
    pub fn next_probe(&mut self) -> Option<(Vec<IpAddr>, bool)> {
        let open_among = |addresses: &[IpAddr]| {
            let is_open = |address: &IpAddr| !self.is_free(*address);
            Vec::from_iter(addresses.iter().copied().filter(is_open))
        };
        let batches = self.addresses.chunks(MAX_ADDRESSES).map(open_among);
        let next = batches
            .zip(1..)
            .skip(self.passed)
            .find(|(open, _)| !open.is_empty());
        let all = open_among(&self.addresses);
        (self.new, self.passed) = next.unwrap_or((Vec::new(), usize::MAX));
        match self.new.is_empty() {
            true => (!all.is_empty()).then_some((all, true)),
            false => Some((self.new.clone(), false)),
        }
    }

    /// Records the replies to the probe from `next_probe`. `reports` has the last report of each
    /// VIP. Returns the VIPs that are withheld after their first probe, each with the conflicting
    /// machine.
    pub fn record(
        &mut self,
        replies: &[(IpAddr, Reply)],
        reports: &[Option<VipReport>],
    ) -> Vec<(IpAddr, Occupant)> {
        let all = self.addresses.iter().zip(reports);
        let lacking = Vec::from_iter(
            all.filter(|(_, report)| !is_up(report))
                .map(|entry| *entry.0),
        );
        self.duplicates.while_leading(replies, &lacking);
        let withheld = |address: &IpAddr| Some((*address, self.conflicting_host_for(*address)?));
        self.new.iter().filter_map(withheld).collect()
    }

    /// Returns the desired state for the VIP at index `number`. The VIP is never held unless
    /// [`aggregate::desired_state_for`] would hold it too.
    pub fn desired_state_for(
        &self,
        number: usize,
        desired: &DesiredVipState,
        reports: &[Option<VipReport>],
    ) -> DesiredVipState {
        let others = reports[..number].iter().chain(&reports[number + 1..]);
        let mut own = aggregate::desired_state_for(desired, others);
        if leads(&own) && self.stays_off(number, reports) {
            // Use `Kept` instead of `Absent`, because the first read of the kernel may still find
            // the VIP of an adopted session in place.
            own.target = VipTarget::Kept;
        }
        own
    }

    /// Returns the combined report for the whole group, or `None` if it is not available yet.
    pub fn report(
        &self,
        desired: &DesiredVipState,
        reports: &[Option<VipReport>],
    ) -> Option<VipReport> {
        let mut report = aggregate::report(reports)?;
        if self.addresses.len() > 1 && leads(desired) {
            // The desired state has not been applied until the tenure's first probe has finished.
            (!self.may_withhold || self.duplicates.has_probed()).then_some(())?;
            // A withheld VIP needs no fence, and must not disable the fast takeover for the other
            // VIPs.
            let mut each = reports.iter().flatten().enumerate();
            report.is_fenced |= report.held
                && each.all(|(number, own)| own.is_fenced || self.stays_off(number, reports));
        }
        Some(report)
    }

    /// Returns whether the VIP at this index is not up and must not be added, because it is
    /// removed, or another machine has it or may have it.
    fn stays_off(&self, number: usize, reports: &[Option<VipReport>]) -> bool {
        let is_off = |address: &IpAddr| !self.is_free(*address) || self.is_barred(*address);
        self.addresses.get(number).is_some_and(is_off) && !is_up(&reports[number])
    }

    fn is_barred(&self, address: IpAddr) -> bool {
        self.lacks_tombstones || !self.is_wanted(address)
    }

    fn is_wanted(&self, address: IpAddr) -> bool {
        !self.removed.contains(&address) && !self.new_addresses.awaited.contains(&address)
    }

    fn is_free(&self, address: IpAddr) -> bool {
        !self.may_withhold
            || self.duplicates.has_probed() && self.duplicates.withholds(address).is_none()
    }
}

/// Returns whether the desired state is that of a leader, which is to hold the VIP.
pub const fn leads(desired: &DesiredVipState) -> bool {
    matches!(desired.target, VipTarget::HeldUntil(_))
}

fn is_up(report: &Option<VipReport>) -> bool {
    report.as_ref().is_some_and(|report| report.held)
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::election::lease::{Lease, LeaseParams};
    use crate::election::time::Timestamp;

    fn address(number: usize) -> IpAddr {
        [10, 0, 0, number as u8].into()
    }

    /// Returns the indexes of the VIPs that a leader may add.
    fn desired_vips(others: &OtherMachines, count: usize) -> Vec<usize> {
        let lease_params = LeaseParams::managed(Duration::from_secs(3), Duration::from_secs(10));
        let desired = DesiredVipState {
            version: 1,
            target: VipTarget::HeldUntil(Lease::new(lease_params, Timestamp::ZERO)),
        };
        let is_desired = |number: &usize| {
            leads(&others.desired_state_for(*number, &desired, &vec![None; count]))
        };
        (0..count).filter(is_desired).collect()
    }

    #[test]
    fn leader_adds_single_vip_without_probe() {
        let mut others = OtherMachines::new(vec![address(0)], true);
        assert!(others.next_probe().is_none());
        assert_eq!(desired_vips(&others, 1), [0]);
    }

    #[test]
    fn vip_is_not_added_if_it_has_a_tombstone_or_tombstones_are_not_yet_read() {
        let mut others = OtherMachines::new(vec![address(0), address(1)], false);
        others.record_removed(None);
        assert_eq!(desired_vips(&others, 2), [0; 0]);
        others.record_removed(Some(&[address(0)]));
        assert_eq!(desired_vips(&others, 2), [1]);
        let params = others.holder_probe_params(None, None);
        let replies = [(address(0), Reply::Host([2; 6]))];
        assert_eq!(others.old_holder(&params, &replies), None);
    }

    #[test]
    fn new_vip_waits_until_free_without_blocking_other_vips() {
        let mut others = OtherMachines::new(vec![address(0), address(1)], false);
        let mut new = NewAddresses {
            all: vec![address(1)],
            awaited: vec![address(1)],
            ..NewAddresses::default()
        };
        others.record_new(&new);
        assert_eq!(desired_vips(&others, 2), [0]);
        let params = others.holder_probe_params(None, None);
        let replies = [(address(1), Reply::UnknownHost([2; 6]))];
        assert_eq!(others.old_holder(&params, &replies), None);
        new.awaited.clear();
        others.record_new(&new);
        assert_eq!(desired_vips(&others, 2), [0, 1]);
    }

    #[test]
    fn vips_are_probed_in_batches_then_only_duplicate_is_reprobed() {
        let mut others = OtherMachines::new((0..10).map(address).collect(), true);
        for _tenure in 0..2 {
            assert_eq!(desired_vips(&others, 10), [0; 0]);
            for (count, is_repetition, added) in [(8, false, 7), (2, false, 9), (1, true, 9)] {
                let (addresses, repeats) = others.next_probe().unwrap();
                assert_eq!((addresses.len(), repeats), (count, is_repetition));
                let reply = |probed: &IpAddr| match *probed == address(0) {
                    true => (*probed, Reply::UnknownHost([2; 6])),
                    false => (*probed, Reply::Silence),
                };
                let replies = Vec::from_iter(addresses.iter().map(reply));
                let reported_now = others.record(&replies, &[const { None }; 10]);
                assert_eq!(reported_now.len(), usize::from(count == 8));
                assert_eq!(desired_vips(&others, 10), Vec::from_iter(1..=added));
            }
            others.end_tenure();
        }
    }
}
