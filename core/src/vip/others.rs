//! Pure: what one group knows of the other machines on its network, and which of its addresses stay off because of them.
//! [`duplicates`](super::duplicates) has the argument. An address that the group has removed stays off, too, and so does a new
//! one until it is known to be free.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::aggregate;
use super::duplicates::{Duplicates, Reply, holders};
use super::survey::MOST_ADDRESSES;
use crate::election::candidate::GroupRead;
use crate::election::machine::new_addresses::NewAddresses;
use crate::election::status::Occupant;
use crate::election::target::{VipOrder, VipReport, VipTarget};

/// The election asks this before a takeover, and the VIP task while it leads.
#[derive(Debug, Default)]
pub struct OtherMachines {
    addresses: Vec<IpAddr>,
    may_withhold: bool,
    /// Those that the group has removed, and whether that has yet to be read.
    removed: Vec<IpAddr>,
    lacks_marks: bool,
    new_addresses: NewAddresses,
    /// Those that are up on this host.
    up: Vec<IpAddr>,
    duplicates: Duplicates,
    /// The own addresses that other hosts have reported on this network. In a VRF, a host answers for no other.
    host_addresses: BTreeSet<IpAddr>,
    /// How many batches of the addresses have had their first question in this tenure, or needed none.
    passed: usize,
    /// The addresses whose first question is under way.
    new: Vec<IpAddr>,
}

/// The survey before a takeover.
#[derive(Debug)]
pub struct HolderQuestion {
    /// The own addresses of the hosts that are known.
    pub hosts: Vec<IpAddr>,
    counts_strangers: bool,
    /// Whether a stranger with only some of the addresses leaves the others to this host.
    spares_others: bool,
}

impl OtherMachines {
    /// Returns what is known at the start. A group with one address leaves none out.
    pub fn new(addresses: Vec<IpAddr>, asks_before_adding: bool) -> Self {
        let may_withhold = asks_before_adding && addresses.len() > 1;
        Self {
            addresses,
            may_withhold,
            ..Self::default()
        }
    }

    /// Returns whether a leader of this group asks for its addresses before it adds them.
    pub const fn may_withhold(&self) -> bool {
        self.may_withhold
    }

    /// Takes the election's `removed_addresses`. Returns whether that is news.
    pub fn note_removed(&mut self, removed: Option<&[IpAddr]>) -> bool {
        // Only an adopted session leads before the read. With a single address, it would not have the lock unless that was up.
        let lacks_marks = removed.is_none() && self.addresses.len() > 1;
        let removed = removed.unwrap_or_default();
        let is_news = self.lacks_marks != lacks_marks || self.removed != removed;
        if is_news {
            (self.lacks_marks, self.removed) = (lacks_marks, removed.to_vec());
        }
        is_news
    }

    /// Takes the election's `new_addresses`. Returns whether that is news about who may have them.
    pub fn note_new(&mut self, new: &NewAddresses) -> bool {
        let old = &self.new_addresses;
        let is_news =
            (&old.all, &old.awaited, old.occupant) != (&new.all, &new.awaited, new.occupant);
        if old != new {
            self.new_addresses = new.clone();
        }
        is_news
    }

    /// Returns the addresses that are new to the group.
    pub const fn new_addresses(&self) -> &NewAddresses {
        &self.new_addresses
    }

    /// Returns the addresses that the group has removed.
    pub fn removed(&self) -> &[IpAddr] {
        &self.removed
    }

    /// Records the last report of each address, for [`leaves_out`](Self::leaves_out).
    pub fn note_reports(&mut self, reports: &[Option<VipReport>]) {
        let all = self.addresses.iter().zip(reports);
        self.up.clear();
        self.up.extend(all.filter(|it| is_up(it.1)).map(|it| *it.0));
    }

    /// Returns whether a leader goes without an address.
    pub fn leaves_out(&self, address: IpAddr) -> bool {
        self.duplicates.withholds(address).is_some()
            || self.is_barred(address) && !self.up.contains(&address)
    }

    /// Returns the machine that should give an address up for this leader. Whoever has a removed or a new one may keep it.
    pub fn rival_for(&self, address: IpAddr) -> Option<Occupant> {
        let found = self.duplicates.withholds(address);
        found.filter(|it| self.is_wanted(address) && self.is_wanted(it.address))
    }

