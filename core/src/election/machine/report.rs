//! Pure: what a machine shows of its state.

use alloc::vec::Vec;
use core::net::IpAddr;

use super::probes::new_addresses::NewAddresses;
use super::roles::member::Position;
use super::roles::standby::Standby;
use super::{Machine, State};
use crate::election::status::{Holder, Phase, Status};
use crate::election::time::Timestamp;

impl Machine {
    /// Returns the state of the machine, as other parts of the daemon see it.
    pub fn status(&self) -> Status {
        let session = self.state.live_session();
        let notes = self.core.notes.get().clone();
        let carried = self.core.carried.as_ref();
        let leads = carried.is_some() || self.member.leading().is_some();
        let standby = self.member.standby().filter(|_| self.takes_part());
        let setback = self.core.flaps.hold_down().filter(|_| !leads);
        let vouches_for = standby.and_then(|standby| standby.vouches_for(&self.core, self.now));
        let holder = standby.and_then(Standby::holder);
        let holder = holder.filter(|holder| Some(&holder.session) != self.session().as_ref());
        Status {
            phase: match (carried, &self.state) {
                (Some(carried), _) => Phase::Leading(carried.lease()),
                (None, State::Adopting(_)) => Phase::Adopting,
                (None, State::Clearing) => Phase::Clearing,
                (None, State::Preflight(_)) => Phase::Preflight,
                (None, State::Joining(_)) => Phase::Joining,
                (None, State::InSession(_)) => match &self.member.position {
                    Position::Standby(_) => Phase::Standby,
                    Position::Leading(leading) => Phase::Leading(leading.tenure.lease()),
                },
                (None, State::Resigning(_)) => Phase::Resigning,
                (None, State::Stopped(outcome)) => Phase::Stopped(outcome.clone()),
            },
            session: self.session(),
            address_answers: self.core.reachability.address_answers(holder.as_ref()),
            unanswered: self.core.reachability.unanswered().filter(|_| leads),
            came_unanswered: leads && self.core.reachability.came_unanswered(),
            occupant: self
                .core
                .first_leader
                .occupant()
                .filter(|_| self.core.would_lead_first()),
            old_holder: self
                .core
                .old_holder
                .holder_in_the_way(self.now, self.core.longest_wait())
                .filter(|_| self.core.may_lead()),
            mismatch: self.core.group.mismatch(&self.core.params),
            holder,
            vouches_for: vouches_for.clone(),
            ending: self.core.departure.reason().cloned(),
            blocker: self.core.blocker().or(setback).cloned(),
            was_blocked: self.core.blocker().is_none() && setback.is_some(),
            is_prepared: standby.is_some_and(|it| it.is_prepared(&self.core, self.now)),
            lock_delay: standby
                .and_then(|standby| standby.lock_delay(&self.core, self.now))
                .filter(|_| vouches_for.is_none() && !leads),
            trouble: self.core.problems.worst().cloned(),
            not_a_lock: standby
                .and_then(Standby::not_a_lock)
                .filter(|_| !self.core.history.was_lock(&self.core.params.terms))
                .cloned(),
            overwritten: notes.overwritten,
            health: self.core.fitness(),
            drained: self.core.is_drained(),
            candidate: session.is_some_and(|session| session.candidacy.registered)
                && !self.core.params.options.witness,
            lost: self.core.problems.lost_features().clone(),
            is_address_left: self.core.vip.is_left_behind(),
            handed_to: notes.handed_to,
            predecessor: self.core.sessions.predecessor().cloned(),
            twin: self.core.identity.twin(),
            refused_request: notes.refused_request,
            refused_move: notes.refused_move,
            deposed: notes.deposed,
            cut_off: self.core.connectivity.is_cut_off(),
            backing: notes.backing,
            silent_hosts: notes.silent_hosts,
            caution: self.core.backing.long_lease_reason().filter(|_| leads),
        }
    }

    pub(super) fn show_backing(&mut self, now: Timestamp) {
        let core = &self.core;
        let show = |own, needed| {
            core.backing
                .shown(now, &core.params, &core.list_basis(own), needed)
        };
        let shown = match (&core.carried, &self.state) {
            (Some(carried), _) => Some(show(carried.session(), true)),
            (None, State::InSession(session)) => self
                .member
                .leading()
                .map(|leading| show(&session.id, leading.stands_on_voters(now))),
            (None, _) => None,
        };
        let leads_since = self.member.leading().map(|leading| leading.tenure.since());
        let silent = core.silent_hosts(now, leads_since);
        let shown = shown.filter(|_| core.params.terms.is_managed());
        self.core.notes.record_voters(shown, silent);
    }

    /// Returns the hosts that this process has met, if a stranger with only some of the addresses is no answer to
    /// [`AskForHolder`](super::Action::AskForHolder). The caller must then keep those addresses off.
    pub fn hosts_beside_duplicates(&self) -> Option<Vec<IpAddr>> {
        (!self.core.fears_rival()).then(|| self.core.old_holder.hosts())
    }

    /// Returns how many standbys ask for the address before this host, and how many the group has.
    pub fn rank_among_standbys(&self, leader: Option<&Holder>) -> (u32, u32) {
        let own = self.core.params.value.as_str();
        let (mut rank, mut standbys) = (0, 0);
        for other in self.core.group.host_values().filter(|host| *host != own) {
            // The leader is counted in this host's place.
            standbys += 1;
            rank += u32::from(other < own && leader.is_some_and(|leader| leader.value != other));
        }
        (rank, standbys)
    }

    /// Returns the VIPs that are new to the group, and the state of their wait.
    pub fn new_addresses(&self) -> &NewAddresses {
        self.core.new_addresses.addresses()
    }
}
