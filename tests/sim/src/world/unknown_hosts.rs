//! Pure: models other programs that have the VIP, on a host or on another machine. Daemons detect
//! them by a probe, as in `vip::ask`, or by their ARP announcement, as in `vip::conflict_monitor`.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::machine::{Event as Input, HOLDER_ANSWER_TIME};
use vip_core::election::status::Occupant;

use super::groups::ADDRESS;
use super::{Event, World};
use crate::election::Probe;
use crate::group::Seat;
use crate::invariants::Violation;
use crate::network::NODES;
use crate::trace::Who;

/// The machine number of the unknown host, which is outside the group.
pub(super) const UNKNOWN_HOST: usize = NODES;

/// How long a probe waits for replies.
const ANSWER_TIME: Duration = Duration::from_millis(100);

/// How long it takes, after a reply, to check that the replying machine is not a gateway doing
/// proxy ARP.
const GATEWAY_TIME: Duration = Duration::from_secs(1);

/// A VIP that another program has added.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForeignAddress {
    machine: usize,
    address: IpAddr,
    pub(super) since: Duration,
}

pub(super) const fn occupant(machine: usize) -> Occupant {
    Occupant {
        address: ADDRESS,
        mac: [2, 0, 0, 0, 0, machine as u8],
    }
}

