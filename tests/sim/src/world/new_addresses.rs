//! Pure: models changes to the VIP in the hosts' config files: the operator's edits, the probes for
//! a new VIP that `driver` sends, and the VIP records that `daemon::held` writes.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::machine::Event as Input;
use vip_core::election::machine::new_addresses::{
    NewAddressCheck, ProbeReply, ReplySource, is_new, was_held,
};
use vip_core::election::machine::removed::{is_removed, removed_addresses};
use vip_core::election::status::Occupant;
use vip_store::entries::{held_key, removed_key};

use super::World;
use super::unknown_hosts::{UNKNOWN_HOST, occupant};
use crate::election::Election;
use crate::fault::Record;
use crate::group::{self, Seat};
use crate::invariants::Promise;
use crate::replica::Command;
use crate::request::KEY;
use crate::rules::ModelRule;

impl World<'_> {
    /// Changes the VIP in a host's config file. The reload is modelled as a restart, which gives up
    /// the old VIP as a stop does.
    pub(super) fn edit(&mut self, host: usize, address: u8) {
        self.hosts[host].plan.shared_address = Some(address);
        self.restart(host, Record::Kept);
    }

    pub(super) fn retire(&mut self, address: u8) {
        let key = removed_key(KEY, group::virtual_ip(address));
        self.submit_manually(Command::Put(key, String::new()));
    }

    pub(super) const fn new_address_check(&self) -> NewAddressCheck {
        match self.schedule.surroundings.has_plain_files {
            true => NewAddressCheck::SingleProbe,
            false => NewAddressCheck::FullWait,
        }
    }

    /// Makes a leader update the store's records of which VIPs its group serves. Called once a
    /// second.
    pub(super) fn keep_records(&mut self, seat: Seat) {
        let Some(election) = self.hosts[seat]
            .election
            .as_ref()
            .filter(|host| host.has_shared_file)
        else {
            return;
        };
        if !self.reaches_store(seat.host) {
            return;
        }
        let (own, read) = (self.hosts[seat].address, self.cluster.newest().group(KEY));
        let is_recorded = |address: &IpAddr| {
            was_held(&read, *address) == Some(true) || is_removed(&read, *address)
        };
        let served = own.filter(|address| self.has_address(seat) && !is_recorded(address));
        let mut unserved = election.machine.new_addresses().unserved.clone();
        unserved.retain(|_| self.game.broken_in_model != Some(ModelRule::RecordIsTakenBack));
        let contested = election.machine.new_addresses().contested.clone();
        for address in contested {
            self.tally.saw("empty records of contested addresses");
            self.submit_manually(Command::Put(held_key(KEY, address), String::new()));
        }
        if let Some(address) = served {
            self.submit_manually(Command::Put(held_key(KEY, address), "held".to_owned()));
        }
        for address in unserved {
            self.tally.saw("records taken back");
            self.submit_manually(Command::Put(held_key(KEY, address), String::new()));
        }
    }

    /// Records which daemons have not begun their wait for a new VIP, or have a reason to restart
    /// it.
    pub(super) fn record_waiting_hosts(&mut self) {
        if self.schedule.hosts[0].shared_address.is_none() {
            return;
        }
        let read = self.cluster.newest().group(KEY);
        for seat in self.seats_of(0) {
            let address = self.address_of(seat);
            let is_hindered = !self.is_well(seat)
                || !self.is_reached(seat)
                || self.foreign_machines(seat).next().is_some();
            let Some(election) = &mut self.hosts[seat].election else {
                continue;
            };
            let (wait, is_new) = (&mut election.new_wait, is_new(&read, address));
            if is_hindered || !is_new {
                wait.hindered_at = self.now;
            }
            election.is_kept_off =
                is_removed(&read, address) || is_new && self.now < wait.hindered_at + wait.needed();
        }
    }

    /// Returns the unmet guarantee if, absent other faults, a standby treats the VIP that its
    /// leader already has as new.
    pub(super) fn owed_to_standbys(&self, leader: usize) -> Option<(Promise, usize)> {
        let served = self.hosts[Seat::first(leader)].address;
        let waits = |seat: &Seat| {
            let election = self.hosts[*seat].election.as_ref();
            election.is_some_and(|election| {
                served.is_some_and(|served| election.machine.new_addresses().all.contains(&served))
            })
        };
        let waiting = self
            .seats_of(0)
            .find(waits)
            .filter(|_| self.is_undisturbed())?;
        Some((Promise::ServedAddressIsKnown, waiting.host))
    }

    /// Returns the longest time for which any daemon must probe a new VIP.
    pub(super) fn longest_new_wait(&self) -> Duration {
        let all = self
            .seats_of(0)
            .filter_map(|seat| self.hosts[seat].election.as_ref());
        let waits = all
            .filter(|host| host.has_shared_file)
            .map(|election| election.new_wait.needed());
        waits.max().unwrap_or_default()
    }

    /// Sends the probe for a newly configured VIP.
    pub(super) fn probe_new_addresses(&mut self, seat: Seat, is_urgent: bool) {
        if is_urgent {
            self.tally.saw("single probes of new addresses");
        }
        let probe = self.probe_by_arp(seat);
        if let Some(election) = &mut self.hosts[seat].election {
            election.new_probe = Some(probe);
        }
    }

    /// Takes the replies to the probe for a new VIP, once that probe has ended.
    pub(super) fn next_new_address_replies(&mut self, seat: Seat) -> Option<Input> {
        let election = self.hosts[seat].election.as_mut()?;
        let probe = election.new_probe.take_if(|probe| probe.ends <= self.now)?;
        let address = election.machine.new_addresses().all.first().copied();
        let found = probe.found.zip(address).map(|(machine, address)| {
            election.new_wait.record_reply(self.now);
            self.tally.saw("new addresses that were taken");
            ProbeReply {
                occupant: Occupant {
                    address,
                    ..occupant(machine)
                },
                // In the model, a host answers only for a VIP that it has added as leader.
                source: match machine {
                    UNKNOWN_HOST => ReplySource::Unknown,
                    _ => ReplySource::Leader,
                },
            }
        });
        Some(Input::NewAddressesProbed(Vec::from_iter(found)))
    }
}

impl Election {
    /// Passes the state machine's tombstones and new VIPs to `others`, as the driver does after
    /// each step. Returns whether anything changed.
    pub(super) fn share_tombstones(&mut self) -> bool {
        self.has_shared_file
            && self.others.record_removed(removed_addresses(&self.machine))
                | self.others.record_new(self.machine.new_addresses())
    }
}
