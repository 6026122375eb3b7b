//! Pure: models a group with two VIPs, the second of which may be in use by an unknown host.
//!
//! Only the first VIP has a kernel model and a reconciler. The second is up whenever the first is,
//! once the leader has decided to add it.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use vip_core::election::target::VipReport;
use vip_core::sharing::LocalGroupId;
use vip_core::vip::duplicates::{REPEATS, Reply};
use vip_core::vip::other_machines::leads;

use super::groups::ADDRESS;
use super::unknown_hosts::UNKNOWN_HOST;
use super::{Event, World};
use crate::group::Seat;
use crate::invariants::{Promise, Violation};
use crate::rules::ModelRule;

pub(super) const SECOND_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));

/// The state of the group's second VIP on one host.
#[derive(Debug, Default)]
pub(super) struct SecondAddress {
    is_added: bool,
    /// Whether an unknown host replied to this leader's last probe for the second VIP; `None`
    /// before its first probe as leader.
    is_taken: Option<bool>,
}

impl World<'_> {
    pub(super) fn addresses(&self, seat: Seat) -> Vec<IpAddr> {
        match self.schedule.surroundings.has_second_address {
            true => vec![ADDRESS, SECOND_ADDRESS],
            false => vec![self.address_of(seat)],
        }
    }

    /// Returns the machines that reply to a host's ping for the second VIP.
    pub(super) fn ping_second_address(&mut self, seat: Seat, within: Duration) -> Vec<usize> {
        let hosts = self
            .seats_of(seat.group)
            .filter(|other| self.has_second_address(*other));
        let outsider = (self.second_address_taken > 0).then_some(UNKNOWN_HOST);
        let mut machines = Vec::from_iter(hosts.map(|holder| holder.host).chain(outsider));
        machines.retain(|machine| {
            !self.drops_questions() && self.receives_frame(seat, *machine, within)
        });
        machines
    }

    /// Schedules a leader's next probe for duplicates of its VIPs, as `vip::duplicates` does at the
    /// start of each pass.
    pub(super) fn follow_duplicates(&mut self, seat: Seat) {
        let lock_delay = self.hosts[seat.host].running_plan().lock_delay;
        let (number, seat_state) = (self.numbers + 1, &mut self.hosts[seat]);
        let Some(election) = seat_state
            .election
            .as_mut()
            .filter(|election| election.others.may_withhold())
        else {
            return;
        };
        if !leads(&election.task.desired) {
            election.others.end_tenure();
            (
                election.task.duplicate_probe,
                seat_state.second_address.is_taken,
            ) = (None, None);
        } else if election.task.duplicate_probe.is_none()
            && let Some((addresses, is_repetition)) = election.others.next_probe()
        {
            let pause = lock_delay / REPEATS * u32::from(is_repetition);
            (election.task.duplicate_probe, self.numbers) = (Some(number), number);
            let id = election.id;
            self.after(
                pause,
                Event::ProbeDuplicates {
                    seat,
                    id,
                    number,
                    addresses,
                },
            );
        }
    }

    /// Sends a leader's probe for duplicates of `addresses`.
    pub(super) fn probe_for_duplicates(
        &mut self,
        seat: Seat,
        id: LocalGroupId,
        number: u64,
        addresses: &[IpAddr],
    ) {
        let heard = Vec::from_iter(addresses.iter().map(|address| match *address == ADDRESS {
            true => (*address, self.ping_first_address(seat)),
            false => (
                *address,
                self.ping_second_address(seat, super::holder_probes::ROUND),
            ),
        }));
        let (mut replies, took) = self.run_holder_probe(seat, &heard, &[]);
        if self.game.broken_in_model == Some(ModelRule::TakenAddressStaysOff) {
            replies
                .iter_mut()
                .for_each(|(_, reply)| *reply = Reply::Silence);
        }
        let second = heard.iter().find(|(address, _)| *address == SECOND_ADDRESS);
        let is_taken = second.map(|(_, machines)| machines.contains(&UNKNOWN_HOST));
        self.after(
            took,
            Event::DuplicatesProbed {
                seat,
                id,
                number,
                replies,
                is_taken,
            },
        );
    }

    /// Records the replies to a leader's probe for duplicates, unless the host has stopped leading
    /// since.
    pub(super) fn record_duplicate_replies(
        &mut self,
        seat: Seat,
        number: u64,
        replies: &[(IpAddr, Reply)],
        is_taken: Option<bool>,
    ) {
        let seat_state = &mut self.hosts[seat];
        let Some(election) = seat_state
            .election
            .as_mut()
            .filter(|election| election.task.duplicate_probe == Some(number))
        else {
            return;
        };
        election.task.duplicate_probe = None;
        // An unknown host that uses all of the VIPs prevents no failover, just as in a group with
        // one VIP.
        let has_all =
            replies.len() == 2 && replies.iter().all(|(_, reply)| *reply != Reply::Silence);
        seat_state.second_address.is_taken = is_taken
            .map(|taken| taken && !has_all)
            .or(seat_state.second_address.is_taken);
        if !election
            .others
            .record(replies, &election.task.reports)
            .is_empty()
        {
            self.tally.saw("addresses withheld");
        }
        self.kernel_changed(seat);
    }

    /// Adds the second VIP if it should be held, and derives its report from that of the first VIP.
    pub(super) fn follow_second_address(&mut self, seat: Seat, first: &VipReport) {
        let seat_state = &mut self.hosts[seat];
        let Some(election) = seat_state
            .election
            .as_mut()
            .filter(|election| election.task.reports.len() == 2)
        else {
            return;
        };
        let (task, second) = (&mut election.task, &mut seat_state.second_address);
        let desired = election
            .others
            .desired_state_for(1, &task.desired, &task.reports);
        let is_new = first.held && leads(&desired) && !second.is_added;
        second.is_added = first.held && second.is_added || is_new;
        let report = VipReport {
            held: second.is_added,
            is_fenced: first.is_fenced && second.is_added,
            blocker: None,
            ..*first
        };
        task.reports.set(1, report);
        if is_new && election.others.may_withhold() && second.is_taken != Some(false) {
            self.violation = Some(Violation::TakenAddressAdded(seat.host));
        }
    }

    /// Returns the unmet guarantee if a fit leader has not added the second VIP, although no other
    /// machine uses it.
    pub(super) fn owed_second_address(&self, leader: usize) -> Option<(Promise, usize)> {
        let seat = Seat::first(leader);
        let is_owed = self.schedule.surroundings.has_second_address
            && self.second_address_taken == 0
            && !self.has_second_address(seat)
            && self.is_fit(seat);
        is_owed.then_some((Promise::FreeAddressIsAdded, leader))
    }

    fn has_second_address(&self, seat: Seat) -> bool {
        self.hosts[seat].second_address.is_added && self.has_address(seat)
    }
}
