//! Pure: models the datagrams between daemons. They may be lost, delayed, duplicated, or replayed
//! much later. They are never forged, because sending one requires the receiving process's secret.

use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use vip_core::election::candidate::{Contact, Secret};
use vip_core::election::peer::{Datagram, Message, Neighbours};
use vip_core::election::time::Timestamp;
use vip_core::election::voters::VoterKind;
use vip_core::sharing::LocalGroupId;

use super::{Event, World};
use crate::election::Stop;
use crate::group::{self, Seat};
use crate::rules::ModelRule;
use crate::trace::Who;

/// The number of datagrams that fit into the socket buffer of a frozen process.
const BUFFER: usize = 256;

/// A heartbeat that takes less time than this is delivered immediately.
const AT_ONCE: Duration = Duration::from_millis(1);

/// How long the driver's handling of a heartbeat may be deferred, which speeds up the simulation.
/// The heartbeat keeps its arrival time, and the delay is shorter than any heartbeat timeout, so
/// behaviour is unchanged. Heartbeats of a leader that permits a fast takeover are not deferred,
/// because it needs each reply at once.
const LINGERS: Duration = Duration::from_millis(180);

impl World<'_> {
    /// Sends a datagram to another daemon.
    pub(super) fn send_datagram(&mut self, sender: Seat, contact: &Contact, datagram: Datagram) {
        let (host, secret) = group::addressee(contact);
        let (from, seat) = (sender.host, sender.on(host));
        let (sent, beats) = (self.now, is_heartbeat(&datagram));
        if !beats {
            self.tally.saw("questions and answers about a leader");
            self.trace.log(self.now, Who::Seat(sender), || {
                format!("says to host{host}: {:?}", datagram.message)
            });
        }
        let port_of = |host: usize| self.hosts[host].running_plan().udp_port;
        if host >= self.hosts.len()
            || port_of(host) != contact.address.port()
            || !self.network.talks(from, host)
        {
            self.tally.saw("datagrams that were cut off");
            return;
        }
        let datagram = Rc::new(datagram);
        let event = |datagram: &Rc<Datagram>| Event::Receive {
            seat,
            from,
            secret,
            sent,
            datagram: Rc::clone(datagram),
        };
        if self.network.replays > 0 && self.draw.u8(..8) == 0 {
            self.tally.saw("datagrams sent again");
            let pause = self.millis(50, 20_000);
            self.after(pause, event(&datagram));
        }
        if self.network.doubled(&mut self.draw)
            && let Some(transit) = self.network.transit(&mut self.draw)
        {
            self.after(transit, event(&datagram));
        }
        match self.network.transit(&mut self.draw) {
            Some(transit) if beats && transit < AT_ONCE => {
                self.receive_datagram(from, seat, secret, sent, datagram);
            }
            Some(transit) => self.after(transit, event(&datagram)),
            None => {}
        }
    }

    /// Sends a voter's reply to the heartbeat of the leader at `to`, promising not to take the lock
    /// for one lock-delay.
    pub(super) fn vouch(&mut self, voter: Seat, to: SocketAddr, request_id: u64) {
        let from = voter.host;
        self.hosts[voter].vouched = self.now;
        let Some(host) = group::host_at(to.ip()) else {
            return;
        };
        let (Some(process), Some(election)) =
            (&self.hosts[from].process, &self.hosts[voter].election)
        else {
            return;
        };
        let group = &mut self.groups[voter.group];
        if group.lost_voters.contains(&from) {
            group.invariants.vouches_after(host, election.last_read);
        }
        let event = Event::Vouched {
            seat: voter.on(host),
            by: group::contact(from, process.secret).secret,
            request_id,
            voter: match self.cluster.leader == Some(from) {
                _ if matches!(election.stop, Stop::Withdrawn(_)) => VoterKind::Sparse,
                true => VoterKind::RunsStoreLeader,
                false => VoterKind::Prompt,
            },
        };
        if !self.network.talks(from, host) {
            self.tally.saw("datagrams that were cut off");
        } else if let Some(transit) = self.network.transit(&mut self.draw) {
            self.after(transit, event);
        }
    }

    /// Delivers a voter's reply to the leader.
    pub(super) fn vouched(&mut self, seat: Seat, by: Secret, request_id: u64, voter: VoterKind) {
        let host = seat.host;
        let host_state = &mut self.hosts[host];
        let Some(election) = &mut host_state.seats[seat.group].election else {
            return;
        };
        let requested_at = host_state.clock.when(Timestamp::from_sequence(request_id));
        if self.groups[seat.group]
            .invariants
            .vouched(host, requested_at)
        {
            self.tally.saw("answers that a leader stood on");
        }
        election.vouched.push_back((by, request_id, voter));
        self.hosts[seat].lone.record_vouch(requested_at);
        self.pump(host);
    }

    /// Returns which neighbours reply to `host` on the VIP's network. A machine replies if it is
    /// powered on and the two can reach each other there.
    pub(super) fn neighbours_of(&self, host: usize, leader: Option<usize>) -> Neighbours {
        let counts_requests = self.game.broken_in_model == Some(ModelRule::OnlyRepliesCount);
        let answers = |other: &usize| {
            let is_on = self.hosts.get(*other).is_none_or(|other| other.off == 0);
            let is_heard = self.network.sees(host, *other)
                || counts_requests && self.network.overhears(host, *other);
            *other != host && is_on && is_heard
        };
        let host_state = &self.hosts[host];
        let mut others = (0..self.nodes.len()).filter(|other| Some(*other) != leader);
        if leader.is_some_and(|leader| answers(&leader)) {
            Neighbours::LeaderHost
        } else if others.any(|other| answers(&other)) {
            Neighbours::Others(host_state.clock.read(self.now))
        } else if host_state.knows_neighbours {
            Neighbours::NoReplies
        } else {
            Neighbours::Alone
        }
    }

    /// Probes a host's neighbours for its state machine, and schedules the result after `within`.
    pub(super) fn probe_neighbours(
        &mut self,
        seat: Seat,
        leader: Option<IpAddr>,
        within: Duration,
    ) {
        let found = self.neighbours_of(seat.host, leader.and_then(group::host_at));
        let Some(election) = &self.hosts[seat].election else {
            return;
        };
        let id = election.id;
        self.tally.saw(match found {
            Neighbours::NoReplies | Neighbours::Alone => "hosts that found themselves cut off",
            Neighbours::Others(_) | Neighbours::LeaderHost => "neighbours that answered",
        });
        let event = Event::Answered { seat, id, found };
        self.after(within, event);
    }

    /// Delivers the result of the neighbour probe to the daemon.
    pub(super) fn answered(&mut self, seat: Seat, id: LocalGroupId, found: Neighbours) {
        if let Some(election) = &mut self.hosts[seat].election
            && election.id == id
        {
            election.answered = Some(found);
            self.pump(seat.host);
        }
    }

    /// Handles a datagram that has reached its host.
    pub(super) fn receive_datagram(
        &mut self,
        from: usize,
        seat: Seat,
        secret: u64,
        sent: Duration,
        datagram: Rc<Datagram>,
    ) {
        let host = seat.host;
        let host_state = &mut self.hosts[host];
        let local = host_state.clock.read(self.now);
        let (Some(process), Some(election)) = (
            &host_state.process,
            &mut host_state.seats[seat.group].election,
        ) else {
            return;
        };
        if process.secret != secret || election.task.is_ending {
            return;
        }
        if process.frozen > 0 {
            if election.datagrams.len() < BUFFER {
                election.datagrams.push_back((None, from, datagram));
            }
            return;
        }
        if !is_heartbeat(&datagram) {
            election.datagrams.push_back((Some(local), from, datagram));
            self.pump(host);
            return;
        }
        if election
            .last_heartbeat
            .as_ref()
            .is_none_or(|(leader, at)| *leader != datagram.leader || *at < sent)
        {
            election.last_heartbeat = Some((datagram.leader.clone(), sent));
        }
        if self.vouch_for_group(seat, from, &datagram) {
            return;
        }
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        // A newer heartbeat supersedes the one queued directly before it.
        if election
            .datagrams
            .back()
            .is_some_and(|(_, _, last)| is_heartbeat(last) && is_older(last, &datagram))
        {
            election.datagrams.pop_back();
        }
        election.datagrams.push_back((Some(local), from, datagram));
        match self.hosts[from].plan.direct {
            Some(_) => self.pump(host),
            None => self.wake_driver(host, self.now + LINGERS),
        }
    }
}

pub(super) const fn is_heartbeat(datagram: &Datagram) -> bool {
    matches!(datagram.message, Message::Heartbeat { .. })
}

fn is_older(one: &Datagram, other: &Datagram) -> bool {
    one.from == other.from && one.leader == other.leader && one.sequence < other.sequence
}
