//! Pure: models what a process's UDP socket does on behalf of its groups, as in `src/peers/socket`.
//!
//! The socket replies to heartbeats for an idle standby, wakes that standby when the heartbeats
//! stop, and can be rebound to another address.

use std::rc::Rc;
use std::time::Duration;

use vip_core::election::machine::{DeadlineReason, Event as Input, Observation, doubted_at};
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::time::Timestamp;

use super::{Event, World};
use crate::election::{Election, Stop};
use crate::group::{self, Seat};
use crate::tally::Given;

/// What the socket has done for a group since that group's last step.
#[derive(Debug, Default)]
pub(crate) struct Delegation {
    /// The newest heartbeat that the group has not seen, with its arrival time and sending host.
    unheard: Option<(Timestamp, usize, Rc<Datagram>)>,
    /// When the socket reports the leader as silent, unless another heartbeat arrives.
    silent_at: Option<Timestamp>,
    vouched_at: Option<Timestamp>,
    /// When the group took its last step, in true time.
    asleep_since: Duration,
}

impl Election {
    /// Returns when the driver wakes up by itself.
    pub(crate) fn wake_at(&self) -> Option<Timestamp> {
        match self.reported_silence() {
            Some(silent_at) => {
                let other = self.machine.deadline_without_heartbeats();
                Some(other.map_or(silent_at, |(at, _)| at.min(silent_at)))
            }
            None => self.deadline,
        }
    }

    /// Returns when the socket wakes the group, if the group's next deadline is only the leader's
    /// heartbeat timeout.
    fn reported_silence(&self) -> Option<Timestamp> {
        let silent_at = self.delegation.silent_at?;
        let (at, reason) = self.machine.deadline()?;
        (reason == DeadlineReason::Silence).then(|| silent_at.max(at))
    }
}

impl World<'_> {
    /// Replies to a heartbeat without waking the group, if the group allows that. Returns whether
    /// it replied.
    pub(super) fn vouch_for_group(
        &mut self,
        seat: Seat,
        from: usize,
        datagram: &Rc<Datagram>,
    ) -> bool {
        let local = self.hosts[seat.host].clock.read(self.now);
        let interval = self.hosts[seat.host].running_plan().peer_interval;
        let (
            Some(election),
            Some(interval),
            Message::Heartbeat {
                heartbeat_timeout,
                vouch_request,
            },
        ) = (&mut self.hosts[seat].election, interval, datagram.message)
        else {
            return false;
        };
        let is_delegated = self.schedule.surroundings.delegates_vouching
            && election.stop == Stop::No
            && election.datagrams.is_empty()
            && election.machine.only_vouches()
            && election.machine.listens_to() == Some(&datagram.leader)
            && vouch_request != 0;
        if !is_delegated {
            return false;
        }
        let delegation = &mut election.delegation;
        let unheard = delegation.unheard.as_ref();
        if unheard.is_none_or(|(_, _, last)| last.sequence < datagram.sequence) {
            delegation.unheard = Some((local, from, Rc::clone(datagram)));
            delegation.silent_at = Some(doubted_at(local, heartbeat_timeout, interval));
        }
        delegation.vouched_at = Some(local);
        self.tally.saw("heartbeats that the socket answered");
        self.vouch(seat, group::address(from), vouch_request);
        true
    }

    /// Reports to the state machine what the socket did while the group slept, as the driver does
    /// before each step.
    pub(super) fn end_delegation(&mut self, seat: Seat, local: Timestamp) {
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        let asleep_since = std::mem::replace(&mut election.delegation.asleep_since, self.now);
        let has_listened =
            election.reported_silence().is_some() && election.running_since <= asleep_since;
        let vouched = election
            .delegation
            .vouched_at
            .take()
            .map(|at| Observation::Vouched { at });
        let listened = has_listened.then_some(Observation::Listened { until: local });
        for observation in vouched.into_iter().chain(listened) {
            self.tally.gave(Given::of_observation(observation));
            election.machine.observe(observation);
        }
        // Deliver the newest heartbeat before the state machine can conclude that the leader is
        // silent.
        let is_due = election.deadline.is_some_and(|at| at <= local) || election.stop != Stop::No;
        let Some((at, from, datagram)) = election.delegation.unheard.take_if(|_| is_due) else {
            return;
        };
        election.delegation.silent_at = None;
        election.has_heartbeat_from[from] = true;
        let mut output = Rc::unwrap_or_clone(datagram);
        // The socket has already vouched for this heartbeat. Vouching again would delay a takeover.
        if let Message::Heartbeat { vouch_request, .. } = &mut output.message {
            *vouch_request = 0;
        }
        let heard = Input::Received {
            at,
            from: group::address(from),
            received: output,
        };
        let actions = election.machine.step(local, heard);
        election.deadline = election.machine.deadline().map(|(at, _)| at);
        self.do_all(seat, actions);
    }

    /// Rebinds a host's socket to another address, and notifies its groups.
    pub(super) fn rebind(&mut self, host: usize) {
        if self.hosts[host].process.is_some() {
            self.hosts[host].plan.udp_port += 1;
            self.bind(host, self.hosts[host].plan.udp_port);
        }
    }

    /// Removes the daemon's UDP address for `duration`, or until the last fault ends.
    pub(super) fn lose_address(&mut self, host: usize, duration: Duration) {
        self.bind(host, 0);
        let back_at = (self.now + duration).min(self.schedule.healed());
        self.at(back_at.max(self.now), Event::AddressBack { host });
    }

    fn bind(&mut self, host: usize, port: u16) {
        let machine = &mut self.hosts[host];
        let Some(process) = &mut machine.process else {
            return;
        };
        process.plan.udp_port = port;
        let contact = process.plan.contact(host, process.secret);
        for election in machine.seats.iter_mut().flat_map(|seat| &mut seat.election) {
            election.new_contact = process.plan.peer_interval.map(|_| contact);
        }
    }
}
