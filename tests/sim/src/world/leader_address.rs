//! Pure: models a standby that probes its leader's VIP once a second, as `vip::reachability_monitor`
//! does, and checks the guarantees about dead switch ports. Only ARP is modelled, and the leader's
//! status report arrives without delay.

use std::time::Duration;

use vip_core::election::machine::Event as Input;
use vip_core::election::peer::Neighbours;
use vip_core::vip::leader_watch::{LeaderReport, ProbeRecord};

use super::unknown_hosts::occupant;
use super::{Event, World};
use crate::fault::{Fault, Target};
use crate::group::Seat;
use crate::invariants::Promise;
use crate::request::KEY;
use crate::rules::ModelRule;

/// How long a standby waits for a reply to its probe.
const ANSWER_TIME: Duration = Duration::from_millis(300);

impl World<'_> {
    /// Probes the VIP of the leader that the standby's state machine names.
    pub(super) fn probe_leader(&mut self, seat: Seat) {
        let plan = *self.hosts[seat.host].running_plan();
        let asks = self.schedule.surroundings.probes_leader
            && self.game.broken_in_model != Some(ModelRule::StandbyAsksForAddress)
            && plan.peer_interval.is_some()
            && !plan.witness
            && !plan.ignores_voters;
        let at = self.hosts[seat.host].clock.read(self.now);
        let Some(election) = self.hosts[seat].election.as_mut().filter(|_| asks) else {
            return;
        };
        let (id, status) = (election.id, election.machine.status());
        let is_held = status.holder.is_some();
        let goes_on = status.vouches_for.is_some()
            && self.game.broken_in_model != Some(ModelRule::DeadPortEndsVouching);
        let vouched = election.machine.listens_to().filter(|_| goes_on).cloned();
        let leader = status.holder.map(|holder| holder.session).or(vouched);
        election.leader_watch.follow(leader.as_ref());
        let Some(leader) = leader else { return };
        if let Some(host) = self.sessions.owner(&leader).filter(|_| is_held) {
            self.read_report(seat, seat.on(host));
        }
        let mut machines = self.machines_with_address(seat);
        let is_filtered =
            |host| host < self.hosts.len() && self.hosts[seat.on(host)].filter.faults > 0;
        machines.retain(|machine| !is_filtered(*machine));
        let machines = machines
            .into_iter()
            .filter(|machine| self.receives_frame(seat, *machine, ANSWER_TIME));
        let asked = Box::new(ProbeRecord {
            leader,
            number: 0,
            at,
            recent_until: at + Duration::from_secs(6),
            machines: Some(machines.map(|machine| occupant(machine).mac).collect()),
            service: None,
            reaches_neighbour: false,
        });
        self.after(ANSWER_TIME, Event::LeaderAnswer { seat, id, asked });
    }

    /// Records the result of a standby's probe for its leader's VIP.
    pub(super) fn leader_answered(&mut self, seat: Seat, asked: &ProbeRecord) {
        let neighbours =
            match self.game.broken_in_model == Some(ModelRule::SilenceNeedsThirdMachine) {
                true => Neighbours::Others(asked.at),
                false => self.neighbours_of(seat.host, None),
            };
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        let watch = &mut election.leader_watch;
        election.was_answered |= watch.leader() == Some(&asked.leader)
            && asked.machines.as_ref().is_some_and(|all| !all.is_empty());
        let neighbours = watch.needs_neighbours(asked).then_some(neighbours);
        let asked = ProbeRecord {
            reaches_neighbour: matches!(neighbours, Some(Neighbours::Others(_))),
            ..asked.clone()
        };
        election.has_finding |= watch.record(&asked, neighbours);
        self.pump(seat.host);
    }

    /// Takes the newest result of probing the leader's VIP as an input for the state machine.
    pub(super) fn next_finding(&mut self, seat: Seat) -> Option<Input> {
        let tells_isolation = self.game.broken_in_model != Some(ModelRule::DeadPortWithdraws);
        let tells_loss = self.game.broken_in_model != Some(ModelRule::LostVipIsReported);
        let election = self.hosts[seat].election.as_mut()?;
        std::mem::take(&mut election.has_finding).then_some(())?;
        let watch = &election.leader_watch;
        let (leader, found) = watch.finding()?.clone();

        if watch.is_isolated() {
            self.tally.saw("standbys that found their port dead");
        } else if watch.is_missed() {
            self.tally.saw("addresses that missed a question");
        }
        Some(Input::Reachability {
            leader,
            found,
            is_isolated: watch.is_isolated() && tells_isolation,
            is_missed: watch.is_missed(),
            is_lost: watch.is_lost() && tells_loss,
        })
    }

    /// Returns the unmet guarantee if a standby with a dead switch port is still a candidate.
    /// Applies only if that is the only fault, and the standby still hears a healthy leader.
    pub(super) fn owed_by_dead_port(&self, leader: usize) -> Option<(Promise, usize)> {
        let is_shown = self.schedule.surroundings.has_heartbeat_network
            && self.disturbances().count() == 1
            && self.answers(Seat::first(leader));
        let candidates = is_shown.then(|| self.cluster.newest().group(KEY).candidates)?;
        let mut hosts = candidates
            .iter()
            .filter_map(|candidate| self.sessions.owner(&candidate.session));
        let host = hosts.find(|host| !self.network.has_clients(*host))?;
        Some((Promise::DeadPortWithdraws, host))
    }

    /// Returns the unmet guarantee if a leader that has lost only the store has not kept the VIP. A
    /// dead switch port on a standby is no excuse.
    pub(super) fn owed_without_store(&self) -> Option<(Promise, usize)> {
        let first = self.schedule.faults.first()?;
        let whom = Target::Standby;
        let is_owed = self.schedule.surroundings.has_heartbeat_network
            && matches!(
                first.fault,
                Fault::CutAgent {
                    whom: Target::Leader,
                    ..
                }
            )
            && (first.at..first.until).contains(&self.now)
            && self
                .disturbances()
                .skip(1)
                .all(|fault| fault == Fault::CutPort { whom });
        let is_kept = self.leader_since(0).is_some_and(|since| since < first.at);
        (is_owed && !is_kept).then_some((Promise::StaysWithoutStore, self.victims[0]))
    }

    fn read_report(&mut self, seat: Seat, leader: Seat) {
        let of_leader = self.hosts[leader].election.as_ref();
        let duplicates =
            of_leader.map(|election| Vec::from_iter(election.others.duplicates().to_report()));
        let report = LeaderReport {
            macs: vec![occupant(leader.host).mac],
            left_out: duplicates
                .iter()
                .flatten()
                .map(|duplicate| duplicate.0)
                .collect(),
            reaches_neighbour: Some(self.is_reached(leader)),
        };
        if let Some(election) = &mut self.hosts[seat].election {
            election.leader_watch.record_report(report);
            election
                .others
                .record_leader_reports(duplicates.as_deref(), std::iter::empty());
        }
    }
}