impl World<'_> {
    pub(super) fn add_foreign_address(&mut self, machine: usize, address: IpAddr, announces: bool) {
        let since = self.now;
        self.foreign.push(ForeignAddress {
            machine,
            address,
            since,
        });
        self.show_foreign_address(machine);
        for seat in self.seats_of(0) {
            if announces
                && self.has_address(seat)
                && self.receives_frame(seat, machine, ANSWER_TIME)
            {
                self.receive_claim(seat, machine);
            }
        }
    }

    pub(super) fn remove_foreign_address(&mut self, machine: usize) {
        self.foreign.retain(|address| address.machine != machine);
        self.show_foreign_address(machine);
        if machine != UNKNOWN_HOST {
            self.record_migration(Seat::first(machine));
        }
    }

    /// Sends the probe by which a key's first leader checks that the VIP is free.
    pub(super) fn send_probe(&mut self, seat: Seat) {
        let probe = self.probe_by_arp(seat);
        // The driver has only one probe in flight, so this one replaces any probe for the holder.
        self.hosts[seat].holder_probe = None;
        if let Some(election) = &mut self.hosts[seat].election {
            election.holder_answer = None;
            election.probe = Some(probe);
        }
    }

    /// Sends an ARP probe for the VIP, and wakes the driver when it ends. ARP works even on a
    /// network that drops the pings for the VIP's holder.
    pub(super) fn probe_by_arp(&mut self, seat: Seat) -> Probe {
        let found = self
            .machines_with_address(seat)
            .into_iter()
            .find(|machine| self.receives_frame(seat, *machine, ANSWER_TIME));
        self.trace
            .log(self.now, Who::Seat(seat), || format!("probes: {found:?}"));
        let (asked, host) = (self.now, seat.host);
        let ends = asked + ANSWER_TIME + found.map_or(Duration::ZERO, |_| GATEWAY_TIME);
        if let Some(process) = &self.hosts[host].process {
            let process = process.number;
            self.at(ends, Event::Drive { host, process });
        }
        Probe { asked, ends, found }
    }

    /// Takes another machine's announcement of the VIP, or the result of a finished probe, as an
    /// input for the state machine.
    pub(super) fn next_probe_result(&mut self, seat: Seat) -> Option<Input> {
        let election = self.hosts[seat].election.as_mut()?;
        if let Some(conflicting) = election.claim.take()
            && election.machine.heeds_claims()
        {
            return Some(Input::Probed(Some(occupant(conflicting))));
        }
        let probe = election.probe.take_if(|probe| probe.ends <= self.now)?;
        match probe.found {
            Some(_) => election.first_wait.record_reply(self.now),
            None => election.first_wait.record_no_reply(probe.asked),
        }
        Some(Input::Probed(probe.found.map(occupant)))
    }

    /// Returns the machines that currently have the VIP from this host's configuration, whether or
    /// not they are reachable.
    pub(super) fn machines_with_address(&self, seat: Seat) -> Vec<usize> {
        let holders = self
            .seats_of(seat.group)
            .filter(|holder| self.has_address(*holder));
        holders
            .filter(|holder| {
                self.hosts[*holder]
                    .address
                    .is_none_or(|address| address == self.address_of(seat))
            })
            .map(|holder| holder.host)
            .chain(self.foreign_machines(seat))
            .collect()
    }

    /// Returns the machines that reply to a ping for the VIP because another program has added it
    /// there.
    pub(super) fn ping_foreign_holders(&mut self, seat: Seat) -> Vec<usize> {
        let mut machines = Vec::from_iter(self.foreign_machines(seat));
        machines.retain(|machine| {
            !self.drops_questions() && self.receives_frame(seat, *machine, HOLDER_ANSWER_TIME)
        });
        machines
    }

    /// Returns another program's copy of the host's VIP, if it is on a machine that the host can
    /// reach.
    pub(super) fn conflicting_copy(&self, seat: Seat) -> Option<ForeignAddress> {
        let own = self.hosts[seat].address.unwrap_or(ADDRESS);
        let mut addresses = self.foreign.iter().copied();
        addresses.find(|foreign| foreign.address == own && self.is_neighbour(seat, foreign.machine))
    }

    /// Checks that a host releases the lock rather than handing it over if another program added
    /// the VIP there while it led. A release makes the successor probe first.
    pub(super) fn check_copy(&mut self, seat: Seat, is_handover: bool) {
        let led_until = self.hosts[seat].led_until;
        let is_here = |copy: &ForeignAddress| copy.machine == seat.host && copy.since < led_until;
        match (self.foreign.iter().any(is_here), is_handover) {
            (true, true) => self.violation = Some(Violation::HandoverDespiteCopy(seat.host)),
            (true, false) => self.tally.saw("releases beside a foreign address"),
            (false, _) => {}
        }
    }

    /// Returns the machines on which another program has the VIP that is configured on this host.
    pub(super) fn foreign_machines(&self, seat: Seat) -> impl Iterator<Item = usize> {
        let own = self.address_of(seat);
        let same = self
            .foreign
            .iter()
            .filter(move |foreign| foreign.address == own);
        same.map(|foreign| foreign.machine)
    }

    fn show_foreign_address(&mut self, machine: usize) {
        if machine != UNKNOWN_HOST {
            let seat = Seat::first(machine);
            let is_there = self.foreign_machines(seat).any(|other| other == machine);
            self.hosts[seat].kernel.has_foreign_address = is_there;
            self.kernel_changed(seat);
        }
    }

    fn receive_claim(&mut self, seat: Seat, conflicting: usize) {
        self.record_conflicting_host(seat, "rivals heard by their claim");
        if let Some(election) = &mut self.hosts[seat].election {
            election.claim = Some(conflicting);
        }
        self.pump(seat.host);
    }

    /// Draws whether a frame of a machine reaches a host in time.
    pub(super) fn receives_frame(&mut self, seat: Seat, machine: usize, within: Duration) -> bool {
        self.is_neighbour(seat, machine)
            && (self.network.transit(&mut self.draw)).is_some_and(|delay| delay <= within)
    }

    fn is_neighbour(&self, seat: Seat, machine: usize) -> bool {
        let is_joined = machine == UNKNOWN_HOST
            || self.hosts[machine].off == 0
                && self.is_reached(seat.on(machine))
                && self.network.sees(seat.host, machine);
        machine != seat.host && self.is_reached(seat) && is_joined
    }
}