    /// Returns which addresses other machines have.
    pub const fn duplicates(&self) -> &Duplicates {
        &self.duplicates
    }

    /// Records what the leader reports as duplicates, and the hosts as their own addresses. A report goes when its host does.
    pub fn hear_reports(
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

    /// Plans [`AskForHolder`](crate::election::machine::Action::AskForHolder) with its `hosts`. `met` is
    /// [`hosts_beside_duplicates`](crate::election::machine::Machine::hosts_beside_duplicates).
    pub fn holder_question(
        &self,
        hosts: Option<Vec<IpAddr>>,
        met: Option<Vec<IpAddr>>,
    ) -> HolderQuestion {
        let with_reported = |met| {
            (&BTreeSet::from_iter(met) | &self.host_addresses)
                .into_iter()
                .collect()
        };
        HolderQuestion {
            counts_strangers: hosts.is_none(),
            spares_others: met.is_some(),
            hosts: met.map(with_reported).or(hosts).unwrap_or_default(),
        }
    }

    /// Records the replies to that. Returns the machine that holds back the lock, and with it the whole group.
    pub fn old_holder(
        &mut self,
        question: &HolderQuestion,
        replies: &[(IpAddr, Reply)],
    ) -> Option<Occupant> {
        let is_wanted = |(address, _): &(IpAddr, Reply)| self.is_wanted(*address);
        let replies = &Vec::from_iter(replies.iter().copied().filter(is_wanted));
        match question.spares_others {
            true => self
                .duplicates
                .before_lock(replies, question.counts_strangers),
            false => holders(replies, question.counts_strangers).next(),
        }
    }

    /// Makes the next tenure ask anew. The caller drops a question that is under way.
    pub fn end_tenure(&mut self) {
        self.duplicates.end_tenure();
        self.passed = 0;
    }

    /// Returns what a leader has to ask for once its last question has ended, and whether that is a repetition; `None` if it
    /// may add every address. The first question for an address is urgent, because its clients wait for it.
    pub fn next_question(&mut self) -> Option<(Vec<IpAddr>, bool)> {
        let open_among = |addresses: &[IpAddr]| {
            let is_open = |address: &IpAddr| !self.is_free(*address);
            Vec::from_iter(addresses.iter().copied().filter(is_open))
        };
        let batches = self.addresses.chunks(MOST_ADDRESSES).map(open_among);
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

    /// Records the replies to that. `reports` has the last report of each address. Returns the addresses that are withheld
    /// after their first question, each with the machine that is the reason.
    pub fn record(
        &mut self,
        replies: &[(IpAddr, Reply)],
        reports: &[Option<VipReport>],
    ) -> Vec<(IpAddr, Occupant)> {
        let all = self.addresses.iter().zip(reports);
        let lacking = Vec::from_iter(all.filter(|(_, report)| !is_up(report)).map(|it| *it.0));
        self.duplicates.while_leading(replies, &lacking);
        let withheld = |address: &IpAddr| Some((*address, self.rival_for(*address)?));
        self.new.iter().filter_map(withheld).collect()
    }

    /// Returns the order for one address. It never asks for more than [`aggregate::order_for`] does.
    pub fn order_for(
        &self,
        number: usize,
        order: &VipOrder,
        reports: &[Option<VipReport>],
    ) -> VipOrder {
        let others = reports[..number].iter().chain(&reports[number + 1..]);
        let mut own = aggregate::order_for(order, others);
        if leads(&own) && self.stays_off(number, reports) {
            // Not `Absent`: the first look may yet find the address of an adopted session.
            own.target = VipTarget::Kept;
        }
        own
    }

    /// Returns the report for the whole group, once there is one.
    pub fn report(&self, order: &VipOrder, reports: &[Option<VipReport>]) -> Option<VipReport> {
        let mut report = aggregate::report(reports)?;
        if self.addresses.len() > 1 && leads(order) {
            // The order has not been carried out before that.
            (!self.may_withhold || self.duplicates.has_asked()).then_some(())?;
            // An address that stays off needs no fence, and must not cost the others their fast takeover.
            let mut each = reports.iter().flatten().enumerate();
            report.is_fenced |= report.held
                && each.all(|(number, own)| own.is_fenced || self.stays_off(number, reports));
        }
        Some(report)
    }

    /// Returns whether an address must not be added, because another machine has it or may have it.
    fn stays_off(&self, number: usize, reports: &[Option<VipReport>]) -> bool {
        let is_off = |address: &IpAddr| !self.is_free(*address) || self.is_barred(*address);
        self.addresses.get(number).is_some_and(is_off) && !is_up(&reports[number])
    }

    fn is_barred(&self, address: IpAddr) -> bool {
        self.lacks_marks || !self.is_wanted(address)
    }

    fn is_wanted(&self, address: IpAddr) -> bool {
        !self.removed.contains(&address) && !self.new_addresses.awaited.contains(&address)
    }

    fn is_free(&self, address: IpAddr) -> bool {
        !self.may_withhold
            || self.duplicates.has_asked() && self.duplicates.withholds(address).is_none()
    }
}

/// Returns whether an order is that of a leader.
pub const fn leads(order: &VipOrder) -> bool {
    matches!(order.target, VipTarget::HeldUntil(_))
}

fn is_up(report: &Option<VipReport>) -> bool {
    report.as_ref().is_some_and(|report| report.held)
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::election::lease::{Lease, LeaseTerms};
    use crate::election::time::Timestamp;

    fn address(number: usize) -> IpAddr {
        [10, 0, 0, number as u8].into()
    }

    /// Returns the numbers of the addresses that a leader may add.
    fn ordered(others: &OtherMachines, count: usize) -> Vec<usize> {
        let terms = LeaseTerms::managed(Duration::from_secs(3), Duration::from_secs(10));
        let order = VipOrder {
            version: 1,
            target: VipTarget::HeldUntil(Lease::new(terms, Timestamp::ZERO)),
        };
        let is_ordered =
            |number: &usize| leads(&others.order_for(*number, &order, &vec![None; count]));
        (0..count).filter(is_ordered).collect()
    }

    #[test]
    fn a_single_address_needs_no_question_of_its_leader() {
        let mut others = OtherMachines::new(vec![address(0)], true);
        assert!(others.next_question().is_none());
        assert_eq!(ordered(&others, 1), [0]);
    }

    #[test]
    fn of_several_addresses_none_is_added_that_is_or_may_be_removed() {
        let mut others = OtherMachines::new(vec![address(0), address(1)], false);
        others.note_removed(None);
        assert_eq!(ordered(&others, 2), [0; 0]);
        others.note_removed(Some(&[address(0)]));
        assert_eq!(ordered(&others, 2), [1]);
        let question = others.holder_question(None, None);
        let replies = [(address(0), Reply::Host([2; 6]))];
        assert_eq!(others.old_holder(&question, &replies), None);
    }

    #[test]
    fn a_new_address_is_added_once_it_is_free_and_holds_no_other_back() {
        let mut others = OtherMachines::new(vec![address(0), address(1)], false);
        let mut new = NewAddresses {
            all: vec![address(1)],
            awaited: vec![address(1)],
            ..NewAddresses::default()
        };
        others.note_new(&new);
        assert_eq!(ordered(&others, 2), [0]);
        let question = others.holder_question(None, None);
        let replies = [(address(1), Reply::Stranger([2; 6]))];
        assert_eq!(others.old_holder(&question, &replies), None);
        new.awaited.clear();
        others.note_new(&new);
        assert_eq!(ordered(&others, 2), [0, 1]);
    }

    #[test]
    fn beside_a_printer_each_batch_is_asked_for_at_once_and_then_only_its_address() {
        let mut others = OtherMachines::new((0..10).map(address).collect(), true);
        for _tenure in 0..2 {
            assert_eq!(ordered(&others, 10), [0; 0]);
            for (count, is_repetition, added) in [(8, false, 7), (2, false, 9), (1, true, 9)] {
                let (addresses, repeats) = others.next_question().unwrap();
                assert_eq!((addresses.len(), repeats), (count, is_repetition));
                let reply = |asked: &IpAddr| match *asked == address(0) {
                    true => (*asked, Reply::Stranger([2; 6])),
                    false => (*asked, Reply::Silence),
                };
                let replies = Vec::from_iter(addresses.iter().map(reply));
                let told = others.record(&replies, &[const { None }; 10]);
                assert_eq!(told.len(), usize::from(count == 8));
                assert_eq!(ordered(&others, 10), Vec::from_iter(1..=added));
            }
            others.end_tenure();
        }
    }
}
