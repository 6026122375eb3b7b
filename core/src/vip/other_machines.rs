//! Pure: tracks the other machines on a group's network, and decides which of the group's VIPs a
//! leader must not add (*withholds*).
//!
//! A VIP is withheld if another machine has it; [`duplicates`](super::duplicates) explains why that
//! is safe. A VIP is also withheld if it has been removed from the group, or if it is newly
//! configured and not yet known to be free.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::aggregate::{self, VipReports};
use super::duplicates::{Duplicates, Reply, holders};
use super::holder_probe::MAX_ADDRESSES;
use crate::election::candidate::GroupRead;
use crate::election::machine::new_addresses::NewAddresses;
use crate::election::status::Occupant;
use crate::election::target::{DesiredVipState, VipReport, VipTarget};

/// Decides which of a group's VIPs must not be added, for example because another machine has them.
/// The election consults this before a takeover, and the task that adds the VIPs consults it while
/// this host leads.
#[derive(Debug, Default)]
pub struct OtherMachines {
    addresses: Vec<IpAddr>,
    may_withhold: bool,
    /// The VIPs that must not be added, because the store has a record (a tombstone) that the
    /// operator has removed them from the group.
    ///
    /// The next field, `lacks_tombstones`, is true while a group with several VIPs has not read
    /// those records yet.
    removed: Vec<IpAddr>,
    lacks_tombstones: bool,
    new_addresses: NewAddresses,
    /// The VIPs in `removed` or in `new_addresses.awaited`, as a set for quick lookups.
    unwanted: BTreeSet<IpAddr>,
    /// The VIPs that are up on this host, in ascending order.
    up: Vec<IpAddr>,
    duplicates: Duplicates,
    /// The regular (non-VIP) addresses that the group's other hosts have published for the VIP's
    /// network. A machine that answers a ping to one of them is a host of the group. A host's
    /// addresses on other networks are not enough, because an interface in a VRF does not answer
    /// for those.
    host_addresses: BTreeSet<IpAddr>,
    /// A new leader probes its VIPs in batches. This counts the batches that have been probed, or
    /// needed no probe, since this host became the leader.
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
    /// Whether to take over even if a machine outside the group uses some, but not all, of the
    /// VIPs. This host then adds only the free ones.
    spares_others: bool,
}

impl OtherMachines {
    /// Returns the initial state for a group with these VIPs. A VIP is withheld for an address
    /// conflict only if `probes_before_adding` is set and the group has several VIPs.
    pub fn new(addresses: Vec<IpAddr>, probes_before_adding: bool) -> Self {
        let may_withhold = probes_before_adding && addresses.len() > 1;
        Self {
            addresses,
            may_withhold,
            ..Self::default()
        }
    }

    /// Returns whether this group's leader probes its VIPs before adding them, and leaves out those
    /// that another machine has.
    pub const fn may_withhold(&self) -> bool {
        self.may_withhold
    }

    /// Records which VIPs the store marks as removed from the group; `None` until those marks have
    /// been read. Returns whether anything changed.
    pub fn record_removed(&mut self, removed: Option<&[IpAddr]>) -> bool {
        // Until the store's list of removed VIPs has been read, add none of the VIPs. This affects
        // only a restarted daemon that continues as the leader. A group with a single VIP need not
        // wait: its session would not hold the lock unless that VIP was already up.
        let lacks_tombstones = removed.is_none() && self.addresses.len() > 1;
        let removed = removed.unwrap_or_default();
        let is_new = self.lacks_tombstones != lacks_tombstones || self.removed != removed;
        if is_new {
            (self.lacks_tombstones, self.removed) = (lacks_tombstones, removed.to_vec());
            self.update_unwanted();
        }
        is_new
    }

    /// Records the election's view of the newly configured VIPs. Returns whether there is a change
    /// in which VIPs are new, which are still being probed, or which machine uses one.
    pub fn record_new(&mut self, new: &NewAddresses) -> bool {
        let old = &self.new_addresses;
        let is_new =
            (&old.all, &old.awaited, old.occupant) != (&new.all, &new.awaited, new.occupant);
        if old != new {
            self.new_addresses = new.clone();
            self.update_unwanted();
        }
        is_new
    }

    fn update_unwanted(&mut self) {
        let unwanted = self.removed.iter().chain(&self.new_addresses.awaited);
        self.unwanted = unwanted.copied().collect();
    }

    /// Returns the VIPs that are new to the group.
    pub const fn new_addresses(&self) -> &NewAddresses {
        &self.new_addresses
    }

    /// Returns the VIPs that have been removed from the group.
    pub fn removed(&self) -> &[IpAddr] {
        &self.removed
    }

    /// Records which VIPs are up on this host, from the kernel's last known state in `reports`.
    ///
    /// A VIP that is already up stays up even if it may no longer be added.
    /// [`leaves_out`](Self::leaves_out) needs this record so that it does not report such a VIP as
    /// missing.
    pub fn record_reports(&mut self, reports: &[Option<VipReport>]) {
        let all = self.addresses.iter().zip(reports);
        self.up.clear();
        self.up
            .extend(all.filter(|entry| is_up(entry.1)).map(|entry| *entry.0));
        self.up.sort_unstable();
    }

    /// Returns whether the leader must leave this VIP off its interface, because the VIP is in use
    /// elsewhere, has been removed from the group, or is not yet known to be free.
    pub fn leaves_out(&self, address: IpAddr) -> bool {
        self.duplicates.withholds(address).is_some()
            || self.is_barred(address) && self.up.binary_search(&address).is_err()
    }

    /// Returns the machine whose address conflict keeps this leader from adding the VIP, if any.
    ///
    /// Another machine may rightfully use an address that was removed from the group, or that is
    /// newly configured and still being probed. That is no conflict, so the result is then `None`.
    pub fn conflicting_host_for(&self, address: IpAddr) -> Option<Occupant> {
        let found = self.duplicates.withholds(address);
        found.filter(|occupant| self.is_wanted(address) && self.is_wanted(occupant.address))
    }

    /// Returns the record of which VIPs other machines have.
    pub const fn duplicates(&self) -> &Duplicates {
        &self.duplicates
    }

    /// Records two things that the group's hosts publish in the store:
    ///
    /// - `of_leader`: the VIPs that the leader has found in use by another machine, each with that
    ///   machine's MAC address.
    /// - `hosts`: the other hosts' own IP addresses. Those from earlier calls are kept, because a
    ///   failed host's data disappears from the store just when its address is needed to probe it.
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

    /// Returns the parameters for the probe that checks, before a takeover, whether another machine
    /// still has a VIP.
    ///
    /// - `hosts` says whose replies delay the takeover: those of the listed hosts, or of any
    ///   machine if it is `None`. It comes from
    ///   [`ProbeForHolder`](crate::election::machine::Action::ProbeForHolder).
    /// - `met` is set if this host may lead with only some of the group's VIPs. It then lists all
    ///   known hosts of the group, so that the probe can tell them from outsiders. An outsider that
    ///   has only some of the VIPs does not delay the takeover. The value comes from
    ///   [`hosts_if_duplicates`](crate::election::machine::Machine::hosts_if_duplicates).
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

    /// Records which machines answered for the VIPs before a takeover. Returns the machine, if any,
    /// that keeps this host from taking the lock.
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

    /// Called when this host stops leading. Resets the probe results, so that it probes again when
    /// it next leads. The caller must cancel any probe in flight.
    pub fn end_tenure(&mut self) {
        self.duplicates.end_tenure();
        self.passed = 0;
    }

    /// Returns the VIPs that the leader must probe next to see whether another machine has them, or
    /// `None` if there are none. Call this after the previous probe has finished.
    ///
    /// The flag is `true` if these VIPs have been probed before, so that the probe may be slow. A
    /// VIP's first probe is urgent, because clients are waiting for that VIP.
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

    /// Records the replies to the leader's probe for other machines that have its VIPs. `reports`
    /// has the kernel's last reported state of each VIP.
    ///
    /// Returns the conflicts as pairs of a VIP and the machine that keeps it from being added. Only
    /// a VIP's first probe can return a conflict, so each is returned once.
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

    /// Returns the desired state for the VIP at index `number`. This is the state from
    /// `aggregate::desired_state_for`, except that a VIP is not added if another machine may have
    /// it, or if it has been removed from the group.
    pub fn desired_state_for(
        &self,
        number: usize,
        desired: &DesiredVipState,
        reports: &VipReports,
    ) -> DesiredVipState {
        let mut own = aggregate::desired_state_for(number, desired, reports);
        if leads(&own) && self.stays_off(number, reports) {
            // This VIP must not be added. Use `Kept`, which leaves the interface alone, rather than
            // `Absent`, which would remove the VIP. The daemon may just have restarted, and not
            // have seen yet that the VIP is still up from the previous process.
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
            // A new leader adds no VIP until it has probed for address conflicts. Report nothing
            // until then, because the election would take a report to mean that the attempt to add
            // the VIPs has finished.
            (!self.may_withhold || self.duplicates.has_probed()).then_some(())?;
            // Report the group as fenced if nftables covers every VIP that is actually added. A VIP
            // that is deliberately left off cannot answer anyway, and must not make the group lose
            // its fast takeover, which requires the fence.
            let mut each = reports.iter().flatten().enumerate();
            report.is_fenced |= report.held
                && each.all(|(number, own)| own.is_fenced || self.stays_off(number, reports));
        }
        Some(report)
    }

    /// Returns whether the VIP at this index is down and must stay down, because another machine
    /// may be using it or it may have been removed from the group.
    fn stays_off(&self, number: usize, reports: &[Option<VipReport>]) -> bool {
        let is_off = |address: &IpAddr| !self.is_free(*address) || self.is_barred(*address);
        self.addresses.get(number).is_some_and(is_off) && !is_up(&reports[number])
    }

    fn is_barred(&self, address: IpAddr) -> bool {
        self.lacks_tombstones || !self.is_wanted(address)
    }

    fn is_wanted(&self, address: IpAddr) -> bool {
        !self.unwanted.contains(&address)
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
            leads(&others.desired_state_for(*number, &desired, &VipReports::new(count)))
        };
        (0..count).filter(is_desired).collect()
    }

    #[test]
    fn leader_skips_duplicate_address_probe_if_group_has_only_one_vip() {
        let mut others = OtherMachines::new(vec![address(0)], true);
        assert!(others.next_probe().is_none());
        assert_eq!(desired_vips(&others, 1), [0]);
    }

    #[test]
    fn leader_adds_only_vips_that_are_known_not_to_be_decommissioned() {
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
    fn vips_are_probed_in_batches_and_only_conflicting_ones_are_probed_again() {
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
